"""Say why a scoped plan is stale. The rules are in sql/functions/plans/stale_causes.sql."""

from collections import defaultdict
from typing import Any, Final

from pyengine.client.planning.concurrency.retags import advise_unbinding
from pyengine.client.planning.preparing.root_module import RootModule
from pyengine.client.planning.preparing.state_client import bookkeeping
from pyengine.client.planning.reverts.shared_values import SharedValues
from pyengine.errors import KilolockError
from pyengine.text.wording import listed

_VERBS: Final = {
    "object": "has changed",
    "dependent": "has added the dependent",
    "provisioner": "has run a provisioner or an action of",
    "text": "has applied another text of",
    "value": "has applied another value of",
    "loop": "has applied other inputs of the loop of",
}
_MAX_NOTICES: Final = 10
_AFTER_CHILDREN: Final = (
    "a new plan with a refresh keeps that change; if your checkout lacks it, update the checkout"
    " or add -skip-reverts"
)
_IF_INDEPENDENT: Final = (
    "if those scripts change no object of this state, list their type in independent_types in"
    " .kl.toml"
)
_AFTER_OTHERS: Final = "to include the other changes, update the checkout, and plan again"


def refuse_new_dependents(root: RootModule, slice_name: str) -> None:
    """Raise if new dependents make a plan stale. The server checks again when Terraform locks."""
    if found := root.state.call("new_dependents", slice=slice_name):
        _name_causes(root, slice_name)
        raise KilolockError(
            "changed_meanwhile",
            f"the plan is stale: it replaces or destroys a resource that has new dependents:"
            f" {listed(found)}; update the checkout, and plan again",
        )


def report_causes(root: RootModule, slice_name: str, values: SharedValues | None) -> bool:
    """Say why the plan over a slice is stale, and what to do next.

    Return whether the only causes are children of the objects that the plan updates.
    """
    only_children = _name_causes(root, slice_name, values)
    root.reporter.notice(_AFTER_CHILDREN if only_children else _AFTER_OTHERS)
    return only_children


def _name_causes(root: RootModule, slice_name: str, values: SharedValues | None = None) -> bool:
    """Name the runs and objects that have made a plan stale. Return whether all are children."""
    groups = defaultdict(set)
    # None stands for any other cause.
    parents: set[str | None] = set()
    with bookkeeping(root.reporter, "tell why the plan is stale"):
        for row in root.state.call("stale_causes", slice=slice_name):
            groups[_name_author(row), _VERBS[row["cause"]]].add(row["address"])
            parents.add(row.get("parent"))
    for (author, verb), addresses in list(groups.items())[:_MAX_NOTICES]:
        root.reporter.notice(f"since the plan, {author} {verb} {listed(sorted(addresses))}")
    if updated := sorted(filter(None, parents)):
        root.reporter.notice(f"the planned update of {listed(updated)} could undo that")
    if any(verb == _VERBS["provisioner"] for _, verb in groups):
        root.reporter.notice(_IF_INDEPENDENT)
    tags = values.find_tags(set().union(*groups.values())) if values else ()
    for notice in advise_unbinding(root, tags):
        root.reporter.notice(notice)
    return bool(parents) and None not in parents


def _name_author(row: dict[str, Any]) -> str:
    if row["apply_id"] is None:
        return f"{row['actor']} (v{row['version_no']}, {row['source']})"
    pull = f"pull request {row['pull_request']}, " if row["pull_request"] else ""
    return f"{row['actor']} ({pull}run {row['apply_id']})"
