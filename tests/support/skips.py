"""The skips that CI accepts. Any other one means that a tool failed to install."""

import re

ALLOWED = {
    "plpgsql_check is not installed": "Debian 12 has it only for PostgreSQL 15, where it runs",
    r"OpenTofu 1\.11\.\d+ does not have": "conda-forge has no OpenTofu 1.12",
    "only Terraform has actions": "the test runs on Terraform",
    "buildah is not installed": "building the image needs an image registry, or many minutes",
    "the hash is that of": "the published hash is of HashiCorp's build, not conda-forge's",
}


def is_allowed(reason):
    return any(re.search(pattern, reason) for pattern in ALLOWED)
