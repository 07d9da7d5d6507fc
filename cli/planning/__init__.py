"""Plan and apply a scope with the real Terraform or OpenTofu binary."""
