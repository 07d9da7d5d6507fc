"""`kl` with the provider relay, also for providers that are too small to need it."""

import sys
from dataclasses import replace

from tests.support.scoped_plans import kl

_SMALL = """
from cli.terraform.relay.plugins import RELAYED
for name in ("local", "null", "random", "restapi", "time"):
    RELAYED[f"hashicorp/{name}"] = f"{name.upper()}_"
"""
# `validate` loads the schemas and starts the plugin, but needs no credentials and no network.
_VALIDATE = """
import sys
from pathlib import Path
from cli.main import _show_log
from cli.planning.plain import run_whole
from cli.planning.root_module import RootModule
_show_log("info")
sys.exit(run_whole(RootModule.open(Path.cwd(), Path.cwd()), ["validate", *sys.argv[1:]]))
"""
CLOUDS = {
    "google": 'resource "google_storage_bucket" "a" {\nname = "abc"\nlocation = "EU"\n}\n',
    "azurerm": 'resource "azurerm_resource_group" "a" {\nname = "a"\nlocation = "westeurope"\n}\n',
}


def relaying(terraform, fault="", **variables):
    """Return `kl` for a directory. It logs what it relays. fault: code that breaks `kl`."""
    script = f"{_SMALL}{fault}\nfrom cli.main import main\nmain()"
    variables = kl(terraform).variables | {"KL_LOG": "info"} | variables
    return replace(terraform, program=(sys.executable, "-c", script), variables=variables)


def validating(terraform):
    """Return a command that runs `terraform validate` through the relay."""
    return replace(kl(terraform), program=(sys.executable, "-c", _VALIDATE))


def was_relayed(done, *names):
    """Tell whether each run of Terraform had these providers from the relay, to its end."""
    lines = [line for line in done.err.splitlines() if line.startswith("kilolock.relay")]
    served = all(f"hashicorp/{name}" in line for line in lines for name in names)
    return bool(lines) and served and "without the provider relay" not in done.err
