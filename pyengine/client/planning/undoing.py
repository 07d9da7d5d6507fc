"""Find what a finished plan would undo of other runs, with the notices that name a way on."""

from collections.abc import Callable, Sequence

from pyengine.client.configuration.values.variables import Variables
from pyengine.client.planning.concurrency.changes import loses_sensitive
from pyengine.client.planning.concurrency.retags import advise_unbinding, find_changed_tags
from pyengine.client.planning.guards.verdict import Objection
from pyengine.client.planning.planner import Planner
from pyengine.client.planning.preparing.root_module import RootModule
from pyengine.client.planning.request import ALLOW_REVERTS, Request
from pyengine.client.planning.reverts.base.origins import Origins
from pyengine.client.planning.reverts.messages import (
    warn_of_reverts,
)
from pyengine.client.planning.reverts.search import (
    Revert,
    find_reverts,
    objects_of,
    with_superseded,
)
from pyengine.client.planning.reverts.shared_values import SourceHashes
from pyengine.client.planning.reverts.source import (
    describe_work,
)
from pyengine.client.planning.reverts.ways_out import (
    name_ways_out,
    needs_way_out,
    repeat_variables,
)
from pyengine.client.planning.rounds.one_round import Round
from pyengine.client.planning.skip_reverts import report as skip_report
from pyengine.client.planning.skip_reverts.comparison import find_difference, find_open_runs
from pyengine.client.planning.skip_reverts.objections import find_remaining, find_stop
from pyengine.client.planning.skip_reverts.selection import SkippedReverts


def judge_reverts(
    root: RootModule, variables: Variables, request: Request, origins: Origins, last: Round
) -> tuple[list[Revert], list[str]]:
    """Return the reverts of a plan with their notices. Only a stop is worth a plan of the base."""
    changes = last.plan.changes
    reverts = find_reverts(root, variables, last.plan, with_doubts=request.names_doubts)
    is_allowed = ALLOW_REVERTS in root.invocation.overrides
    if is_allowed or request.is_destroy or not request.stops_at_reverts:
        return reverts, warn_of_reverts(reverts)

    stopping = [revert for revert in reverts if revert.stops_apply]
    if stopping and request.is_plain:  # the base is planned on a cut, although this plan has none
        origins = Origins(root, variables, request.flags, Planner(root).fallback)
    origins.judge(stopping, changes)
    reverts = origins.without_own(reverts)
    if reverts and describe_work(root).is_default_job:
        harmless = [each for each in changes if not loses_sensitive(root, last.plan, each)]
        reverts = with_superseded(origins.find_superseded(harmless), reverts)
    named = [revert for revert in reverts if needs_way_out(root, revert)]
    ways_out = name_ways_out(root, repeat_variables(root, request.flags), named, changes)
    return reverts, warn_of_reverts(reverts) + ways_out


def conclude_skipping(
    root: RootModule,
    variables: Variables,
    request: Request,
    skipped: SkippedReverts,
    last: Round,
    hashes: Callable[[], SourceHashes],
) -> tuple[list[Revert], Objection | None, list[str]]:
    """Return the reverts that remain despite -skip-reverts, its objection, and its notices."""
    reverts = find_remaining(root, variables, skipped, last.plan)
    stop = find_stop(root, variables, request.flags, skipped, last, reverts)
    if stop is None and last.plan.managed:
        left_out = [*skipped.reverts, *skipped.earlier]
        if not request.changed:
            left_out += find_open_runs(root, variables)
        stop = find_difference(root, left_out, last.plan, hashes()) if left_out else None
    notices = skip_report.notices(root, skipped, last.plan) + warn_of_reverts(reverts)
    notices += advise_unbinding(root, stop.tags if stop else ())
    causes = stop.causes if stop else skip_report.find_unconfirmed(skipped)
    notices += skip_report.ways_out(root, request, skipped, causes, last.plan.changes)
    return reverts, stop.objection if stop else None, notices


def name_default_tags(root: RootModule, last: Round, stopping: Sequence[Revert]) -> list[str]:
    """Name the default tags that make changes look like reverts, as a deployer's name does."""
    objects = objects_of(stopping)
    changes = [change for change in last.plan.managed if change.address in objects]
    return advise_unbinding(root, (tag for change in changes for tag in find_changed_tags(change)))
