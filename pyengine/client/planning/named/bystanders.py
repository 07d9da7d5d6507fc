"""Plan a scope although other branches have added or removed instances of its dependencies.

This lets `-target` with `-allow-reverts` take back one branch while the others stay applied. It
also lets `-skip-reverts` compute outputs after its apply.

Terraform plans all instances of a target's dependencies, and all keys that a targeted module has
lost. Another branch may have added or removed such an instance, which is then a *bystander*: the
plan would destroy or create it, and `ignore_changes` prevents neither. So the slice hides the
first kind, and targets on the siblings exclude the second.
"""

from collections.abc import Sequence

from pyengine.client.configuration.cutting.cut import Scope
from pyengine.client.configuration.graph.units import unit_of
from pyengine.client.configuration.syntax.addresses import Node, is_root_output, node_of
from pyengine.client.planning.preparing.root_module import RootModule
from pyengine.client.planning.request import ALLOW_REVERTS, Request
from pyengine.client.terraform.plan import Plan, PlannedChange
from pyengine.text.wording import listed


class Bystanders:
    """The instances outside the scope that a plan neither destroys nor creates."""

    def __init__(
        self, root: RootModule, request: Request, scope: Scope, hidden: Sequence[str]
    ) -> None:
        """`hidden` has the instances that -skip-reverts has hidden from the preceding plan."""
        self._configuration = root.configuration
        is_allowed = ALLOW_REVERTS in root.invocation.overrides
        self.are_spared = is_allowed and bool(request.targets) and not request.with_dependents
        # Targets can drop an output from the plan, so a scope of outputs only hides instances.
        has_only_outputs = all(map(is_root_output, scope.nodes | scope.removed))
        self._excludes = self.are_spared and not has_only_outputs
        self._hidden = set(hidden)
        self._excluded: set[str] = set()
        # The stored siblings of the excluded instances.
        self.targets: set[str] = set()

    @property
    def uncreated(self) -> set[Node]:
        """Return the blocks with an excluded instance."""
        return set(map(node_of, self._excluded))

    @property
    def hidden(self) -> list[str]:
        """Return the instances that the slice must lack, because the plan would destroy them."""
        return sorted(self._hidden)

    def spare(self, plan: Plan, outside: Sequence[PlannedChange]) -> bool:
        """Find the bystanders among the changes outside the scope. Return whether any is new."""
        if not self.are_spared:
            return False
        known = self._hidden | self._excluded
        for change in outside:
            if change.actions == ("delete",) and not (change.deposed or change.moved_from):
                self._hidden.add(change.address)
            elif change.actions == ("create",) and self._can_exclude(plan, change.node):
                self._excluded.add(change.address)

        spared, blocks = self._hidden | self._excluded, self.uncreated
        self.targets.update(each for each in plan.instances - spared if node_of(each) in blocks)
        return spared != known

    def notices(self) -> list[str]:
        """Name the bystanders."""
        spared = sorted(self._hidden | self._excluded)
        return [f"left alone, although a change is pending: {listed(spared)}"] if spared else []

    def _can_exclude(self, plan: Plan, node: Node) -> bool:
        """Return whether Terraform would refuse a use of the missing key, instead of guessing."""
        is_own_unit = unit_of(self._configuration, node) == node
        has_names = self._configuration.repetition(node) == "for_each"
        return self._excludes and is_own_unit and has_names and plan.state.has(node)
