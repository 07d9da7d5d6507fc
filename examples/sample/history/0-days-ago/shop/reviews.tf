module "reviews" {
  source = "../modules/service"
  name   = "reviews"
}
