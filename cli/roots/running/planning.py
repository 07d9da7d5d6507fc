"""Decide whether `-recursive` skips, plans, previews or applies each root module."""

from collections.abc import Iterator
from dataclasses import replace

from cli.output import shorten
from cli.planning.request import Request
from cli.roots.finding.repository import Repository
from cli.roots.outcome import RootOutcome, Status
from cli.roots.root import DiscoveredRoot
from cli.roots.running.jobs import Work
from cli.roots.running.work import Job, PreviewSource
from cli.roots.skipping.survey import Survey
from pyengine.state_url import StateUrl


class Planning:
    """Decides in the main process. `outcomes` has the roots that have ended, in that order."""

    def __init__(
        self, repository: Repository, request: Request, *, verify: bool, auto_approve: bool
    ) -> None:
        self.repository, self._request = repository, request
        self._verify, self._auto_approve = verify, auto_approve
        self.survey = Survey(repository, changed=not request.full)
        self.outcomes: dict[DiscoveredRoot, RootOutcome] = {}
        self._ended_before: dict[DiscoveredRoot, int] = {}

    def decide(self, root: DiscoveredRoot) -> RootOutcome | Work:
        """Return the outcome of a root that Terraform need not or cannot plan, or else its job."""
        is_apply = self._request.command == "apply"
        before = self.repository.follows[root] if is_apply else self._upstream(root)
        if unfinished := [each for each in before if self.outcomes[each].status.is_unfinished]:
            status = Status.NOT_RUN if is_apply else Status.WAITING
            return RootOutcome(status, self._name_unfinished(unfinished))
        self._ended_before[root] = len(self.outcomes)
        applied = [each.name for each in before if self.outcomes[each].status is Status.APPLIED]
        if applied:
            self.survey.judge_again(root)
        reason, sources = self.survey.reasons[root], {} if is_apply else self._sources(root)
        if certain := [w.name for s in sources.values() if s.is_certain for w in s.writers]:
            reason = f"it reads planned outputs of {shorten(sorted(set(certain)))}"
        elif applied and root in self.survey.relying:
            reason = f"its data sources may be affected by the apply of {shorten(applied)}"
        elif reason is None and not self._verify:
            return RootOutcome(Status.SKIPPED)
        request = replace(self._request, flags=[*root.flags, *self._request.flags])
        job = Job(root, self.repository, self.survey, request, reason, self.outcomes)
        if is_apply:
            return lambda confirm: job.apply(None if self._auto_approve else confirm)
        return lambda _: job.plan(sources, verify=self._verify)

    def check_reads(self) -> None:
        """Mark a root as waiting if Terraform read a changing state that kl did not expect."""
        is_apply = self._request.command == "apply"
        position = {root: number for number, root in enumerate(self.outcomes)}
        has_changed = True
        while has_changed:  # a root that now waits may have readers
            has_changed = False
            for root, outcome in self.outcomes.items():
                if outcome.status.is_unfinished:
                    continue
                missed = self._missed(root, position) if is_apply else self._unaccounted(root)
                if names := sorted({other.name for other in missed}):
                    advice = "; apply again" if is_apply else ""
                    outcome.status, has_changed = Status.WAITING, True
                    outcome.detail = (
                        f"it was planned on the stored outputs of {shorten(names)}, which"
                        f" {'changed later' if is_apply else 'may change'}{advice}"
                    )

    def _missed(
        self, root: DiscoveredRoot, position: dict[DiscoveredRoot, int]
    ) -> Iterator[DiscoveredRoot]:
        for _, url in self.outcomes[root].urls:
            for other in self.repository.writers(StateUrl.parse(url)):
                has_new = bool(self.outcomes[other].outputs) and other is not root
                if has_new and position[other] >= self._ended_before[root]:
                    yield other

    def _unaccounted(self, root: DiscoveredRoot) -> Iterator[DiscoveredRoot]:
        yield from (o for o in self._upstream(root) if self.outcomes[o].status.is_unfinished)
        for url in root.unexpected(self.outcomes[root].urls):
            for other in self.repository.writers(StateUrl.parse(url)):
                found = self.outcomes[other]
                if other is not root and (found.outputs or found.status.is_unfinished):
                    yield other

    def _upstream(self, root: DiscoveredRoot) -> list[DiscoveredRoot]:
        found = (w for read in root.reads for w in self.repository.writers(read.address))
        return [other for other in dict.fromkeys(found) if other is not root]

    def _sources(self, root: DiscoveredRoot) -> dict[str, PreviewSource]:
        """Return by URL the states whose planned outputs a root reads, or may read."""
        repository, found = self.repository, {}
        for other, outcome in self.outcomes.items() if root.has_unknown_reads else ():
            if outcome.status is Status.CHANGED and outcome.outputs:
                found[other.url] = self._source(root, other.url, is_certain=False)
        for read in root.reads:
            for other in repository.writers(read.address):
                if other is not root and self.outcomes[other].status is Status.CHANGED:
                    changed = self.outcomes[other].outputs.keys()
                    used = changed if read.outputs is None else changed & read.outputs
                    if used or not repository.heads[other].version_no:
                        found[read.url] = self._source(root, read.url, is_certain=True)
        return found

    def _source(self, root: DiscoveredRoot, url: str, *, is_certain: bool) -> PreviewSource:
        address = StateUrl.parse(url)
        assert address is not None
        writers = [
            w for w in self.repository.writers(address) if w is not root and w in self.outcomes
        ]
        return PreviewSource(address, writers, is_certain)

    def _name_unfinished(self, roots: list[DiscoveredRoot]) -> str:
        phrases = {
            Status.FAILED: "failed",
            Status.WAITING: "is waiting",
            Status.NOT_RUN: "was not run",
        }
        return shorten([f"{root.name} {phrases[self.outcomes[root].status]}" for root in roots])
