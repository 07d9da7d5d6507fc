"""Keep a plan inside the scope that the user named: hold dependencies, and find dependents."""

from collections.abc import Iterable
from dataclasses import replace
from typing import Self

from cli.configuration.addresses import Node, enclosing, is_root_output, parent, parse_target, show
from cli.configuration.cut import Cut, Scope, cut
from cli.configuration.items import FallbackError
from cli.configuration.variables import Variables
from cli.planning.dependents import Impact, find_broken, find_impacts
from cli.planning.hints import as_targets, names
from cli.planning.lock_access import explain_refused_lock
from cli.planning.named import report
from cli.planning.named.selection import Selection
from cli.planning.named.written_files import WrittenFiles
from cli.planning.orphans import Orphans
from cli.planning.request import Request
from cli.planning.root_module import RootModule
from cli.planning.rounds import Round
from cli.terraform import flags as terraform_flags
from cli.terraform.plan_file import PlannedChange
from pyengine.errors import KilolockError


class NamedScope:
    """See `planner.Strategy`.

    After the last round, `dependents` has the affected blocks outside the scope, and `outside` the
    changes that a fallback plan has beyond it. After an error, `stuck` has the dependencies that
    could not be held.
    """

    def __init__(
        self,
        root: RootModule,
        orphans: Orphans,
        scope: Scope,
        request: Request,
        inputs: Iterable[Node] = (),
    ) -> None:
        """inputs: locals, variables and the like that may have been edited, too."""
        self.root, self.orphans, self.scope = root, orphans, scope
        self._request, self.flags = request, list(request.flags)
        self.held: set[Node] = set()
        self.stuck: set[Node] = set()
        self.dependents: dict[Node, Impact] = {}
        self.outside: list[PlannedChange] = []
        self._written_files = WrittenFiles(root.configuration)
        self._input_readers: dict[Node, Impact] = {}
        for source in sorted(inputs):
            impact = Impact(f"reads {show(source)}, which may have been edited")
            self._input_readers |= dict.fromkeys(root.readers.reach([source]), impact)
        if request.with_dependents:
            self.scope = scope.plus(set(filter(_is_block, self._input_readers)))
        for address in terraform_flags.values(self.flags, "-replace"):
            if not self.scope.has(parse_target(address, "-replace").text):
                target = as_targets([parse_target(address).node])
                raise KilolockError("invalid_request", f"to replace {address}, add {target}")

    @classmethod
    def select(cls, root: RootModule, variables: Variables, request: Request) -> Self:
        """Start with the scope that the files and targets of a request select."""
        orphans = Orphans(root)
        selection = Selection(root, variables, orphans)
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
        return cut(configuration, self.root.statements, scope, self.held, outputs)

    def targets(self, *, native: bool) -> list[str]:
        """Return addresses that cover the scope. A cut needs them only for instances."""
        scope, configuration = self.scope, self.root.configuration
        if native and not scope.partial:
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
        return [*(target.text for target in scope.targets), *sorted(found)]

    def _targetable(self, node: Node) -> str:
        """Terraform finds a block in a repeated module only by a key, or with the whole module."""
        configuration = self.root.configuration
        for call in map(parent, enclosing(node.module)):
            if call not in configuration or configuration.repetition(call):
                return show(call)
        return show(node)

    def revise(self, last: Round) -> bool:
        """Check that a plan changes only the scope. Return whether Terraform must plan again.

        A dependency that the plan would change is held in the next round. With -with-dependents,
        the blocks that read a changed value join the scope.
        """
        self.outside = [change for change in last.plan.managed if not self._may_change(change)]
        self.dependents = self._find_dependents(last)
        pending = {change.node for change in self.outside}
        more = set(self.dependents) if self._request.with_dependents else set()
        if last.cut and pending:
            more &= pending  # the others may be affected only by blocks about to be held
            if not more:
                self._hold(last.cut, pending)
                return True
        self.scope = self.scope.plus(more)
        self.held -= more
        return bool(more)

    def notices(self, last: Round) -> list[str]:
        """Return the summary, and the blocks that the plan leaves out."""
        return list(report.notices(self, last, of_files=bool(self._request.files)))

    def failure_notices(self) -> list[str]:
        """Name a refused lock, or the held dependencies, whose old values may be the cause."""
        if not self.held:
            return explain_refused_lock(self.root, self.flags)
        return [f"the plan fails with dependencies held; {self.needs_change(self.held)}"]

    def objection(self, last: Round) -> str | None:
        """Object to changes outside the scope, and to leaving dependents broken."""
        return report.find_objection(self, last, allow_incomplete=self._request.allow_incomplete)

    def verify(self, last: Round) -> bool:
        """Return whether the plan agrees with the full plan inside the scope."""
        return report.verify(self, last)

    def _may_change(self, change: PlannedChange) -> bool:
        moves_orphan = change.moved_from and change.node not in self.root.configuration
        return self.scope.has(change.address) or bool(
            moves_orphan and self.scope.has(change.moved_from or "")
        )

    def _hold(self, last: Cut, pending: set[Node]) -> None:
        """Keep dependencies with a pending change at their stored values in the next round.

        The scratch copy gives each `ignore_changes = all`, and the cut drops those that only an
        output needs. That cannot stop a creation, a deletion, a move or an import. If the scope
        needs such a dependency, or one that changes although it is held, this raises
        `invalid_request` with the targets to add.
        """
        configuration = self.root.configuration
        needed = last.needed | configuration.closure(self.scope.nodes)
        needed = self.root.statements.connected(needed | self.scope.removed)
        stuck = pending & (self.held | self._updated_first() | self.scope.partial)
        stuck |= {change.node for change in self.outside if not _can_be_held(change)} & needed
        if stuck:
            self.stuck = stuck
            raise KilolockError("invalid_request", self.needs_change(stuck))
        self.held |= pending

    def needs_change(self, nodes: set[Node]) -> str:
        """Return a message with the targets to add. A module is added whole, never in part."""
        configuration = self.root.configuration
        wanted = [
            Node(node.module.partition(".")[0]) if node.module and node in configuration else node
            for node in nodes
        ]
        return f"the scope needs a change of {names(nodes)}, too; add {as_targets(wanted)}"

    def _updated_first(self) -> set[Node]:
        """Return the blocks that must stop using a removed object before it is destroyed."""
        found = self.orphans.dependents(self.scope.removed, created_first=True)
        return {node for node in found if node in self.root.configuration}

    def _find_dependents(self, last: Round) -> dict[Node, Impact]:
        readers, plan, scope = self.root.readers, last.plan, self.scope
        changes = [each for each in plan.changes if not each.is_managed or self._may_change(each)]
        evaluated = last.cut.keep if last.cut and not scope.partial else plan.evaluated
        refreshed = {node: plan.state.refreshed(node) for node in scope.nodes}
        impacts = self._input_readers | find_impacts(readers, changes, evaluated, refreshed)
        written = self._written_files.readers(
            last.cut.keep if last.cut else set(scope.nodes), plan.state
        )
        impact = Impact("reads a file that was written during the plan")
        impacts |= dict.fromkeys(
            (*written, *readers.reach(n for n in written if n.kind != "resource")), impact
        )
        # Terraform has planned these, and found nothing to do.
        settled = evaluated - self.held - scope.partial - {change.node for change in self.outside}
        impacts = {node: impact for node, impact in impacts.items() if node not in settled}
        impacts |= find_broken(self.root.certain_readers, changes)
        for node in {change.node for change in changes if change.destroys}:
            impact = Impact(f"still uses {show(node)}, which is destroyed", breaks=True)
            before = self.root.statements.earlier([node]) & scope.removed
            impacts |= dict.fromkeys(self.orphans.dependents(before), impact)
        # Inside one instance of a module, a reference never leads to another instance.
        is_one = len(scope.targets) == 1 and scope.nodes <= scope.partial
        inside = (
            scope.nodes if is_one and not scope.targets[0].node.key else scope.nodes - scope.partial
        )
        return {
            node: impact
            for node, impact in impacts.items()
            if _is_block(node) and node not in inside and node in readers.configuration
        }


def _is_block(node: Node) -> bool:
    return node.is_object or is_root_output(node) or node.kind == "check"


def _can_be_held(change: PlannedChange) -> bool:
    edits = change.actions == ("update",) or len(change.actions) > 1
    return edits and not (change.moved_from or change.is_import or change.is_tainted)
