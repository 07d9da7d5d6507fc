module "searches" {
  source = "../modules/pipeline"
  name   = "searches"
}
