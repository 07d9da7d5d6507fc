"""Format the results of `-recursive`, and derive its exit status.

- After a run, conclusion.py calls `table_of` for the table, `notes` for the hints below it,
  and `as_markdown` for the file of -summary.
- `describe` serves -list, which predicts a run without starting Terraform.

Roots that destroy objects are listed first, and unchanged roots are usually only counted. The
`ReceiptComparison` is made before the run, and says for each root why it must be planned or can be
skipped.
"""

from collections import Counter, defaultdict
from collections.abc import Callable, Iterator, Mapping, Sequence
from itertools import chain, filterfalse
from typing import Any, Final

from pyengine.client.notices import Callout, RoutineNotice, as_warning, is_warning
from pyengine.client.planning.reporting import summary
from pyengine.client.planning.reporting.change_records import has_effects, totals
from pyengine.client.planning.rounds.one_round import CHANGES
from pyengine.client.reporter import RootTable
from pyengine.client.roots.discovering.order import Order
from pyengine.client.roots.discovering.repository import Repository
from pyengine.client.roots.outcome import Outcomes, RootOutcome, Status
from pyengine.client.roots.root import DiscoveredRoot
from pyengine.client.roots.skipping.survey import ReceiptComparison
from pyengine.errors import EXIT_FAILED
from pyengine.text.wording import count, listed

NamedOutcomes = Mapping[str, RootOutcome]  # in order

DESTROYS: Final = "this plan destroys everything in the selected root modules, readers first"
IGNORES: Final = "the policy {} is ignored"
_UNCHANGED: Final = (Status.UNCHANGED, Status.SKIPPED)


def table_of(command: str, outcomes: NamedOutcomes, *, explain: bool) -> RootTable:
    """Return the totals and the table. It only counts the unchanged roots, unless `explain`."""
    shown = listed_roots(outcomes)
    headline = _headline(command, outcomes) if shown else None
    if explain:
        shown += [
            (name, outcome) for name, outcome in outcomes.items() if outcome.status in _UNCHANGED
        ]
    rows = [(name, outcome.status.value, outcome.detail or None) for name, outcome in shown]
    return RootTable(headline, rows, count_roots(outcomes))


def count_roots(outcomes: NamedOutcomes) -> str:
    """Return a sentence such as "10 roots: 1 with changes, 9 unchanged (8 skipped)"."""
    counts = Counter(outcome.status for outcome in outcomes.values())
    skipped = counts.pop(Status.SKIPPED, 0)
    counts[Status.UNCHANGED] += skipped

    parts = []
    for status in Status:
        if counts[status]:
            label = "with changes" if status is Status.CHANGED else status.value
            parts.append(f"{counts[status]:,} {label}")
    note = f" ({skipped:,} skipped)" if skipped else ""
    return f"{count(len(outcomes), 'root')}: {', '.join(parts)}{note}"


def exit_code(
    command: str, outcomes: NamedOutcomes, *, has_review: bool = False, verifies: bool = False
) -> int:
    """Return the exit status of -detailed-exitcode."""
    statuses = {outcome.status for outcome in outcomes.values()}
    if any(status.is_failure for status in statuses) or Status.NOT_RUN in statuses:
        return EXIT_FAILED
    # A pipeline may apply a review file only after this status.
    if has_review and any(outcome.has_outdated_settings for outcome in outcomes.values()):
        return CHANGES
    if verifies:
        return CHANGES if any(map(_is_unapplied, outcomes.values())) else 0
    if Status.INCOMPLETE in statuses:
        return CHANGES if command == "plan" else EXIT_FAILED
    return CHANGES if Status.CHANGED in statuses else 0


def _is_unapplied(outcome: RootOutcome) -> bool:
    """Return whether a root has work that an apply would end.

    A root is incomplete only after an upstream root with changes, so those changes decide.
    """
    if outcome.has_only_unbound_updates:
        return False
    if outcome.changes:
        return has_effects(outcome.changes)
    return outcome.is_waiting or outcome.status is Status.CHANGED


