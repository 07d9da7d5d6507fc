moved {
  from = aws_sns_topic.alarms
  to   = aws_sns_topic.alerts
}

resource "aws_sns_topic" "alerts" {
  name = "shop-alerts"
}
