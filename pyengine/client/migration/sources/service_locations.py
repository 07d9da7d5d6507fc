"""Find the state in a service that a backend block or a reader names.

A *location* is tfe://HOST/ORGANIZATION/WORKSPACE or gitlab://HOST/PROJECT/NAME, as in
backend_states.sql. Here the arguments come from files, so a part that kl does not know is a `*`.
"""

import re
from collections.abc import Mapping
from typing import Any, Final
from urllib.parse import unquote

from pyengine.client.configuration.files.checkout import Checkout
from pyengine.client.configuration.graph.bodies import read_body
from pyengine.client.configuration.syntax.addresses import Node
from pyengine.client.configuration.values.evaluation import Values
from pyengine.client.migration.sources.kinds import GITLAB, TFE, kind_at, kind_of_backend
from pyengine.settings.state_url import names_state

DEFAULT_HOST: Final = "app.terraform.io"
OUTPUTS_TYPE: Final = "tfe_outputs"
# The server shows this in place of a sensitive argument.
_MASK: Final = "(sensitive value)"
_GITLAB_ADDRESS: Final = re.compile(
    r"https?://(?:[^/]*@)?([^/]+)/api/v4/projects/([^/]+)/terraform/state/([^/?#]+)/?(?:[?#].*)?"
)
_GITLAB_ORIGIN: Final = re.compile(r"(gitlab://[^/]+)/(.+?)/-/(\d+)/(.+)")


def normal_host(host: str) -> str:
    """Return a host name with any port as origins have it."""
    return host.lower().removesuffix(":443")


def locations_read(checkout: Checkout, node: Node) -> set[str]:
    """Return the locations in services that a terraform_remote_state or a tfe_outputs reads."""
    if node not in checkout:  # it is inside a check block
        return {"tfe://*"} if node.type == OUTPUTS_TYPE else {"*"}
    given = read_body(checkout, node)
    locations = set()
    for instance in Values(checkout, checkout.variables).instances_of(node):
        workspace = instance.of(given.get("workspace"))
        if node.type == OUTPUTS_TYPE:
            organization = instance.of(given.get("organization"))
            locations.add(_outputs_location(organization, workspace))
        # An address with a variable may still show that it is Kilolock's.
        elif not names_state(given.text("config")):
            backend, config = (instance.of(given.get(name)) for name in ("backend", "config"))
            locations.add(_reader_location(backend, config, workspace))
    return locations - {""}


def recorded_location(row: Mapping[str, Any]) -> str:
    """Return the location that a row of kl.external_state_reads has read, or "" for no service."""
    if row["backend"] == OUTPUTS_TYPE:
        return _outputs_location(row["arguments"].get("organization"), row["workspace"])
    # A config that is masked as a whole has no arguments.
    return _reader_location(row["backend"], row["arguments"] or None, row["workspace"])


def backend_location(backend: str, config: Mapping[str, object]) -> str:
    """Return the one location that a backend block names with constants, or ""."""
    location = _reader_location(backend, config, None)
    return "" if "*" in location else location


def workspaces_block(config: Mapping[str, object]) -> Mapping[str, object]:
    """Return the arguments in `workspaces`, which may be an object or a list of one."""
    block = config.get("workspaces")
    if isinstance(block, list) and block:
        block = block[0]
    return block if isinstance(block, dict) else {}


def may_name(location: str, origin: str) -> bool:
    """Return whether a location, whatever its unknown parts are, may be that of an import."""
    if kind_at(origin) not in (TFE, GITLAB):
        return False
    spellings = [origin]
    if found := _GITLAB_ORIGIN.fullmatch(origin):
        host, path, number, name = found.groups()
        spellings = [f"{host}/{path}/{name}", f"{host}/{number}/{name}"]
    pattern = ".*".join(map(re.escape, location.split("*")))
    return any(re.fullmatch(pattern, spelling, re.IGNORECASE) for spelling in spellings)


def _reader_location(backend: object, config: object, workspace: object) -> str:
    kind = kind_of_backend(backend)
    if kind is GITLAB:
        address = config.get("address") if isinstance(config, dict) else None
        return "gitlab://*" if _known(address) == "*" else _gitlab_location(address) or ""
    if kind is not TFE:
        return "*" if _known(backend) == "*" else ""
    if not isinstance(config, dict):
        return "tfe://*"

    selection = workspaces_block(config)
    name = selection.get("name")
    if name is None:
        prefix, own = _known(selection.get("prefix") or ""), _known(workspace)
        name = own if own.startswith(prefix) else prefix + own
    host = normal_host(_known(config.get("hostname") or DEFAULT_HOST))
    if host == "localterraform.com":  # it stands for the host of the reader's own backend
        host = "*"
    return f"tfe://{host}/{_known(config.get('organization'))}/{_known(name)}"


def _gitlab_location(address: object) -> str | None:
    """Return the location at the address of an http backend, or None if it is not GitLab's."""
    found = _GITLAB_ADDRESS.fullmatch(address) if isinstance(address, str) else None
    if found is None:
        return None
    return f"gitlab://{normal_host(found[1])}/{unquote(found[2]).lower()}/{unquote(found[3])}"


def _outputs_location(organization: object, workspace: object) -> str:
    """The host of a tfe_outputs is an argument of its provider, and no state records it."""
    return f"tfe://*/{_known(organization)}/{_known(workspace)}"


def _known(value: object) -> str:
    return value if isinstance(value, str) and value != _MASK else "*"
