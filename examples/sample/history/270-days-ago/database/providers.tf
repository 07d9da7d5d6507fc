terraform {
  backend "http" {
    address        = "http://127.0.0.1:8080/v1/states/sample/database"
    lock_address   = "http://127.0.0.1:8080/v1/states/sample/database"
    unlock_address = "http://127.0.0.1:8080/v1/states/sample/database"
  }
}

provider "aws" {
  region = "eu-west-1"

  assume_role {
    role_arn = "arn:aws:iam::111122223333:role/terraform"
  }

  default_tags {
    tags = { team = "platform", managed_by = "terraform" }
  }
}
