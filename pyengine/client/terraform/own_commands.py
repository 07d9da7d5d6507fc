"""What to run instead of the commands that Terraform has and kl does not."""

from typing import Final

INSTEAD: Final = {
    "init": "kl plan and kl apply run a missing init; otherwise run terraform init or tofu init",
    "validate": "run terraform validate or tofu validate",
    "destroy": "run kl apply -destroy",
    "workspace": (
        "the http backend has no workspaces, so give each environment a state of its own, and"
        " select it with -root"
    ),
}
