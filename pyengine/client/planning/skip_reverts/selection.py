"""Leave the reverts out of a scoped plan, for -skip-reverts.

After each round, the changes that would merely restore an object are left out of the
next one. Terraform has no one way to do that, so there are three:

- An instance that the plan would destroy is *hidden*: the slice lacks it.
- A block whose changes are all such updates is *frozen*: it gets `ignore_changes = all`.
- Any other instance is *excluded*: the plan targets everything else.

An unbound retag (concurrency/retags.py) is left out in the same ways, but may remain. The fallback
leaves out nothing, because it plans the real files. A retag that remains is still no work to do, so
it does not count for -detailed-exitcode.

A reverted replacement makes the arguments of its dependents unknown. Those are judged only in the
next round, where they usually have no change any more. Whatever revert remains stops the plan.

An output that may have a colleague's change is computed after the apply, when its value is known,
and is written only if it keeps that change. If the base plans the same change of it, that is needed
only if the remaining plan affects the output (applying/outputs/unplanned.py). An output that has no
change may be wrong, too: two branches that each add a third user both count three.
"""

from collections.abc import Sequence
from dataclasses import replace
from functools import partial

from pyengine.client.configuration.cutting.cut import Cut
from pyengine.client.configuration.graph.units import unit_instance, unit_of
from pyengine.client.configuration.syntax.addresses import Node, is_root_output, node_of, show
from pyengine.client.configuration.values.variables import Variables
from pyengine.client.planning.concurrency.retags import is_unbound_retag
from pyengine.client.planning.concurrency.unknown_arguments import find_unknown_arguments
from pyengine.client.planning.preparing.root_module import RootModule
from pyengine.client.planning.request import Request
from pyengine.client.planning.reverts.base.origins import Authorship, Origins
from pyengine.client.planning.reverts.last_runs import read_last_runs
from pyengine.client.planning.reverts.search import (
    Revert,
    find_missing_runs,
    objects_of,
    of_other_branches,
    only_for,
)
from pyengine.client.planning.reverts.values import (
    find_mere_reverts,
)
from pyengine.client.planning.round_options import RoundOptions
from pyengine.client.planning.rounds.one_round import Round
from pyengine.client.planning.skip_reverts.unrecorded import Unrecorded, find_unrecorded
from pyengine.client.terraform import flags as terraform_flags
from pyengine.client.terraform.plan import Plan, PlannedChange
from pyengine.client.terraform.state_changes import changes_output
from pyengine.errors import KilolockError


