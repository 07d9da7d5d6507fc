"""Decide whether a plan can be applied without the changes that -skip-reverts has left out."""

import re
from collections.abc import Collection, Iterable, Sequence
from typing import Final, NamedTuple

from pyengine.client import git
from pyengine.client.configuration.graph.units import is_keyed, unit_instance, unit_of
from pyengine.client.configuration.syntax.addresses import (
    Node,
    is_root_output,
    node_of,
    split_instance,
)
from pyengine.client.configuration.values.variables import Variables
from pyengine.client.planning.concurrency.unknown_arguments import find_unknown_arguments
from pyengine.client.planning.guards.verdict import Guard, Objection
from pyengine.client.planning.preparing.root_module import RootModule
from pyengine.client.planning.records.run_inputs import find_sources, hash_digests
from pyengine.client.planning.reverts.base.origins import Authorship
from pyengine.client.planning.reverts.search import (
    Revert,
    find_reverts,
    objects_of,
    of_other_branches,
    only_for,
)
from pyengine.client.planning.reverts.source import name_branch
from pyengine.client.planning.rounds.one_round import Round
from pyengine.client.planning.scoping.hints import names
from pyengine.client.planning.skip_reverts.report import advise
from pyengine.client.planning.skip_reverts.selection import SkippedReverts
from pyengine.client.terraform.plan import Plan, PlannedChange
from pyengine.client.terraform.state_changes import as_plain_json
from pyengine.client.text import encode_json
from pyengine.text.wording import listed

# Other objects refer to an object by one of these attributes.
_IDENTIFIERS: Final = ("id", "arn", "name", "self_link")
# Objects share the values of such attributes without referring to one another.
_TAGS: Final = ("tags", "tags_all", "labels")
# Most objects have these values by chance.
_UBIQUITOUS: Final = ("", "0", "1")
_RESIZING: Final = (("create",), ("delete",))
_INDEXED: Final = re.compile(r"(.*?\[)\d+\]")


class Stop(NamedTuple):
    """An objection, and the reverts that cause it."""

    objection: Objection
    causes: list[Revert]
    # The default tags in which this plan differs from their runs.
    tags: Collection[str] = ()


def find_remaining(
    root: RootModule, variables: Variables, skipped: SkippedReverts, plan: Plan
) -> list[Revert]:
    """Return the reverts of the final plan."""
    reverts = skipped.origins.without_own(find_reverts(root, variables, plan, with_doubts=True))
    if root.pull_request:  # replacing its earlier runs is what it is for
        reverts = of_other_branches(root, reverts)

    # That search takes the user's own uncommitted edits for earlier versions of the present ones.
    # They are not if they were applied on another topic branch.
    unreported = {change.address for change in plan.managed} - objects_of(reverts)
    drafts = only_for(unreported, skipped.rounds[-1])
    if drafts and root.work_tree and name_branch(root):
        shared = (None, root.work_tree.find_target_name())
        reverts += [
            each for each in drafts if each.run.is_own_draft and each.run.branch not in shared
        ]
    return reverts


def find_stop(
    root: RootModule,
    variables: Variables,
    flags: Sequence[str],
    skipped: SkippedReverts,
    last: Round,
    reverts: Sequence[Revert],
) -> Stop | None:
    """Object to the `reverts` that the final plan still has, and to those that may be meant."""
    is_emptied = not last.has_changes and bool(skipped.changes or skipped.outputs)
    if causes := of_other_branches(root, reverts):
        reason = _name_remaining(skipped, last, causes)
    elif foreign := [each.address for each in last.plan.managed if _is_foreign(skipped, each)]:
        reason = f"only a scoped plan can leave out the destruction of {listed(foreign)}"
    elif need := _find_need(root, skipped, last.plan):
        user, needed = need
        causes = only_for({needed}, skipped.reverts)
        reason = (
            f"the change of {user} may need that of {needed}, which would revert the work of"
            f" {skipped.actors[needed]}"
        )
    elif is_emptied and (doubt := _find_doubt(root, variables, skipped)):
        causes = skipped.reverts
        reason = f"nothing is left to apply without the reverts, and {doubt}"
    elif given := _find_differing_variables(root, variables, skipped, flags):
        causes = [revert for revert, _ in given]
        differing = {variable for _, found in given for variable in found}
        reason = (
            f"the value of {names(differing)} from outside git may be meant to undo the changes to"
            f" {listed(sorted(objects_of(causes)))}"
        )
    else:
        return None
    return Stop(Objection(Guard.NOT_SKIPPED, f"{reason}; {advise(root, skipped, causes)}"), causes)


