variable "instance_class" {}
variable "backup_days" {}
variable "password" { sensitive = true }

data "terraform_remote_state" "network" {
  backend = "http"
  config  = { address = "http://127.0.0.1:8080/v1/states/sample/network" }
}

data "terraform_remote_state" "security" {
  backend = "http"
  config  = { address = "http://127.0.0.1:8080/v1/states/sample/security" }
}

resource "aws_ssm_parameter" "password" {
  name  = "/orders/password"
  type  = "SecureString"
  value = var.password
}

resource "aws_db_subnet_group" "orders" {
  name       = "orders"
  subnet_ids = data.terraform_remote_state.network.outputs.private_subnet_ids
}

resource "aws_security_group" "orders" {
  name   = "orders"
  vpc_id = data.terraform_remote_state.network.outputs.vpc_id
}

resource "aws_vpc_security_group_ingress_rule" "postgresql" {
  security_group_id = aws_security_group.orders.id
  ip_protocol       = "tcp"
  from_port         = 5432
  to_port           = 5432
  cidr_ipv4         = "10.0.0.0/16"
}

resource "aws_db_instance" "orders" {
  identifier              = "orders"
  engine                  = "postgres"
  instance_class          = var.instance_class
  allocated_storage       = 100
  backup_retention_period = var.backup_days
  username                = "shop"
  password                = var.password
  storage_encrypted       = true
  kms_key_id              = data.terraform_remote_state.security.outputs.data_key_arn
  db_subnet_group_name    = aws_db_subnet_group.orders.name
  vpc_security_group_ids  = [aws_security_group.orders.id]
  publicly_accessible     = false
  apply_immediately       = true
  tags                    = { data = "personal" }
}

output "endpoint" {
  value = aws_db_instance.orders.endpoint
}