def notes(
    repository: Repository,
    order: Order,
    comparison: ReceiptComparison,
    outcomes: Outcomes,
    command: Callable[[list[str]], str],
) -> list[str]:
    """Return the hints that follow the table. Advice for administrators is a RoutineNotice.

    `command` returns this run's command line with another selection.
    """
    hints = _notices_of_unchanged(order, outcomes)

    waiting = [root.name for root in outcomes if outcomes[root].is_waiting]
    if waiting:
        advice = "apply the upstream changes, and then review again"
        hints.append(as_warning(f"not reviewed: {listed(waiting)}; {advice}"))
    incomplete = [
        root.name
        for root, outcome in outcomes.items()
        if outcome.status is Status.INCOMPLETE and not outcome.is_waiting
    ]
    if incomplete:
        hints.append(f"not fully reviewed: {listed(incomplete)} may change in more ways than shown")

    if not repository.is_destroy:
        for root, readers in _blocked_readers(order, outcomes):
            selection = []
            for name in readers:
                selection += ["-only", name]
            hints.append(
                f"if {listed(readers)} must first stop using what {root.name} destroys, run:"
                f" {command(selection)}; then apply again"
            )
    return [*hints, *repository.warnings, *map(RoutineNotice, _advice(order, comparison, outcomes))]


def _notices_of_unchanged(order: Order, outcomes: Outcomes) -> list[str]:
    """Return the notices, except warnings, of roots without changes. Those have no own section."""
    roots_by_notice = defaultdict(list)
    for root in order.roots:
        if not outcomes[root].changes:
            for notice in filterfalse(is_warning, outcomes[root].notices):
                roots_by_notice[notice].append(root.name)
    return [f"{listed(names)}: {notice}" for notice, names in roots_by_notice.items()]


def _advice(order: Order, comparison: ReceiptComparison, outcomes: Outcomes) -> list[str]:
    """Return the notices on the repository's setup, which no pull request causes."""
    advice = []
    unknown = [
        root.name
        for root in order.roots
        if order.is_unknown(root) and root not in comparison.errors
    ]
    if unknown:
        advice.append(
            f"the order is unknown for {listed(unknown)}: kl cannot determine which states their"
            " terraform_remote_state blocks read"
        )

    skipped = (root for root, outcome in outcomes.items() if outcome.status is Status.SKIPPED)
    for setting, number in Counter(filter(None, map(comparison.setting_of, skipped))).items():
        advice.append(f"{count(number, 'root module')} skipped by relying on {setting}")
    return advice


def _blocked_readers(
    order: Order, outcomes: Outcomes
) -> Iterator[tuple[DiscoveredRoot, list[str]]]:
    """Yield each root whose apply failed with objects to destroy, and the roots that follow it.

    A cloud refuses to delete an object in use, and its users come later in the order.
    """
    for root, outcome in outcomes.items():
        if not outcome.failed_to_destroy:
            continue
        if readers := [other.name for other, before in order.follows.items() if root in before]:
            yield root, readers


def as_markdown(
    command: str,
    outcomes: NamedOutcomes,
    notices: Sequence[str],
    callouts: Sequence[Callout] = (),
    unchecked_total: str | None = None,
) -> str:
    """Return the summary of a run. The callouts come first, even before the warnings."""
    # A root with a warning or a message of a policy is listed even if it is unchanged.
    marked = {name for name, outcome in outcomes.items() if outcome.warnings}
    for callout in callouts:
        marked.update(name for name, _ in callout.entries)
    shown = listed_roots(outcomes)
    for name, outcome in outcomes.items():
        if name in marked and outcome.status in _UNCHANGED:
            shown.append((name, outcome))

    def is_urgent(name: str, outcome: RootOutcome) -> bool:
        return name in marked or _destroys(outcome) or outcome.status.is_failure

    shown.sort(key=lambda pair: not is_urgent(*pair))  # a truncated table keeps these
    return summary.as_markdown(
        "; ".join(filter(None, (_headline(command, outcomes), unchecked_total))),
        count_roots(outcomes),
        [_section(name, outcome) for name, outcome in shown],
        [(name, outcome.status.value, outcome.detail) for name, outcome in shown],
        [notice for notice in notices if not isinstance(notice, RoutineNotice)],
        callouts,
    )


