terraform {
  backend "http" {
    address        = "http://127.0.0.1:8080/v1/states/sample/shop"
    lock_address   = "http://127.0.0.1:8080/v1/states/sample/shop"
    unlock_address = "http://127.0.0.1:8080/v1/states/sample/shop"
  }
}

provider "aws" {
  region = "eu-west-1"

  assume_role {
    role_arn = "arn:aws:iam::111122223333:role/terraform"
  }

  default_tags {
    tags = { team = "shop", managed_by = "terraform" }
  }
}
