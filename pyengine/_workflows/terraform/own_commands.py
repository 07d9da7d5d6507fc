"""What to run instead of the commands that Terraform has and kl does not."""

from typing import Final

INSTEAD: Final = {
    "init": "run terraform init or tofu init, which kl then uses",
    "validate": "run terraform validate or tofu validate",
    "destroy": "run kl apply -destroy",
    "workspace": (
        "the http backend has no workspaces, so give each environment a state of its own, and"
        " select it with -root"
    ),
}