def describe(
    repository: Repository, order: Order, comparison: ReceiptComparison
) -> list[dict[str, Any]]:
    """Return the rows of `-list`. A root can run after all roots of lower levels."""
    rows: dict[DiscoveredRoot, dict[str, Any]] = {}
    levels = _levels(order)
    for root in order.roots:
        follows = order.follows[root]
        may_change = [other.name for other in follows if rows[other]["action"] != "skip"]
        may_change += [other.name for other in order.cycles[root] if comparison.reasons[other]]
        action, reason = _predict(root, comparison, may_change)

        address = root.address
        rows[root] = {
            "name": root.name,
            "directory": root.directory.relative_to(repository.top).as_posix(),
            "state": address and address.state,
            "slice": (address and address.slice) or None,
            "after": [other.name for other in follows if other in order.edges[root]],
            "level": levels[root],
            "order_known": not root.has_unknown_reads,
            "cycle": [other.name for other in order.cycles[root] if other is not root],
            "action": action,
            "reason": reason,
        }
    return list(rows.values())


def _levels(order: Order) -> dict[DiscoveredRoot, int]:
    """Give each root the lowest level that is above those of all roots that it waits for."""
    levels: dict[DiscoveredRoot, int] = {}
    ordinary_levels = 0  # the number of levels with roots that need not run last
    for root in order.roots:
        level = max((levels[other] + 1 for other in order.follows[root]), default=0)
        runs_last = root in order.runs_last  # such as a root that may read any state
        if runs_last:
            level = max(level, ordinary_levels)
        else:
            ordinary_levels = max(ordinary_levels, level + 1)
        levels[root] = level
    return levels


def _predict(
    root: DiscoveredRoot, comparison: ReceiptComparison, may_change: list[str]
) -> tuple[str, str]:
    """Return a root's action and its reason. `may_change` names its unskipped upstream roots."""
    reason = comparison.reasons[root]
    setting = comparison.setting_of(root)
    unchanged = f"unchanged, by {setting}" if setting else "unchanged"
    if root in comparison.errors:
        return "error", comparison.errors[root] or reason or unchanged
    if reason:
        return "plan", reason
    if may_change:
        return "maybe", f"it depends on {listed(may_change)}, which may change"
    return "skip", unchanged


def _headline(command: str, outcomes: NamedOutcomes) -> str:
    """Return Terraform's totals for all roots."""
    changes = chain.from_iterable(outcome.changes for outcome in outcomes.values())
    text = f"{command.capitalize()}: {totals(changes, is_applied=command == 'apply')}"
    unfinished = sum(outcome.status.is_unfinished for outcome in outcomes.values())
    failed = sum(outcome.may_have_changed for outcome in outcomes.values())
    if command == "plan" and unfinished:
        text += f"; more may change in {count(unfinished, 'root')}"
    elif failed:
        text += f"; more may have changed in {count(failed, 'failed root')}"
    return text


def _section(name: str, outcome: RootOutcome) -> summary.Section:
    return summary.section_of(
        name, outcome.notices, outcome.changes, outcome.values, outcome.masked_addresses
    )


def listed_roots(outcomes: NamedOutcomes) -> list[tuple[str, RootOutcome]]:
    """Return the roots that are not unchanged, those that destroy objects first."""
    rank = {status: number for number, status in enumerate(Status)}
    found = [
        (name, outcome) for name, outcome in outcomes.items() if outcome.status not in _UNCHANGED
    ]
    return sorted(found, key=lambda pair: (not _destroys(pair[1]), rank[pair[1].status]))


def _destroys(outcome: RootOutcome) -> bool:
    return any(change.destroys for change in outcome.changes)
