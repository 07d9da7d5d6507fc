"""Prove that a root module is unchanged without running Terraform."""
