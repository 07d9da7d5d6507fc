data "terraform_remote_state" "shop" {
  backend = "http"
  config  = { address = "http://127.0.0.1:8080/v1/states/sample/shop" }
}

module "orders" {
  source = "../modules/pipeline"
  name   = "orders"
}

module "clicks" {
  source = "../modules/pipeline"
  name   = "clicks"
}

resource "aws_ssm_parameter" "order_events" {
  name           = "/pipelines/orders/source"
  type           = "String"
  insecure_value = data.terraform_remote_state.shop.outputs.order_events_arn
}
