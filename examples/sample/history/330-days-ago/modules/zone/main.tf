variable "name" {}
variable "number" {}
variable "vpc_id" {}
variable "public_route_table_id" {}

resource "aws_subnet" "public" {
  vpc_id            = var.vpc_id
  availability_zone = var.name
  cidr_block        = "10.0.${var.number}.0/24"
  tags              = { Name = "public-${var.name}" }
}

resource "aws_route_table_association" "public" {
  subnet_id      = aws_subnet.public.id
  route_table_id = var.public_route_table_id
}

resource "aws_subnet" "private" {
  vpc_id            = var.vpc_id
  availability_zone = var.name
  cidr_block        = "10.0.${var.number + 100}.0/24"
  tags              = { Name = "private-${var.name}" }
}

resource "aws_route_table" "private" {
  vpc_id = var.vpc_id
  tags   = { Name = "private-${var.name}" }
}

resource "aws_route_table_association" "private" {
  subnet_id      = aws_subnet.private.id
  route_table_id = aws_route_table.private.id
}

output "public_subnet_id" {
  value = aws_subnet.public.id
}

output "private_subnet_id" {
  value = aws_subnet.private.id
}
