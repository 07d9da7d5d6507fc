resource "aws_cloudwatch_log_group" "orders" {
  for_each          = toset(["postgresql", "upgrade"])
  name              = "/aws/rds/instance/orders/${each.key}"
  retention_in_days = 90
}

resource "aws_sns_topic" "alerts" {
  name = "database-alerts"
}
