"""The HTTP routes for Terraform and other clients."""
