module "ratings" {
  source = "../modules/pipeline"
  name   = "ratings"
}