def _is_foreign(skipped: SkippedReverts, change: PlannedChange) -> bool:
    return change.destroys and change.address in skipped.foreign


def _find_doubt(root: RootModule, variables: Variables, skipped: SkippedReverts) -> str | None:
    """Say why the user may have meant one of the changes that are left out."""
    if root.work_tree and not skipped.origins.is_on_branch:
        doubt = "a commit of the default branch may be meant to undo that work"
        return None if skipped.has_pending_outputs else doubt

    objects = objects_of(skipped.reverts).union(skipped.foreign)
    inputs = _find_inputs(root, skipped.changes)
    for address in sorted(objects):
        judgement = skipped.origins.of(address)
        # An output that collects the entries of several branches lags until they are merged.
        may_lag = is_root_output(node_of(address)) and not judgement.is_edited
        lags = may_lag and not inputs.isdisjoint(_find_inputs(root, [address]))
        if judgement.origin is not Authorship.INHERITED and not lags:
            return f"the change of {address} may be this branch's own"

    if given := _find_given_variables(root, variables) & _find_inputs(root, objects):
        return f"the value of {names(given)} from outside git may be meant to undo that work"
    return None


def _find_differing_variables(
    root: RootModule, variables: Variables, skipped: SkippedReverts, flags: Sequence[str]
) -> list[tuple[Revert, set[Node]]]:
    """Return the reverts whose objects read a given variable, for which the run had another value.

    The plan of the base gets the same value, so it cannot show that the user wants the change.
    """
    given = _find_given_variables(root, variables)
    found = []
    for revert in only_for(skipped.changes, skipped.reverts) if given else ():
        if read := given & _find_inputs(root, revert.run.addresses):
            differing = root.state.call(
                "differing_inputs",
                run_id=revert.run.run_id,
                digests=hash_digests(root, read, flags),
                slice=root.state.slice_name,
            )
            if differing:
                found.append((revert, {Node("", address) for address in differing}))
    return found


def _find_inputs(root: RootModule, objects: Iterable[str]) -> set[Node]:
    return find_sources(root.configuration, map(node_of, objects))


def _find_given_variables(root: RootModule, variables: Variables) -> set[Node]:
    """Return the variables whose values the base has taken from this command."""
    environment = root.binary.environment()  # with the values from prompts
    given = {name.removeprefix("TF_VAR_") for name in environment if name.startswith("TF_VAR_")}
    for path, assigned in variables.files.items():
        is_declared = path.is_relative_to(root.binary.data)  # kl has generated it from .kl.toml
        if not (is_declared or git.tracks(root.directory, path)):
            given.update(assigned)
    given |= variables.flagged - Variables(root.directory, root.declared_flags).flagged
    return {Node("", f"var.{name}") for name in given}


def _name_remaining(skipped: SkippedReverts, last: Round, reverts: Sequence[Revert]) -> str:
    objects = listed([f"{listed(each.run.addresses)} of {each.run.actor}" for each in reverts])
    if last.cut is None:
        return f"only a scoped plan can leave out the changes to {objects}"
    if any(address in skipped.changes for each in reverts for address in each.run.addresses):
        return f"the rest of the plan needs the changes to {objects}"
    return (
        f"cannot leave out the changes to {objects}: this branch or a merged commit may have edited"
        " them too, and that edit would be lost"
    )


def _find_need(root: RootModule, skipped: SkippedReverts, plan: Plan) -> tuple[str, str] | None:
    """Return the address of a remaining change, and of a left-out one that it may need."""
    for change in plan.managed:
        needed = [*_find_uncreated(root, skipped, plan, change), *_find_shifted(skipped, change)]
        needed += _find_moved_siblings(root, skipped, change)
        needed += _find_users(root, skipped, change) if change.destroys or change.updated else []
        if needed:
            return change.address, min(needed)
    return None


def _find_uncreated(
    root: RootModule, skipped: SkippedReverts, plan: Plan, change: PlannedChange
) -> Iterable[str]:
    """Yield the objects that are not created, although an unknown argument may be theirs."""
    configuration = root.configuration
    uncreated = [each for each in skipped.changes.values() if each.actions == ("create",)]
    if not (uncreated and find_unknown_arguments(root, change)):
        return
    dependencies = configuration.closure([change.node]) - {change.node}
    for missing in uncreated:
        unit = unit_of(configuration, missing.node)
        if unit == unit_of(configuration, change.node):
            may_be_read = unit_instance(missing.address) == unit_instance(change.address)
        else:  # Terraform itself refuses a missing key of a `for_each` that has others
            has_name = unit == missing.node and missing.address.endswith('"]')
            may_be_read = not (has_name and plan.state.has(missing.node))
        if may_be_read and missing.node in dependencies:
            yield missing.address


