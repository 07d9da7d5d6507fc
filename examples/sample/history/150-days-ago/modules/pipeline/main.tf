variable "name" {}

locals {
  tags = { service = var.name }
}

resource "aws_kinesis_stream" "this" {
  name        = var.name
  shard_count = 2
  tags        = local.tags
}

resource "aws_cloudwatch_log_group" "this" {
  name              = "/pipelines/${var.name}"
  retention_in_days = 14
  tags              = local.tags
}

resource "aws_iam_role" "this" {
  name = "${var.name}-pipeline"
  tags = local.tags
  assume_role_policy = jsonencode({
    Version   = "2012-10-17"
    Statement = [{ Effect = "Allow", Action = "sts:AssumeRole", Principal = { Service = "glue.amazonaws.com" } }]
  })
}

resource "aws_iam_role_policy" "this" {
  name = var.name
  role = aws_iam_role.this.name
  policy = jsonencode({
    Version   = "2012-10-17"
    Statement = [{ Effect = "Allow", Action = "kinesis:Get*", Resource = aws_kinesis_stream.this.arn }]
  })
}
