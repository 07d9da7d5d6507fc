"""`kl` with the provider relay, also for providers that are too small to need it."""

import json
import sys
from contextlib import contextmanager
from dataclasses import replace
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from threading import Event, Thread

from tests.support.modules.scoped_plans import kl
from tests.support.processes.forking import Forkable

_SMALL = """
from pyengine.client.terraform.relay.plugins import RELAYED
for name in ("local", "null", "random", "restapi", "time"):
    RELAYED[f"hashicorp/{name}"] = f"{name.upper()}_"
"""
# `validate` loads the schemas and starts the plugin, but needs no credentials and no network.
_VALIDATE = """
import sys
from pathlib import Path
from cli.main import _show_log
from pyengine.client.planning.rounds.foreground import run_command
from pyengine.client.planning.rounds.relaying import texts_of_plan
from pyengine.client.planning.preparing.root_module import RootModule
from pyengine.client.invocation import Invocation
from cli.terminal import Terminal
_show_log("info")
with Invocation(Terminal()) as invocation:
    root = RootModule.open(invocation, Path.cwd(), Path.cwd())
    texts = lambda: texts_of_plan(root, root.configuration, "")
    sys.exit(run_command(root, ["validate", *sys.argv[1:]], texts))
"""
_READER = """
provider "restapi" {
  alias = "ALIAS"
  uri   = "URL/ALIAS"
}
data "restapi_object" "ALIAS" {
  provider     = restapi.ALIAS
  path         = "/objects"
  search_key   = "id"
  search_value = "1"
}
output "ALIAS" { value = data.restapi_object.ALIAS.api_data.account }
"""
CLOUDS = {
    "google": 'resource "google_storage_bucket" "a" {\nname = "abc"\nlocation = "EU"\n}\n',
    "azurerm": 'resource "azurerm_resource_group" "a" {\nname = "a"\nlocation = "westeurope"\n}\n',
}


def relaying(terraform, fault="", **variables):
    """Return `kl` for a directory. It logs what it relays.

    `fault` is Python code that runs first, to break `kl`.
    """
    script = f"{_SMALL}{fault}\nfrom cli.main import main\nmain()"
    if not fault:
        script = Forkable(script)
    variables = kl(terraform).variables | {"KL_LOG": "info"} | variables
    return replace(terraform, program=(sys.executable, "-c", script), variables=variables)


def validating(terraform):
    """Return a command that runs `terraform validate` through the relay."""
    return replace(kl(terraform), program=(sys.executable, "-c", Forkable(_VALIDATE)))


def was_relayed(done, *names):
    """Tell whether each run of Terraform had these providers from the relay, to its end."""
    lines = [line for line in done.err.splitlines() if line.startswith("kilolock.relay")]
    served = all(f"hashicorp/{name}" in line for line in lines for name in names)
    return bool(lines) and served and "without the provider relay" not in done.err


def shown(terraform, name):
    """Return all of `show -json` for a plan, without its time and the order of unordered lists."""
    plan = json.loads(terraform("show", "-json", name)) | {"timestamp": None}
    plan.get("relevant_attributes", []).sort(key=json.dumps)
    for each in plan.get("resource_changes", ()):
        each["change"].get("replace_paths", []).sort(key=json.dumps)
    return plan


class Api(ThreadingHTTPServer):
    """A REST API for the provider restapi. Each object says which URL prefix it was read from."""

    def __init__(self):
        super().__init__(("127.0.0.1", 0), _Objects)
        self.url = f"http://127.0.0.1:{self.server_port}"
        self.was_asked, self.may_respond = Event(), Event()
        self.may_respond.set()

    def configuration(self, *aliases):
        """Return a provider block, a data source and an output for each alias."""
        return "".join(_READER.replace("ALIAS", a).replace("URL", self.url) for a in aliases)

    def handle_error(self, *_):
        """Tests end clients in the middle of a request."""


class _Objects(BaseHTTPRequestHandler):
    def do_GET(self):
        self.server.was_asked.set()
        self.server.may_respond.wait()
        found = {"id": "1", "account": self.path.split("/")[1]}
        self.send_response(200)
        self.end_headers()
        self.wfile.write(json.dumps(found if self.path.endswith("/1") else [found]).encode())

    def log_message(self, *_):
        pass


@contextmanager
def running_api():
    with Api() as api:
        Thread(target=api.serve_forever, args=(0.02,), daemon=True).start()
        try:
            yield api
        finally:
            api.may_respond.set()
            api.shutdown()
