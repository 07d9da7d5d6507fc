locals {
  groups = {
    developers = ["ecr:*", "logs:Get*"]
    operators  = ["ec2:*", "rds:*"]
    auditors   = ["cloudtrail:LookupEvents"]
  }
}

resource "aws_iam_group" "staff" {
  for_each = local.groups
  name     = each.key
}

resource "aws_iam_policy" "staff" {
  for_each = local.groups
  name     = each.key
  policy = jsonencode({
    Version   = "2012-10-17"
    Statement = [{ Effect = "Allow", Action = each.value, Resource = "*" }]
  })
}

resource "aws_iam_group_policy_attachment" "staff" {
  for_each   = local.groups
  group      = aws_iam_group.staff[each.key].name
  policy_arn = aws_iam_policy.staff[each.key].arn
}

resource "aws_cloudwatch_log_group" "audit" {
  name              = "audit"
  retention_in_days = 365
}

resource "aws_kms_key" "data" {
  description = "Customer data"
}

resource "aws_kms_alias" "data" {
  name          = "alias/data"
  target_key_id = aws_kms_key.data.key_id
}

output "data_key_arn" {
  value = aws_kms_key.data.arn
}
