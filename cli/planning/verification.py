"""`-verify`: compare a scoped plan with the full plan."""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass

from cli.configuration.addresses import Node, enclosing, is_root_output, parent
from cli.output import count
from cli.planning.hints import print_notice
from cli.planning.named.strategy import NamedScope
from cli.planning.root_module import RootModule
from cli.planning.rounds import Round, plan_directory
from cli.terraform.plan_file import Change


@dataclass(frozen=True)
class Difference:
    """An object or output that the two plans treat differently. None means no change."""

    full: Change | None
    scoped: Change | None

    @property
    def change(self) -> Change:
        """Return either side."""
        found = self.full or self.scoped
        assert found is not None
        return found

    def __str__(self) -> str:
        full, scoped = (each.action if each else "no change" for each in (self.full, self.scoped))
        detail = f"{full} in the full plan, {scoped} here"
        return (
            f"{self.change.address}: {f'{full}, with other values' if full == scoped else detail}"
        )


def compare(root: RootModule, last: Round, flags: Sequence[str]) -> tuple[Round, list[Difference]]:
    """Run the full plan, and return it with the differences."""
    print_notice("verify: running the full plan")
    full = plan_directory(root, flags)
    configuration = root.configuration
    # No two plans have the same time.
    timed = [n for n in configuration.nodes() if configuration.fact(n, "impure") == "plantimestamp"]
    varying = {*timed, *root.readers.reach(timed, through_resources=True)}

    def effect(change: Change | None) -> object:
        if change is None or (not change.is_managed and _is_in_check(root, change.node)):
            return None
        values = None if change.node in varying else change.detail
        return change.actions, change.moved_from, change.is_import, values

    wanted, got = ({(c.address, c.deposed): c for c in each.plan.changes} for each in (full, last))
    return full, [
        Difference(wanted.get(key), got.get(key))
        for key in sorted(wanted | got)
        if effect(wanted.get(key)) != effect(got.get(key))
    ]


def verify_named(named: NamedScope, last: Round) -> bool:
    """List what the scope leaves out. Return whether the plans agree inside it."""
    root = named.root
    _, differences = compare(root, last, named.flags)
    outside = {
        each.change.node
        for each in differences
        if each.change.is_managed and not named.scope.has(each.change.address)
    }
    # A deleted block defers the data sources that wait for its module.
    modules = {node.module for node in outside & named.orphans.all if node.module}
    outside.update(node for module in modules for node in map(parent, enclosing(module)))

    def is_wrong(change: Change) -> bool:
        is_planned = is_root_output(change.node) and change.node in last.plan.evaluated
        if not is_planned and (is_root_output(change.node) or not named.scope.has(change.address)):
            return False
        needs = root.configuration.closure([change.node], order=True)
        return outside.isdisjoint(
            needs - {change.node, *map(parent, enclosing(change.node.module))}
        )

    wrong = [is_wrong(each.change) for each in differences]
    print_differences("left out", (d for d, bad in zip(differences, wrong, strict=True) if not bad))
    print_differences("MISMATCH", (d for d, bad in zip(differences, wrong, strict=True) if bad))
    verdict = "disagree" if any(wrong) else "agree"
    left_out = count(wrong.count(False), "change")
    print_notice(f"verify: the plans {verdict} inside the scope; it leaves out {left_out}")
    return not any(wrong)


def print_differences(label: str, differences: Iterable[Difference]) -> None:
    """Print one line each. Values may be secret, so it has none."""
    for difference in differences:
        print_notice(f"verify: {label}: {difference}")


def _is_in_check(root: RootModule, node: Node) -> bool:
    return node.kind == "data" and node not in root.configuration
