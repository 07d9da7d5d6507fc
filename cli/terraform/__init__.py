"""The Terraform or OpenTofu binary: its flags, its backend record and its plan files."""
