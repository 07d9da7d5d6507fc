variable "zones" {
  type = map(number)
}

resource "aws_vpc" "main" {
  cidr_block           = "10.0.0.0/16"
  enable_dns_hostnames = true
  tags                 = { Name = "main" }
}

resource "aws_internet_gateway" "main" {
  vpc_id = aws_vpc.main.id
}

resource "aws_route_table" "public" {
  vpc_id = aws_vpc.main.id
  tags   = { Name = "public" }
}

resource "aws_route" "internet" {
  route_table_id         = aws_route_table.public.id
  destination_cidr_block = "0.0.0.0/0"
  gateway_id             = aws_internet_gateway.main.id
}

module "zone" {
  source   = "../modules/zone"
  for_each = var.zones

  name                  = "eu-west-1${each.key}"
  number                = each.value
  vpc_id                = aws_vpc.main.id
  public_route_table_id = aws_route_table.public.id
}

output "vpc_id" {
  value = aws_vpc.main.id
}

output "public_subnet_ids" {
  value = [for zone in module.zone : zone.public_subnet_id]
}

output "private_subnet_ids" {
  value = [for zone in module.zone : zone.private_subnet_id]
}
