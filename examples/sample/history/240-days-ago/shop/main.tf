variable "servers" {}
variable "image" {}

data "terraform_remote_state" "network" {
  backend = "http"
  config  = { address = "http://127.0.0.1:8080/v1/states/sample/network" }
}

data "terraform_remote_state" "database" {
  backend = "http"
  config  = { address = "http://127.0.0.1:8080/v1/states/sample/database" }
}

resource "aws_security_group" "web" {
  name   = "web"
  vpc_id = data.terraform_remote_state.network.outputs.vpc_id
}

resource "aws_vpc_security_group_ingress_rule" "https" {
  security_group_id = aws_security_group.web.id
  ip_protocol       = "tcp"
  from_port         = 443
  to_port           = 443
  cidr_ipv4         = "0.0.0.0/0"
}

resource "aws_instance" "web" {
  count                  = var.servers
  ami                    = var.image
  instance_type          = "t3.medium"
  subnet_id              = data.terraform_remote_state.network.outputs.public_subnet_ids[count.index]
  vpc_security_group_ids = [aws_security_group.web.id]
  tags                   = { Name = "web-${count.index}" }
}

resource "aws_ssm_parameter" "database" {
  name           = "/shop/database"
  type           = "String"
  insecure_value = data.terraform_remote_state.database.outputs.endpoint
}
