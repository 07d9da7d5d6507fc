"""The notices of -skip-reverts: what it has left out, and what it could not confirm."""

from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence
from itertools import chain

from pyengine.client.configuration.syntax.addresses import Node
from pyengine.client.notices import as_warning
from pyengine.client.planning.concurrency.retags import has_only_unbound_retags
from pyengine.client.planning.preparing.root_module import RootModule
from pyengine.client.planning.request import Request
from pyengine.client.planning.reverts.base.origins import Authorship
from pyengine.client.planning.reverts.messages import name_remedy
from pyengine.client.planning.reverts.search import Revert, only_for
from pyengine.client.planning.reverts.ways_out import (
    name_destructions,
    name_ways_out,
    name_work,
    repeat_variables,
)
from pyengine.client.planning.scoping.hints import names
from pyengine.client.planning.skip_reverts.selection import SkippedReverts
from pyengine.client.terraform.errors import read_errors
from pyengine.client.terraform.plan import Plan, PlannedChange
from pyengine.text.wording import count, listed


def notices(root: RootModule, skipped: SkippedReverts, plan: Plan) -> list[str]:
    """Return the notices that follow the final plan."""
    lines = [*_name_left_out(skipped), *_name_unconfirmed(skipped), *_name_unrecorded(skipped)]
    if has_only_unbound_retags(root, plan):
        lines.append(
            "this plan updates only the default tags in unbound_attributes, so it needs no apply"
        )
    if root.work_tree and root.work_tree.merge_base is None:
        lines.append(
            as_warning(
                "other branches will stop at these changes instead of leaving them out, because"
                " this clone is shallow or lacks the default branch; fetch it before you apply"
            )
        )
    return lines


def after_failure(
    root: RootModule, request: Request, skipped: SkippedReverts, output: bytes
) -> list[str]:
    """Name what was left out of a plan that has failed, perhaps for that reason."""
    if not skipped.actors or any(error.is_lock_failure for error in read_errors(output)):
        return []
    objects = listed([f"{address} of {actor}" for address, actor in sorted(skipped.actors.items())])
    advice = advise(root, skipped, skipped.reverts)
    return [
        *ways_out(root, request, skipped, skipped.reverts),
        f"the plan fails without the changes to {objects}; {advice}",
    ]


def advise(root: RootModule, skipped: SkippedReverts, causes: Sequence[Revert]) -> str:
    """Say what ends a stop. Without `causes`, no run is behind it."""
    if skipped.foreign and not causes:
        return (
            "if a colleague has added these objects, plan again once you have their blocks;"
            " otherwise destroy them with the commands above"
        )
    return name_remedy(root, causes)


def find_unconfirmed(skipped: SkippedReverts) -> list[Revert]:
    """Return the reverts that are left out, although the user may have meant them."""
    origins = skipped.origins
    if skipped.reverts and not origins.is_on_branch:
        return skipped.reverts  # that work may have been edited before its merge
    objects = {each for each in skipped.changes if origins.of(each).origin is Authorship.UNKNOWN}
    drafts = [revert for revert in skipped.reverts if revert.run.is_own_draft]
    return only_for(objects, skipped.reverts) + drafts


def ways_out(
    root: RootModule,
    request: Request,
    skipped: SkippedReverts,
    causes: Sequence[Revert],
    remaining: Sequence[PlannedChange] = (),
) -> list[str]:
    """Return the commands for some reverts, with all else that is left out of the same branches.

    The commands for the foreign objects follow.
    """
    branches = {name_work(revert.run) for revert in causes}
    related = [revert for revert in chain(*skipped.rounds) if name_work(revert.run) in branches]
    changes = [*skipped.changes.values(), *remaining]
    flags = repeat_variables(root, request.flags)
    return [
        *name_ways_out(root, flags, [*causes, *related], changes),
        *name_destructions(root, flags, _group_foreign(skipped)),
    ]


def _group_foreign(skipped: SkippedReverts) -> list[list[PlannedChange]]:
    """Return each foreign object alone, except those that depend on one another."""
    blocks = {change.node for change in skipped.foreign.values()}
    linked: dict[Node, frozenset[Node]] = {}
    for address, change in skipped.foreign.items():
        if needed := skipped.dependencies[address] & blocks:
            joined = frozenset(
                chain(*(linked.get(each, [each]) for each in (change.node, *needed)))
            )
            linked.update(dict.fromkeys(joined, joined))

    groups = defaultdict(list)
    for address, change in sorted(skipped.foreign.items()):
        groups[linked.get(change.node) or address].append(change)
    return list(groups.values())


def _name_left_out(skipped: SkippedReverts) -> Iterator[str]:
    by_author = defaultdict(set)
    for revert in only_for(skipped.changes, skipped.reverts):
        run = revert.run
        author = f"{run.actor} in {name_work(run)}" if run.pull_request else run.actor
        by_author[author].update(run.addresses)
    for author, objects in sorted(by_author.items()):
        yield f"left out: {listed(sorted(objects))}, which would revert the work of {author}"
    if spared := skipped.foreign.keys() & skipped.changes.keys():
        yield (
            f"left out: the destruction of {listed(sorted(spared))}, which a colleague may have"
            " imported, or applied with plain Terraform"
        )
    if skipped.retags:
        updates = count(len(skipped.retags), "update")
        yield f"left out: {updates} of only the default tags in unbound_attributes"
    if inherited := skipped.inherited_outputs:
        yield f"left out: {names(inherited)}, which would lose changes that this checkout lacks"
    if deferred := skipped.outputs - inherited:
        yield (
            f"left for after the apply: {names(deferred)}; kl then computes these outputs from the"
            " state, and keeps the stored value if the new one would lose a colleague's change"
        )


def _name_unconfirmed(skipped: SkippedReverts) -> Iterator[str]:
    for obstacle, objects in _by_obstacle(skipped, skipped.changes).items():
        yield as_warning(
            f"what is left out could not be confirmed, so check that this branch has not edited"
            f" {listed(objects)}; the base cannot be planned, because {obstacle}"
        )


def _name_unrecorded(skipped: SkippedReverts) -> Iterator[str]:
    """Name the destroyed objects that plain Terraform may have created from another branch."""
    origins = skipped.origins
    destroyed = [each for each in skipped.unrecorded.addresses if each not in skipped.foreign]
    inherited = [each for each in destroyed if origins.of(each).origin is Authorship.INHERITED]
    if inherited:
        yield as_warning(
            f"this plan destroys {listed(inherited)}, which the branch's base lacks, too. The last"
            " write has no commit, so it may be a colleague's apply with plain Terraform"
        )
    for obstacle, objects in _by_obstacle(skipped, destroyed).items():
        yield (
            f"kl has not checked that this branch has removed {listed(objects)}; the base cannot"
            f" be planned, because {obstacle}"
        )


def _by_obstacle(skipped: SkippedReverts, objects: Iterable[str]) -> dict[str | None, list[str]]:
    """Return the objects of unknown origin, by the reason why their base has no plan."""
    groups = defaultdict(list)
    for address in sorted(objects):
        judgement = skipped.origins.of(address)
        if judgement.origin is Authorship.UNKNOWN:
            groups[judgement.obstacle].append(address)
    return groups
