module "checkout" {
  source = "../modules/service"
  name   = "checkout"
}

output "order_events_arn" {
  value = module.checkout.events_arn
}
