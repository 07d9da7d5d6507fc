"""The end of a run of many root modules: the table, the notices and the Markdown summary."""

from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

from cli.output import print_notice, shorten
from cli.planning.request import NOT_REFRESHED, Request
from cli.roots.finding.order import Order
from cli.roots.finding.repository import Repository
from cli.roots.outcome import Outcomes, Status
from cli.roots.reviewing import report
from cli.roots.reviewing.later_changes import name_unchecked
from cli.roots.running.work import RunOptions
from cli.roots.skipping.survey import Survey


@dataclass(frozen=True)
class Conclusion:
    """Reports the outcomes of a run to its user."""

    repository: Repository
    request: Request
    options: RunOptions
    order: Order
    survey: Survey
    # Returns the command line of this run, with another selection of roots.
    command_with: Callable[[list[str]], str]

    def report(self, outcomes: Outcomes, missing: list[str], warnings: list[str]) -> None:
        """Print the table and the notices, and write the summary if one was requested.

        `missing` describes the reviewed roots that this checkout lacks.
        """
        command, notes = self.request.command, self._notes(outcomes)
        named = {root.name: outcome for root, outcome in outcomes.items()}
        report.print_outcomes(command, named, explain=self.request.explain)
        for note in missing + warnings + notes:
            print_notice(note)
        if self.options.summary:
            text = report.as_markdown(command, named, missing + notes)
            Path(self.options.summary).write_text(text, encoding="utf-8")

    def _notes(self, outcomes: Outcomes) -> list[str]:
        notes = report.notes(self.repository, self.order, self.survey, outcomes, self.command_with)
        if self.request.omits_refresh:
            notes.append(NOT_REFRESHED)
        if review := self.options.review:
            reviewed = (root for root in review.roots if root.changes)
            idle = {root.name for root, each in outcomes.items() if each.status is Status.UNCHANGED}
            if names := [root.name for root in reviewed if root.name in idle]:
                notes.append(f"the reviewed changes of {shorten(names)} were not needed")
            applied = [
                root.name for root, each in outcomes.items() if each.status is Status.APPLIED
            ]
            notes += name_unchecked(review, applied)
        return notes