def _find_shifted(skipped: SkippedReverts, change: PlannedChange) -> Iterable[str]:
    """Yield the left-out instances of a `count` whose length both sides have changed."""
    if change.actions in _RESIZING and (counted := _INDEXED.match(change.address)):
        for address, other in skipped.changes.items():
            is_sibling = address.startswith(counted[1]) and not address.startswith(counted[0])
            if is_sibling and other.actions in _RESIZING:
                yield address


def _find_moved_siblings(
    root: RootModule, skipped: SkippedReverts, change: PlannedChange
) -> Iterable[str]:
    """Yield the siblings of a new instance that a colleague seems to have moved to a new block.

    Terraform cannot move a whole resource twice, so the merged code would replace the new instance.
    """
    configuration = root.configuration
    if change.actions != ("create",) or not configuration.repetition(change.node):
        return
    arrived = {
        split_instance(address)[1]
        for address, other in skipped.changes.items()
        if other.node.type == change.node.type and other.node not in configuration
    }
    for address, other in skipped.changes.items():
        has_left = other.node == change.node and other.actions == ("create",)
        if has_left and split_instance(address)[1] in arrived:
            yield address


def _find_users(root: RootModule, skipped: SkippedReverts, used: PlannedChange) -> Iterable[str]:
    """Yield the objects that are left as they are, although they may use a changed one.

    An update counts only for those that have one of its old values.
    """
    values = (used.before.get(name) for name in _IDENTIFIERS)
    identifiers = [encode_json(each)[1:-1] for each in values if each and isinstance(each, str)]
    # Stored dependencies have no keys, so only the values tell which instance an object uses.
    is_one_of_many = is_keyed(root.configuration, used.node) and identifiers
    for address, change in skipped.changes.items():
        if used.node in skipped.dependencies[address]:
            stored = encode_json(as_plain_json(change.before))
            is_user = not is_one_of_many or any(each in stored for each in identifiers)
            if is_user and (used.destroys or _has_old_value(change, used)):
                yield address


def _has_old_value(user: PlannedChange, update: PlannedChange) -> bool:
    """Return whether an object has a value that an update removes, even inside a longer one.

    The checkout may lack the object's block, so only values can tell what it reads. To wait for
    every dependent would stop each edit of a team while another branch adds a member.
    """
    # Some providers plan their identifiers as unknown in every update.
    kept = update.unknown_attributes.intersection(_IDENTIFIERS)
    before, after = as_plain_json(update.before), as_plain_json(update.after)
    changed = {name: before.get(name) for name in update.updated - kept if not name.endswith(_TAGS)}
    names = _list_texts([before.get(name) for name in _IDENTIFIERS if name not in changed])
    removed = set(_list_texts(changed)).difference(_list_texts(after))
    removed |= set(_list_replaced(changed, after)).difference(names)
    stored = "\n".join(_list_texts(as_plain_json(user.before)))
    return any(_mentions(stored, each) for each in removed.difference(_UBIQUITOUS))


def _list_replaced(before: object, after: object) -> Iterable[str]:
    """Yield the values that give way to a known one, even if another attribute still has them."""
    if isinstance(before, dict) and isinstance(after, dict):
        for name, value in before.items():
            yield from _list_replaced(value, after.get(name))
    elif type(after) in (str, int) and before != after:
        yield from _list_texts(before)


def _mentions(text: str, value: str) -> bool:
    """Return whether a text has a value as a word. The 2 of us-east-2 or 10.0.2.0 is none."""
    if value.isdigit() and len(value) <= 2:
        return bool(re.search(rf"(?<![\w./-]){value}(?![\w.])", text))
    return bool(re.search(rf"(?<!\w){re.escape(value)}(?!\w)", text))


def _list_texts(value: object) -> Iterable[str]:
    """Yield the strings and the numbers in a value, in lower case."""
    if isinstance(value, dict | list):
        for element in value.values() if isinstance(value, dict) else value:
            yield from _list_texts(element)
    elif type(value) in (str, int):
        yield str(value).lower()
