module "catalog" {
  source = "../modules/service"
  name   = "catalog"
}
