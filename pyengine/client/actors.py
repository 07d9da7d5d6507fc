"""Name the user or the CI job that runs an apply."""

import os
import pwd
import socket

from pyengine.client.invocation import is_ci_job
from pyengine.settings import Settings


def actor_of(settings: Settings) -> str:
    """Return the name under which an apply is recorded."""
    return settings.actor if "actor" in settings.sources else lock_holder()


def is_unnamed_job(settings: Settings) -> bool:
    """Return whether the command runs in a CI job whose actor is only a user and a host."""
    return "actor" not in settings.sources and is_ci_job(os.environ)


def lock_holder() -> str:
    """Return the name that Terraform puts into its lock."""
    try:
        user = pwd.getpwuid(os.getuid()).pw_name
    except KeyError:
        user = os.environ.get("USER", "")
    return f"{user}@{socket.gethostname()}"
