variable "name" {}

locals {
  tags = { service = var.name }
}

resource "aws_ecr_repository" "this" {
  name = var.name
  tags = local.tags
}

resource "aws_cloudwatch_log_group" "this" {
  name              = "/shop/${var.name}"
  retention_in_days = 30
  tags              = local.tags
}

resource "aws_dynamodb_table" "this" {
  name         = var.name
  billing_mode = "PAY_PER_REQUEST"
  hash_key     = "id"
  tags         = local.tags

  attribute {
    name = "id"
    type = "S"
  }
}

resource "aws_sns_topic" "events" {
  name = "${var.name}-events"
  tags = local.tags
}

resource "aws_iam_role" "this" {
  name = var.name
  tags = local.tags
  assume_role_policy = jsonencode({
    Version   = "2012-10-17"
    Statement = [{ Effect = "Allow", Action = "sts:AssumeRole", Principal = { Service = "ec2.amazonaws.com" } }]
  })
}

resource "aws_iam_role_policy" "this" {
  name = var.name
  role = aws_iam_role.this.name
  policy = jsonencode({
    Version = "2012-10-17"
    Statement = [
      { Effect = "Allow", Action = "dynamodb:*", Resource = aws_dynamodb_table.this.arn },
      { Effect = "Allow", Action = "sns:Publish", Resource = aws_sns_topic.events.arn },
    ]
  })
}

output "events_arn" {
  value = aws_sns_topic.events.arn
}
