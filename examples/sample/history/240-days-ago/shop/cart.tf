module "cart" {
  source = "../modules/service"
  name   = "cart"
}
