"""The end of a run of many root modules: the table, the notices and the Markdown summary.

roots/run.py calls `Conclusion.report` once every root has an outcome. This file collects the
notices and decides their order, and report.py formats the table and the summary. The warnings of
single roots are repeated below the table, where a long log cannot hide them.
"""

from collections import defaultdict
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

from pyengine.client.notices import as_warning, is_warning
from pyengine.client.planning.reporting.change_records import has_effects
from pyengine.client.planning.request import NOT_REFRESHED, Request
from pyengine.client.policies.report import Report
from pyengine.client.roots.discovering.order import Order
from pyengine.client.roots.discovering.repository import Repository
from pyengine.client.roots.outcome import Outcomes, Status
from pyengine.client.roots.reviewing import report
from pyengine.client.roots.reviewing.destruction import warn_of_lookups
from pyengine.client.roots.reviewing.later_changes import was_applied
from pyengine.client.roots.reviewing.lookups import suggest_order
from pyengine.client.roots.reviewing.review_file import Review
from pyengine.client.roots.running.work import RunOptions
from pyengine.client.roots.skipping.survey import ReceiptComparison
from pyengine.text.wording import listed


@dataclass(frozen=True)
class Conclusion:
    """Reports the outcomes of a run to its user."""

    repository: Repository
    request: Request
    options: RunOptions
    order: Order
    # For each root, why it had to be planned, or why it could be skipped.
    comparison: ReceiptComparison
    # Returns the command line of this run, with another selection of roots.
    command_with: Callable[[list[str]], str]

    def report(
        self, outcomes: Outcomes, missing: list[str], unreported: list[str], policies: Report
    ) -> None:
        """Report the table and the notices, and write the summary if one was requested.

        `missing` describes the reviewed roots that this checkout lacks. `unreported` has the
        notices that were found after their roots had ended, so that the log lacks them.
        """
        command, reporter = self.request.command, self.repository.reporter
        notes = [*map(as_warning, missing), *self._notes(outcomes)]
        named = {root.name: outcome for root, outcome in outcomes.items()}

        for line in policies.lines():
            reporter.notice(line)
        if command == "plan" and policies.refusal:  # an apply has it in the table
            notes.append(policies.refusal)
        reporter.roots_ended(report.table_of(command, named, explain=self.request.explain))

        warnings = []
        for name, outcome in named.items():
            unlogged = [line for line in outcome.warnings if line not in outcome.logged_warnings]
            warnings += [f"{name}: {line}" for line in unlogged]
        warnings += filter(is_warning, notes)
        for note in dict.fromkeys([*warnings, *unreported, *notes]):
            reporter.notice(note)

        if self.options.summary:
            callouts = policies.callouts(_roots_by_state(outcomes))
            # An apply has checked its unknown values again, once they were stored.
            unchecked = policies.unchecked_total if command == "plan" else None
            notes += policies.notices()
            text = report.as_markdown(command, named, notes, callouts, unchecked)
            Path(self.options.summary).write_text(text, encoding="utf-8")

    def _notes(self, outcomes: Outcomes) -> list[str]:
        """Return the notices about the run as a whole."""
        notes = report.notes(
            self.repository, self.order, self.comparison, outcomes, self.command_with
        )
        notes += suggest_order(self.order, outcomes)
        if self.request.is_destroy:
            notes += warn_of_lookups(self.order, outcomes, refreshes=self.request.refreshes)
        if self.request.is_destroy and self.request.command == "plan":
            notes.insert(0, report.DESTROYS)
        notes += map(report.IGNORES.format, self.request.ignored_policies)
        # -verify checks the cached results against the stored state, which takes no refresh.
        if self.request.omits_refresh and not self.options.verify:
            notes.append(NOT_REFRESHED)

        if review := self.options.review:
            notes += self._explain_unchanged(review, outcomes)
        return notes

    def _explain_unchanged(self, review: Review, outcomes: Outcomes) -> list[str]:
        """Say why roots with reviewed changes had nothing to do."""
        by_reason = defaultdict(list)
        for root, outcome in outcomes.items():
            reviewed = review.by_name.get(root.name)
            if reviewed and has_effects(reviewed.changes) and outcome.status is Status.UNCHANGED:
                state = self.repository.servers.state_of(root)
                reason = "already applied" if was_applied(state, reviewed) else "not needed"
                by_reason[reason].append(root.name)
        return [
            f"the reviewed changes of {listed(names)} were {reason}"
            for reason, names in by_reason.items()
        ]


def _roots_by_state(outcomes: Outcomes) -> dict[str, str]:
    """Return the name of each state's root. A state with slices has several, and is left out."""
    return {
        root.address.state: root.name
        for root in outcomes
        if root.address and not root.address.slice
    }
