"""Run an apply through the provider relay, if that cannot be the cause of a failure.

An apply cannot be repeated without the relay, as a plan can. So it is relayed only if the relay has
just served a plan of this command, and only if it keeps one provider configuration busy: gRPC
closes a connection that has been idle for half an hour, and the relay cannot resume it.
"""

import logging
import re
from collections.abc import Iterator, Mapping
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Final

from pyengine._workflows.configuration.provider_graph import without_default_host
from pyengine._workflows.planning.preparing.root_module import RootModule
from pyengine._workflows.planning.rounds.relaying import texts_of_file
from pyengine._workflows.terraform.plan import Plan
from pyengine._workflows.terraform.relay.host import Host, hosting
from pyengine._workflows.terraform.relay.plugins import find_plugins
from pyengine.errors import KilolockError

_LOG: Final = logging.getLogger("kilolock.relay")
_BUILT_IN: Final = "terraform.io/builtin/terraform"
# A provisioner or an action may take long, or run another Terraform. An ephemeral resource keeps
# its provider open until the end.
_NEEDS_PLAIN_RUN: Final = re.compile(rb"\b(?:provisioner|action_trigger|ephemeral)\b")


@contextmanager
def relayed_apply(
    root: RootModule, file: Path, plan: Plan, variables: Mapping[str, str | None]
) -> Iterator[Host | None]:
    """Yield the relay's host for the apply of a plan file, or None if Terraform must do without."""
    binary = root.binary
    used = {change.provider for change in plan.changes if _BUILT_IN not in change.provider} - {""}
    sources = {source for source in binary.relayed if any(source in name for name in used)}
    texts = texts_of_file(file) if sources and len(used) == 1 else None
    plugins = []
    if texts and not any(map(_NEEDS_PLAIN_RUN.search, texts)):
        wanted = set(map(without_default_host, sources))
        with suppress(KilolockError, OSError):  # Terraform reports the problem itself
            plugins = find_plugins(binary, binary.directory, lambda: root.configuration, wanted)
    if not (texts and plugins):
        yield None
        return

    with hosting(binary.directory, binary.environment(variables), plugins, texts) as host:
        yield host
    _LOG.info("served %s in the apply", plugins[0].source if host.variables else "no provider")
    for line in "\n".join(host.problems).splitlines():
        root.reporter.notice(f"provider relay: {line.expandtabs()}")
