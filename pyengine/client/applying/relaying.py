"""Run an apply through the provider relay, if that cannot be the cause of a failure.

An apply cannot be repeated without the relay, as a plan can. So it is relayed only if the relay has
served its plan, and only if it runs no program of the configuration. Such a program may be another
Terraform, which would inherit the relay's address.
"""

import logging
import re
from collections.abc import Iterator, Mapping
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Final

from pyengine.client.configuration.graph.provider_graph import without_default_host
from pyengine.client.planning.preparing.root_module import RootModule
from pyengine.client.planning.rounds.relaying import texts_of_file
from pyengine.client.terraform.plan import Plan
from pyengine.client.terraform.relay.host import Host, hosting
from pyengine.client.terraform.relay.plugins import find_plugins, is_enabled
from pyengine.errors import KilolockError
from pyengine.provider.address import config_address

_LOG: Final = logging.getLogger("kilolock.relay")
# Providers that are known to run no program. A relayed plugin never gets the relay's address.
_RUNS_NO_PROGRAM: Final = frozenset(
    {
        "hashicorp/archive",
        "hashicorp/cloudinit",
        "hashicorp/null",
        "hashicorp/random",
        "hashicorp/time",
        "hashicorp/tls",
        "terraform.io/builtin/terraform",
    }
)
# These may run a program, and the plan's changes do not show them.
_NEEDS_PLAIN_RUN: Final = re.compile(rb"\b(?:provisioner|action_trigger|ephemeral)\b")


@contextmanager
def relayed_apply(
    root: RootModule, file: Path, plan: Plan, variables: Mapping[str, str | None]
) -> Iterator[Host | None]:
    """Yield the relay's host for the apply of a plan file, or None if Terraform must do without."""
    binary, environ = root.binary, root.binary.environment(variables)
    relayed = set(map(without_default_host, binary.relayed))
    texts, plugins = None, []
    with suppress(KilolockError, OSError):  # Terraform reports the problem itself
        is_wanted = relayed and is_enabled(environ)
        if is_wanted and _changing_providers(plan) <= relayed | _RUNS_NO_PROGRAM:
            texts = texts_of_file(file)
        if texts and not any(map(_NEEDS_PLAIN_RUN.search, texts)):
            plugins = find_plugins(binary, binary.directory, lambda: root.configuration, relayed)
    if not (texts and plugins):
        yield None
        return

    with hosting(binary.directory, environ, plugins, texts) as host:
        yield host
    served = ", ".join(plugin.source for plugin in plugins) if host.variables else "no provider"
    _LOG.info("served %s in the apply", served)
    for line in "\n".join(host.problems).splitlines():
        root.reporter.notice(f"provider relay: {line.expandtabs()}")


def _changing_providers(plan: Plan) -> set[str]:
    """Return the sources of the providers that change or read something. Raises ProviderError."""
    addresses = {change.provider for change in plan.changes} - {""}  # an output has none
    return {config_address(address, None).source.short for address in addresses}
