terraform {
  backend "http" {
    address        = "http://127.0.0.1:8080/v1/states/sample/analytics"
    lock_address   = "http://127.0.0.1:8080/v1/states/sample/analytics"
    unlock_address = "http://127.0.0.1:8080/v1/states/sample/analytics"
  }
}

provider "aws" {
  region = "us-east-1"

  assume_role {
    role_arn = "arn:aws:iam::444455556666:role/terraform"
  }

  default_tags {
    tags = { team = "data", managed_by = "terraform" }
  }
}