class SkippedReverts:
    """The changes that the rounds of one plan leave out."""

    def __init__(
        self, root: RootModule, variables: Variables, request: Request, origins: Origins
    ) -> None:
        """Start without any. Raises KilolockError where no revert could be found."""
        if root.work_tree is None and not root.git_refusal:
            raise KilolockError(
                "stopped",
                "-skip-reverts needs git and a checkout with a commit, to find the applies whose"
                " edits you lack; run it in a clone of your repository, or omit -skip-reverts and"
                " check that the plan undoes no colleague's work",
            )
        self._root, self._variables, self.origins = root, variables, origins
        self._replaced = set(terraform_flags.values(request.flags, "-replace"))
        # The runs that the checkout lacks, and whose changes are left alone.
        self.run_ids: set[str] = set()
        # The last of those runs, with the objects and outputs that are left out.
        self.reverts: list[Revert] = []
        # The earlier ones, which have changed the same objects.
        self.earlier: list[Revert] = []
        # The reverts of each round. A dependent's revert may vanish once another is left out.
        self.rounds: list[list[Revert]] = []
        # The objects that the last round destroys, and whose last write has no commit.
        self.unrecorded = Unrecorded()
        # Such objects of all rounds that the checkout has never had. They must stay.
        self.foreign: dict[str, PlannedChange] = {}
        # The changes that are left out, by address, and the actor of each.
        self.changes: dict[str, PlannedChange] = {}
        self.actors: dict[str, str] = {}
        # The addresses of the unbound retags that are left out, too.
        self.retags: set[str] = set()
        # The blocks on which each of those objects, and each foreign one, depends in the state.
        self.dependencies: dict[str, set[Node]] = {}
        self._hidden: set[str] = set()
        self._frozen: set[Node] = set()
        self._excluded: set[str] = set()
        self.outputs: set[Node] = set()
        # Those of them whose change is only a revert.
        self.inherited_outputs: set[Node] = set()
        # Those that a left-out run has written, and that this checkout would leave equal.
        self.equal_outputs: set[Node] = set()
        # One of those outputs surely changes, and that is no revert.
        self.has_pending_outputs = False
        # The items of the last round without targets, and all their instances.
        self._listed: set[Node] = set()
        self._instances: set[str] = set()
        # Whether the next round ignores `prevent_destroy`, and the number of changes that were left
        # out when one last did.
        self._allows_destroy = False
        self._left_out_when_allowed: int | None = None
        # The addresses of all changes so far, and whether a module without any loses its targets.
        self.changing: set[str] = set()
        self._drops_idle_modules = False

    def leave_out(self, cut: Cut, options: RoundOptions) -> tuple[Cut, RoundOptions]:
        """Return a strategy's cut and options without the reverts."""
        options = replace(options, allows_destroy=self._allows_destroy)
        if not (self.changes or self.retags or self.outputs):
            return cut, options
        outputs = self.outputs & (cut.keep | cut.writes)
        deferred = [node.name for node in self.outputs - self.inherited_outputs]
        cut = replace(
            cut,
            keep=cut.keep - outputs,
            writes=cut.writes - outputs,
            skipped_outputs=sorted({*cut.skipped_outputs, *deferred}),
        )
        options = replace(
            options,
            frozen=frozenset(self._frozen),
            hidden=sorted(self._hidden),
            skips_reverts=True,
        )
        # Targets need the keys of all instances, so a wider cut is first planned without them.
        if self._excluded and (options.targets or cut.keep <= self._listed):
            options = replace(options, targets=self._targets_without_excluded(cut, options))
        return cut, options

    def _targets_without_excluded(self, cut: Cut, options: RoundOptions) -> list[str]:
        """Replace each target that covers an excluded instance by the other instances below it."""
        configuration = self._root.configuration
        unit = partial(unit_of, configuration)
        blocks = [node for node in cut.keep | cut.writes if node.is_object]
        targets = set(options.targets or map(show, map(unit, blocks)))

        # Terraform plans all instances of a dependency that has no target of its own.
        targeted = {unit(node_of(target)) for target in targets}
        needed = configuration.closure(
            (node for node in blocks if unit(node) in targeted and node in configuration),
            order=True,
        )
        reverted = {unit(node_of(address)) for address in self._excluded}
        targets.update(map(show, (reverted - targeted) & set(map(unit, needed))))

        planned = cut.keep | cut.writes  # with the blocks that only the state has
        mixed = set(map(unit_instance, self._excluded))
        split = {*map(show, reverted), *mixed}
        for address in self._instances - self._excluded:
            part = unit_instance(address)
            if (
                node_of(address) in planned
                and {show(unit(node_of(address))), part} & split & targets
            ):
                targets.add(address if part in mixed else part)
        if self._drops_idle_modules:
            idle = self._find_idle_modules()
            targets = {target for target in targets if unit(node_of(target)) not in idle}
        # Without any target, Terraform would plan everything.
        return sorted(targets - split) or ["terraform_data.kl_nothing"]

    def _find_idle_modules(self) -> set[Node]:
        """Return the keyed modules in which all changes are left out, some by exclusion."""
        unit = partial(unit_of, self._root.configuration)
        reverted = {unit(node_of(address)) for address in self._excluded}
        remaining = map(node_of, self.changing - self.changes.keys())
        busy = {unit(node) for node in remaining if node.kind == "resource"}
        return {module for module in reverted - busy if not module.key}

    def retry(self, output: bytes) -> bool:
        """Return whether a failed round may succeed in another way, and prepare for that."""
        return self._retry_unprotected(output) or self._retry_without_idle_modules(output)

    def _retry_without_idle_modules(self, output: bytes) -> bool:
        """Return whether an excluded module instance may have read an excluded object.

        Terraform evaluates the arguments of all instances of a module if any of them is a target.
        """
        if self._drops_idle_modules or b"Invalid index" not in output:
            return False
        self._drops_idle_modules = bool(self._find_idle_modules())
        return self._drops_idle_modules

    def _retry_unprotected(self, output: bytes) -> bool:
        """Return whether a failed round may have destroyed a protected object only as a revert.

        The next round then ignores the protection to find that revert, and is never the final one.
        """
        is_new = self._left_out_when_allowed != len(self.changes)
        self._allows_destroy = is_new and b"prevent_destroy" in output
        if self._allows_destroy:
            self._left_out_when_allowed = len(self.changes)
        return self._allows_destroy

    def revise(self, last: Round) -> bool:
        """Leave out the mere reverts of a round. Return whether Terraform must plan again."""
        plan = last.plan
        changes = [change for change in plan.changes if change.address not in self.changes]
        reverts = self._find_reverts(changes)
        self.rounds.append(reverts)
        foreign = self.unrecorded.find_foreign(self.origins)
        for change in foreign:
            self.foreign[change.address] = change
            self.dependencies[change.address] = plan.state.stored_dependencies(change.address, "")
        if last.cut is None:
            return False
        retags = [change for change in changes if is_unbound_retag(self._root, change)]
        has_new_retags = not self.retags.issuperset(change.address for change in retags)
        self.retags.update(change.address for change in retags)
        for change in plan.changes:
            if change.address not in self.retags:
                self.changing.update((change.address, change.stored_address))
        lacks_targets = bool(self._excluded) and not last.options.targets
        if not last.options.targets:
            self._list_instances(last.cut, plan)

        managed = only_for({change.address for change in plan.managed}, reverts)
        found = self._find_mere_reverts(plan, managed) + foreign
        is_first = bool(found) and not self.changes
        self._add(plan, found, reverts)
        self._choose_ways(plan, [*found, *retags])
        has_new_retags |= self._exclude_frozen_retags(last)
        if is_first:
            self._defer_equal_outputs(plan)
        self._allows_destroy = False
        has_deferred = self._defer_outputs(plan, reverts)
        has_found = bool(found) or has_new_retags
        return has_deferred or has_found or lacks_targets or last.options.allows_destroy

    def _list_instances(self, cut: Cut, plan: Plan) -> None:
        self._listed = cut.keep
        self._instances = set(plan.instances)
        self._instances.update(change.stored_address for change in plan.managed)
        for node in cut.keep:
            if node.kind == "data":
                self._instances.update(address for address, _ in plan.state.instances(node))

    def _find_reverts(self, changes: Sequence[PlannedChange]) -> list[Revert]:
        """Return the reverts of other branches. One plan of the base also judges `unrecorded`."""
        root = self._root
        changes = [change for change in changes if change.is_managed or is_root_output(change.node)]
        found = find_missing_runs(
            root, self._variables, changes, with_doubts=True, trusts_own_files=False
        )
        suspects = of_other_branches(root, found)
        self.unrecorded = find_unrecorded(root, changes, objects_of(found))
        self.origins.judge(suspects, changes, self.unrecorded.addresses)
        return self.origins.without_own(suspects)

    def _find_mere_reverts(self, plan: Plan, reverts: Sequence[Revert]) -> list[PlannedChange]:
        """Return the changes that surely only undo missing runs."""
        proven = [revert.run for revert in reverts if revert.is_missing and revert.run.is_certain]
        reverted = {address for run in proven for address in run.addresses}
        changing = {change.node for change in plan.changes}
        suspects = [change for change in plan.managed if change.address in reverted]
        recreated = {change.node for change in suspects if change.actions == ("create",)}
        candidates = [
            change
            for change in suspects
            if self.origins.of(change.address).origin is not Authorship.MIXED
            and self._is_comparable(change, changing, recreated)
        ]
        if not candidates:
            return []
        inherited = {
            each for each in reverted if self.origins.of(each).origin is Authorship.INHERITED
        }
        run_ids = {run.run_id for run in proven}
        found, earlier = find_mere_reverts(
            self._root, self._variables, candidates, run_ids, inherited
        )
        self.run_ids.update(run_ids, (revert.run.run_id for revert in earlier))
        self.earlier += earlier
        return found

    def _is_comparable(
        self, change: PlannedChange, changing: set[Node], recreated: set[Node]
    ) -> bool:
        """Return whether the planned values show all that the checkout wants for an object."""
        is_special = change.deposed or change.moved_from or change.is_import
        if is_special or change.address in self._replaced or "forget" in change.actions:
            return False
        unknown = find_unknown_arguments(self._root, change)
        if not (change.is_triggered or unknown):
            return True
        configuration = self._root.configuration
        needs = configuration.closure([change.node])
        # If a run has removed an object with its dependency, no later round can show more. Only a
        # mere reference to that dependency can hide no edit.
        if change.actions == ("create",) and not recreated.isdisjoint(needs - {change.node}):
            return all(unknown.values())
        # Otherwise only the provider can have left a part of an argument unknown.
        is_impure = any(item.impure_calls for node in needs for item in configuration.items(node))
        return not is_impure and changing.isdisjoint(needs - {change.node})

    def _add(self, plan: Plan, found: Sequence[PlannedChange], reverts: Sequence[Revert]) -> None:
        """Note the reverts that are left out."""
        actors = {address: each.run.actor for each in reverts for address in each.run.addresses}
        self.reverts += only_for({change.address for change in found}, reverts)
        for change in found:
            self.changes[change.address] = change
            self.actors[change.address] = actors.get(change.address, "an import or plain Terraform")
            self.dependencies[change.address] = plan.state.stored_dependencies(change.address, "")

    def _choose_ways(self, plan: Plan, found: Sequence[PlannedChange]) -> None:
        """Hide, freeze or exclude each of some changes."""
        self._hidden.update(each.stored_address for each in found if each.actions == ("delete",))
        left_out = self.retags.union(self.changes)
        unfreezable = {
            change.node
            for change in plan.managed
            if change.stored_address not in self._hidden
            and not (change.address in left_out and change.can_be_ignored)
        }
        for change in found:
            if change.stored_address in self._hidden:
                continue
            if change.node in unfreezable:
                self._excluded.add(change.address)
            else:
                self._frozen.add(change.node)

    def _exclude_frozen_retags(self, last: Round) -> bool:
        """Exclude the unbound retags that freezing has not prevented. Return whether any is new.

        `ignore_changes` covers what a provider computes only if that provider uses the legacy SDK.
        """
        frozen = (change for change in last.plan.managed if change.node in last.options.frozen)
        found = {change.address for change in frozen if is_unbound_retag(self._root, change)}
        is_new = not found <= self._excluded
        self._excluded |= found
        return is_new

    def _defer_equal_outputs(self, plan: Plan) -> None:
        """Defer the outputs that a plan with all its reverts may leave equal only by chance."""
        configuration = self._root.configuration
        equal = set(filter(is_root_output, plan.evaluated)) - {each.node for each in plan.changes}
        for run in read_last_runs(self._root, [], equal):
            if run.run_id in self.run_ids:
                self.equal_outputs.update(map(node_of, run.addresses))
        self.outputs |= self.equal_outputs
        self.changing.update(map(show, self.equal_outputs))

        # Whoever wrote it, no later round shows what a hidden instance adds to an output.
        edited = {change.node for change in plan.managed if change.address not in self.changes}
        blocks = edited.intersection(map(node_of, self._hidden))
        if blocks := {block for block in blocks if unit_of(configuration, block) == block}:
            self.outputs.update(each for each in equal if blocks & configuration.closure([each]))

    def _defer_outputs(self, plan: Plan, reverts: Sequence[Revert]) -> bool:
        """Leave for after the apply the outputs that this plan could get wrong. Return if any."""
        configuration = self._root.configuration
        changes = [change for change in plan.changes if is_root_output(change.node)]
        reverts = only_for({change.address for change in changes}, reverts)
        self.reverts += reverts
        self.run_ids.update(revert.run.run_id for revert in reverts)
        found = set(map(node_of, objects_of(reverts)))
        self.inherited_outputs.update(
            node for node in found if self.origins.of(show(node)).origin is Authorship.INHERITED
        )

        reverted = set(map(node_of, self._excluded.union(self.changes)))
        for change in changes:
            needs = configuration.closure([change.node]) if change.node in configuration else set()
            # Targets drop an output that reads no object.
            would_vanish = self._excluded and not any(node.is_object for node in needs)
            if would_vanish or not reverted.isdisjoint(needs):
                is_certain = change.actions == ("create",) or changes_output(change)
                self.has_pending_outputs |= is_certain and change.node not in found
                found.add(change.node)
        is_new = not found <= self.outputs
        self.outputs |= found
        return is_new
