module "payments" {
  source = "../modules/service"
  name   = "payments"
}
