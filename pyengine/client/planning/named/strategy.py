"""Keep a plan inside the scope that the user named with `-f` or `-target`.

In each round, Terraform plans a cut: a copy of the configuration with only the scope and its
dependencies. If no cut is safe, it plans the real directory with -target (the fallback). `revise`
then looks in both directions:

- A dependency may have a pending change that the user did not ask for. The next round pins it,
  which means that it keeps its stored values. If that is impossible, the user must add it to the
  scope.
- A dependent outside the scope may read a value that changes. kl reports it, or adds it to the
  scope with -with-dependents.

An orphan is a resource that is in the state, but not in the configuration. `scope.removed` has the
orphans in the scope, and `scope.partial` the blocks of which only some instances are in it.
`statements.connected` adds the addresses that `moved` blocks link to the given ones.
"""

import shlex
from collections.abc import Iterable, Sequence
from dataclasses import replace
from typing import Final, Self

from pyengine.client.configuration.cutting.cut import Cut, Scope, cut
from pyengine.client.configuration.syntax.addresses import (
    Node,
    addresses,
    enclosing,
    is_root_output,
    node_of,
    parent,
    parse_target,
    show,
)
from pyengine.client.configuration.syntax.items import FallbackError
from pyengine.client.configuration.values.variables import Variables
from pyengine.client.planning.concurrency.locking import Locking, find_reservation
from pyengine.client.planning.guards.verdict import Objection
from pyengine.client.planning.named import report
from pyengine.client.planning.named.bystanders import Bystanders
from pyengine.client.planning.named.selection import Selection
from pyengine.client.planning.named.written_files import WrittenFiles
from pyengine.client.planning.preparing.root_module import RootModule
from pyengine.client.planning.request import Request
from pyengine.client.planning.reverts.messages import advise_update
from pyengine.client.planning.reverts.search import Revert
from pyengine.client.planning.round_options import RoundOptions
from pyengine.client.planning.rounds.one_round import Coverage, Round
from pyengine.client.planning.scoping.dependents import (
    Impact,
    find_broken,
    find_impacts,
    find_triggered_by_creation,
)
from pyengine.client.planning.scoping.hints import as_targets, names
from pyengine.client.planning.scoping.lock_access import explain_refused_lock
from pyengine.client.planning.scoping.orphans import Orphans
from pyengine.client.terraform import flags as terraform_flags
from pyengine.client.terraform.plan import PlannedChange
from pyengine.errors import KilolockError

# After this many, a plan locks whole blocks, so that colleagues cannot make it stale again.
_MOST_STALE_PLANS: Final = 3


