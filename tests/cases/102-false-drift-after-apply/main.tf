# Resources that report what other resources manage.
resource "aws_vpc" "main" {
  cidr_block = "10.0.0.0/16"
}
resource "aws_internet_gateway" "main" {
  vpc_id = aws_vpc.main.id
}
resource "aws_route_table" "public" {
  vpc_id = aws_vpc.main.id
}
resource "aws_route" "default" {
  route_table_id         = aws_route_table.public.id
  destination_cidr_block = "0.0.0.0/0"
  gateway_id             = aws_internet_gateway.main.id
}

resource "aws_security_group" "group" {
  for_each = toset(["untouched", "port", "everything", "range", "revoked"])
  name     = each.key
  vpc_id   = aws_vpc.main.id
}
resource "aws_vpc_security_group_ingress_rule" "https" {
  for_each          = aws_security_group.group
  security_group_id = each.value.id
  ip_protocol       = "tcp"
  from_port         = 443
  to_port           = 443
  cidr_ipv4         = "10.0.0.0/8"
}
resource "aws_vpc_security_group_egress_rule" "all" {
  for_each          = aws_security_group.group
  security_group_id = each.value.id
  ip_protocol       = "-1"
  cidr_ipv4         = "0.0.0.0/0"
}

locals {
  policy = jsonencode({
    Version   = "2012-10-17"
    Statement = [{ Effect = "Allow", Action = "s3:GetObject", Resource = "*" }]
  })
}
resource "aws_iam_policy" "read" {
  name   = "read"
  policy = local.policy
}
resource "aws_iam_role" "role" {
  for_each = toset(["untouched", "attached", "inline", "tagged"])
  name     = each.key
  assume_role_policy = jsonencode({
    Version = "2012-10-17"
    Statement = [
      { Effect = "Allow", Action = "sts:AssumeRole", Principal = { Service = "ec2.amazonaws.com" } }
    ]
  })
}
resource "aws_iam_role_policy_attachment" "read" {
  for_each   = aws_iam_role.role
  role       = each.value.name
  policy_arn = aws_iam_policy.read.arn
}
resource "aws_iam_role_policy" "own" {
  for_each = aws_iam_role.role
  name     = "own"
  role     = each.value.id
  policy   = local.policy
}

resource "aws_s3_bucket" "bucket" {
  for_each = toset(["untouched", "suspended"])
  bucket   = each.key
}
resource "aws_s3_bucket_versioning" "on" {
  for_each = aws_s3_bucket.bucket
  bucket   = each.value.id
  versioning_configuration {
    status = "Enabled"
  }
}
resource "aws_s3_bucket_server_side_encryption_configuration" "aes" {
  for_each = aws_s3_bucket.bucket
  bucket   = each.value.id
  rule {
    apply_server_side_encryption_by_default {
      sse_algorithm = "AES256"
    }
  }
}
