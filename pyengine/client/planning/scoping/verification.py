"""`-verify`: compare a scoped plan with the full plan.

Some values differ between any two plans: those of `plantimestamp()`, and of a data source that
returns something else the second time. The blocks that depend on them are compared without values.
"""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from typing import Final

from pyengine.client.configuration.files.fingerprints import PURE
from pyengine.client.configuration.graph.dependencies import ALL
from pyengine.client.configuration.syntax.addresses import Node
from pyengine.client.planning.preparing.root_module import RootModule
from pyengine.client.planning.rounds.one_round import Round, plan_directory
from pyengine.client.planning.scoping.hints import names
from pyengine.client.terraform.plan import PlannedChange

# If these data sources return different values, that is a bug in kl, which -verify must show.
_REPRODUCIBLE: Final = (
    *PURE,
    "data.archive_file.",
    "data.local_file.",
    "data.local_sensitive_file.",
)


@dataclass(frozen=True)
class Difference:
    """An object or output that the two plans treat differently. None means no change."""

    full: PlannedChange | None
    scoped: PlannedChange | None

    @property
    def change(self) -> PlannedChange:
        """Return either side."""
        found = self.full or self.scoped
        assert found is not None
        return found

    def __str__(self) -> str:
        full, scoped = (each.action if each else "no change" for each in (self.full, self.scoped))
        if full == scoped:
            return f"{self.change.address}: {full}, with other values"
        return f"{self.change.address}: {full} in the unscoped plan, {scoped} here"


def compare(root: RootModule, last: Round, flags: Sequence[str]) -> tuple[Round, list[Difference]]:
    """Run the full plan, and return it with the differences."""
    root.reporter.notice("verify: planning all blocks")
    full = plan_directory(root, flags, relayed=False)  # an independent check
    configuration = root.configuration
    # No two plans have the same time.
    timed = [
        node
        for node in configuration.nodes()
        if any("plantimestamp" in item.impure_calls for item in configuration.items(node))
    ]
    read = _varying_data_sources(root, last, full)
    if read:
        root.reporter.notice(
            f"verify: {names(read)} returned other values in the unscoped plan; for their"
            " dependents, only the actions were compared"
        )
    varying = {*timed, *root.dependents.reach([*timed, *read], through_resources=True)}

    def effect(change: PlannedChange | None) -> object:
        """Return the parts of a change that must be equal in both plans."""
        if change is None or (not change.is_managed and _is_in_check(root, change.node)):
            return None
        values = None if change.node in varying else change.detail
        return change.actions, change.moved_from, change.is_import, values

    wanted = {(change.address, change.deposed): change for change in full.plan.changes}
    got = {(change.address, change.deposed): change for change in last.plan.changes}
    return full, [
        Difference(wanted.get(key), got.get(key))
        for key in sorted(wanted | got)
        if effect(wanted.get(key)) != effect(got.get(key))
    ]


def _varying_data_sources(root: RootModule, scoped: Round, full: Round) -> list[Node]:
    """Return the data sources that may vary, and that gave the two plans different values."""
    deferred = scoped.plan.evaluated | full.plan.evaluated
    found = []
    for node in root.configuration.nodes("data"):
        is_planned = not scoped.cut or node in scoped.cut.keep
        if not is_planned or node in deferred or node.key.startswith(_REPRODUCIBLE):
            continue
        state = scoped.plan.state
        if state.has(node) and state.digest(node, ALL) != full.plan.state.digest(node, ALL):
            found.append(node)
    return found


def report_differences(root: RootModule, label: str, differences: Iterable[Difference]) -> None:
    """Report one line for each difference, without values, which may be secret."""
    for difference in differences:
        root.reporter.notice(f"verify: {label}: {difference}")


def _is_in_check(root: RootModule, node: Node) -> bool:
    return node.kind == "data" and node not in root.configuration