class NamedScope:
    """The `planner.Strategy` of `-f` and `-target`."""

    entries = None  # no round is a probe

    def __init__(
        self,
        root: RootModule,
        orphans: Orphans,
        scope: Scope,
        request: Request,
        inputs: Iterable[Node] = (),
        hidden: Sequence[str] = (),
    ) -> None:
        """Start with a scope. Raises `invalid_request` if -replace names an object outside it.

        `inputs` has the local values, variables and the like that may have been edited, too.
        `hidden` has the instances that the plan must not see.
        """
        self.root, self.orphans, self.scope = root, orphans, scope
        self._request, self.flags = request, list(request.flags)
        # The dependencies whose pending changes the plan leaves out.
        self.pinned: set[Node] = set()
        # Those changes, and any others that a round has had outside the scope.
        self._pending: list[PlannedChange] = []
        # The dependencies that could not be pinned. `_pin` sets this before it raises.
        self.stuck: set[Node] = set()
        # The blocks outside the scope that the latest round affects.
        self.dependents: dict[Node, Impact] = {}
        # The latest round's changes outside the scope. Only a fallback plan ends with any.
        self.outside: list[PlannedChange] = []
        # The unchanged dependencies whose `create_before_destroy` the apply must store.
        self._reordered: set[Node] = set()
        self._written_files = WrittenFiles(root.configuration)
        self._locking = Locking(root, self.flags)
        self._stale_plans = 0
        self._bystanders = Bystanders(root, request, scope, hidden)

        self._input_dependents: dict[Node, Impact] = {}
        for source in sorted(inputs):
            impact = Impact(f"reads {show(source)}, which may have been edited")
            self._input_dependents |= dict.fromkeys(root.dependents.reach([source]), impact)
        if request.with_dependents:
            self.scope = scope.plus(set(filter(_is_block, self._input_dependents)))

        for address in terraform_flags.values(self.flags, "-replace"):
            if not self.scope.has(parse_target(address, "-replace").text):
                target = as_targets([parse_target(address).node])
                raise KilolockError("invalid_request", f"to replace {address}, add {target}")

    @classmethod
    def select(cls, root: RootModule, variables: Variables, request: Request) -> Self:
        """Start with the scope that the files and targets of a request select."""
        orphans = Orphans(root)
        selection = Selection(root, variables, orphans, request.flags)
        scope = selection.select(request.files, request.targets)
        return cls(root, orphans, scope, request, selection.inputs)

    def cut(self) -> Cut:
        """Cut to the scope, with the outputs that read it."""
        if self.orphans.unknown:
            raise FallbackError(self.orphans.unknown)
        configuration = self.root.configuration
        also = self.orphans.providers(self.scope.removed) | self._updated_first()
        scope = replace(
            self.scope, also=frozenset(also), sources=self.orphans.sources(self.scope.removed)
        )
        outputs = configuration.root("output")
        chosen = cut(configuration, self.root.statements, scope, self.pinned, outputs)
        reordered = (self._reordered & chosen.reads) - self.pinned
        return replace(chosen, writes=chosen.writes | reordered, reads=chosen.reads - reordered)

    def options(self, cut: Cut) -> RoundOptions:
        """Hide the bystanders, and take no lock yet if the apply needs only some instances."""
        takes_lock = not self._locks_instances() or self._locking.takes_lock(cut)
        return RoundOptions(takes_lock=takes_lock, hidden=self._bystanders.hidden)

    def _locks_instances(self) -> bool:
        return bool(self.scope.partial) and self._stale_plans < _MOST_STALE_PLANS

    def targets(self, *, native: bool) -> list[str]:
        """Return the -target addresses that cover the scope.

        `native` means that Terraform plans a cut, which needs them only to select instances.
        """
        scope, configuration = self.scope, self.root.configuration
        if native and not (scope.partial or self._bystanders.targets):
            return []
        # Terraform updates an output if all that it reads is targeted.
        nodes = scope.nodes | configuration.closure(filter(is_root_output, scope.nodes))
        blocks = {node for node in nodes | scope.removed if node.is_object} - scope.partial
        found = {self._targetable(node) for node in self.root.statements.connected(blocks)}
        if not found and not scope.targets:
            raise KilolockError(
                "invalid_request",
                "the scope has no resource that -target could name; plan without a scope",
            )
        if native:
            found |= self._bystanders.targets
        return [*(target.text for target in scope.targets), *sorted(found)]

    def _targetable(self, node: Node) -> str:
        """Return an address for -target that covers all instances of a block.

        Terraform finds a block in a repeated module only by a key, or with the whole module.
        """
        configuration = self.root.configuration
        for call in map(parent, enclosing(node.module)):
            if call not in configuration or configuration.repetition(call):
                return show(call)
        return show(node)

    def drop_precautions(self) -> bool:
        """Return False: the user has named the scope."""
        return False

    def drop_shortcuts(self, failed: RoundOptions) -> bool:  # noqa: ARG002
        """Return False: each round is an ordinary plan."""
        return False

    def revise(self, last: Round) -> bool:
        """Check that a plan changes only the scope. Return whether Terraform must plan again.

        A dependency that the plan would change is pinned in the next round. With -with-dependents,
        the blocks that read a changed value join the scope.
        """
        self.outside = [change for change in last.plan.managed if not self._may_change(change)]
        self._pending += self.outside
        if last.cut and self._bystanders.spare(last.plan, self.outside):
            return True
        self.dependents = self._find_dependents(last)
        pending = {change.node for change in self.outside}
        joining = set(self.dependents) if self._request.with_dependents else set()
        if last.cut and pending:
            joining &= pending  # the others may be affected only by blocks about to be pinned
            if not joining:
                self._pin(last.cut, pending)
                return True
        self.scope = self.scope.plus(joining)
        self.pinned -= joining
        return bool(joining) or self._add_reordered(last) or not self._reserve(last)

    def _reserve(self, last: Round) -> bool:
        """Lock only the targeted instances. Return False if the plan must wait, or is stale."""
        if not (last.cut and self._locks_instances()):
            return True
        partial = self.scope.partial
        # The apply also stores the refreshed values of an unchanged target.
        targeted = [
            each
            for each in last.plan.instances
            if node_of(each) in partial and self.scope.has(each)
        ]
        whole = last.cut.writes - partial
        reservation = find_reservation(self.root, self.orphans, last, targeted, whole)
        if self._locking.must_wait(last, reservation):
            return False
        is_fresh = not self._request.will_apply or self._locking.narrow(last, reservation)
        self._stale_plans += not is_fresh
        return is_fresh

    def _add_reordered(self, last: Round) -> bool:
        """Let the slice write the dependencies that inherit a new `create_before_destroy`.

        Return whether there are any, since a wider slice takes another round.
        """
        if not (last.cut and self._request.will_apply):
            return False
        reordered = (last.plan.state.with_other_create_order() & last.cut.reads) - self.pinned
        self._reordered |= reordered
        return bool(reordered)

    def coverage(self, last: Round) -> Coverage:
        """Return the objects and the evaluated outputs of the scope."""
        if self.pinned or terraform_flags.narrows_plan(self.flags):
            return Coverage([])
        nodes = self.scope.nodes - self.scope.partial
        covered = {node for node in nodes if node.is_object} | (nodes & last.plan.evaluated)
        return Coverage([*addresses(covered), *(target.text for target in self.scope.targets)])

    def notices(self, last: Round) -> list[str]:
        """Return the summary, and the blocks that the plan leaves out."""
        notices = report.notices(self, last, of_files=bool(self._request.files))
        return [*notices, *self._bystanders.notices()]

    def failure_notices(self) -> list[str]:
        """Name a refused lock, or the pinned dependencies, whose old values may be the cause."""
        unchanged = self.pinned | self._bystanders.uncreated
        if not unchanged:
            return explain_refused_lock(self.root, self.flags)
        return [f"the plan fails without its dependencies' changes; {self.needs_change(unchanged)}"]

    def objection(self, last: Round, reverts: Sequence[Revert]) -> Objection | None:  # noqa: ARG002
        """Object to changes outside the scope, and to leaving dependents broken."""
        return report.find_objection(self, last, allow_incomplete=self._request.allow_incomplete)

    def verify(self, last: Round) -> bool:
        """Return whether the plan agrees with the full plan inside the scope."""
        return report.verify(self, last)

    def _may_change(self, change: PlannedChange) -> bool:
        """Return whether a change is in the scope. A moved orphan counts at either address."""
        if self.scope.has(change.address):
            return True
        if change.moved_from and change.node not in self.root.configuration:
            return self.scope.has(change.moved_from)
        return False

    def _pin(self, last: Cut, pending: set[Node]) -> None:
        """Keep dependencies with a pending change at their stored values in the next round.

        The scratch copy gives each `ignore_changes = all`, and the cut drops those that only an
        output needs. That cannot stop a creation, a deletion, a move or an import. If the scope
        needs such a dependency, or one that changes although it is pinned, this raises
        `stopped` with the targets to add.
        """
        configuration = self.root.configuration
        needed = last.needed | configuration.closure(self.scope.nodes)
        needed = self.root.statements.connected(needed | self.scope.removed)
        stuck = pending & (self.pinned | self._updated_first() | self.scope.partial)
        stuck |= {change.node for change in self.outside if not change.can_be_ignored} & needed
        if stuck:
            self.stuck = stuck
            raise KilolockError("stopped", self.needs_change(stuck))
        self.pinned |= pending

    def needs_change(self, nodes: set[Node]) -> str:
        """Return a message with the targets to add. A module is added whole, never in part."""
        configuration = self.root.configuration
        wanted = {
            Node(node.module.partition(".")[0]) if node.module and node in configuration else node
            for node in nodes
        }
        changes = [change for change in self._pending if change.node in nodes]
        update = advise_update(self.root, self.flags, changes, wanted - nodes)
        advice = update or f"add {as_targets(wanted)}"
        if self._bystanders.are_spared:  # a whole block would allow the reverts of all its objects
            advice = f"add {shlex.join(sorted({f'-target={each.address}' for each in changes}))}"
        return f"the scope needs a change of {names(nodes)}, too; {advice}"

    def _updated_first(self) -> set[Node]:
        """Return the blocks that must stop using a removed object before it is destroyed."""
        found = self.orphans.dependents(self.scope.removed, created_first=True)
        return {node for node in found if node in self.root.configuration}

    def _find_dependents(self, last: Round) -> dict[Node, Impact]:
        """Return the blocks outside the scope that a plan may change or break."""
        changes = [
            change
            for change in last.plan.changes
            if not change.is_managed or self._may_change(change)
        ]
        impacts = self._find_affected(last, changes) | self._find_broken(changes)
        inside = self._covered_blocks()
        return {
            node: impact
            for node, impact in impacts.items()
            if _is_block(node) and node not in inside and node in self.root.configuration
        }

    def _find_affected(self, last: Round, changes: list[PlannedChange]) -> dict[Node, Impact]:
        """Return the items that read a changed value or file, unless the plan accounts for them."""
        dependents = self.root.dependents
        plan = last.plan
        scope = self.scope
        evaluated = last.cut.keep if last.cut and not scope.partial else plan.evaluated
        refreshed = {node: plan.state.refreshed(node) for node in scope.nodes}
        impacts = self._input_dependents | find_impacts(dependents, changes, evaluated, refreshed)

        planned = last.cut.keep if last.cut else set(scope.nodes)
        file_users = self._written_files.users(planned, plan.state)
        indirect_users = dependents.reach(node for node in file_users if node.kind != "resource")
        impact = Impact("reads a file that was written during the plan")
        impacts |= dict.fromkeys((*file_users, *indirect_users), impact)

        # Terraform has planned these in full, and found nothing to do outside the scope.
        settled = evaluated - self.pinned - scope.partial - {change.node for change in self.outside}
        return {node: impact for node, impact in impacts.items() if node not in settled}

    def _find_broken(self, changes: list[PlannedChange]) -> dict[Node, Impact]:
        """Return the blocks that need a destroyed object, or whose replacement is triggered."""
        dependents = self.root.certain_dependents
        triggered = find_triggered_by_creation(dependents, changes, self.root.binary.release)
        # A block without objects has nothing to replace.
        existing = self.orphans.with_objects(triggered.keys() - self._covered_blocks())
        impacts = {node: triggered[node] for node in existing} | find_broken(dependents, changes)
        # Only the state knows the dependents of an orphan.
        for node in {change.node for change in changes if change.destroys}:
            impact = Impact(f"still uses {show(node)}, which is destroyed", breaks=True)
            stored_at = self.root.statements.earlier([node]) & self.scope.removed
            impacts |= dict.fromkeys(self.orphans.dependents(stored_at), impact)
        return impacts

    def _covered_blocks(self) -> frozenset[Node]:
        """Return the blocks of the scope that cannot have an affected instance outside it."""
        scope = self.scope
        has_single_target = len(scope.targets) == 1 and scope.nodes <= scope.partial
        is_module_instance = has_single_target and not scope.targets[0].node.key
        # Inside one instance of a module, a reference never leads to another instance.
        return scope.nodes if is_module_instance else scope.nodes - scope.partial


def _is_block(node: Node) -> bool:
    """Return whether a node has a result of its own in a plan, unlike a local value."""
    return node.is_object or is_root_output(node) or node.kind == "check"
