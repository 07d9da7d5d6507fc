"""The task of one root module's process, and the steps that its plan and its apply share.

decisions.py builds a `RootTask` in the main process. The forked child calls `RootTask.run`, which
initializes the root, and hands it to plan_root.py or apply_root.py. The child has only a copy of
the run's data, so the main process learns nothing but the returned `RootOutcome`.
"""

from collections.abc import Callable, Mapping
from contextlib import closing
from dataclasses import dataclass, field
from pathlib import Path

from pyengine.client.configuration.syntax.addresses import show
from pyengine.client.planning.preparing.root_module import RootModule
from pyengine.client.planning.preparing.state_client import bookkeeping
from pyengine.client.planning.records.planned_reads import planned_urls
from pyengine.client.planning.request import Request
from pyengine.client.planning.rounds.one_round import Round
from pyengine.client.reporter import Reporter
from pyengine.client.roots.discovering.order import Order
from pyengine.client.roots.discovering.repository import Repository
from pyengine.client.roots.outcome import Outcomes, RootOutcome, Status
from pyengine.client.roots.reviewing.lookup_matching import has_lookups
from pyengine.client.roots.reviewing.lookups import find_changing, mark_lookups
from pyengine.client.roots.reviewing.review_file import Review
from pyengine.client.roots.root import DiscoveredRoot
from pyengine.client.roots.running.opening import open_root
from pyengine.client.roots.running.unexpected_reads import ReadCheck, TooEarlyError
from pyengine.client.roots.skipping.inputs import Inputs
from pyengine.client.roots.skipping.survey import ReceiptComparison
from pyengine.errors import KilolockError
from pyengine.settings.state_url import StateUrl
from pyengine.text.wording import listed


@dataclass(frozen=True)
class PreviewSource:
    """A state whose outputs an earlier plan changes. A *preview* plans a reader on the new ones."""

    address: StateUrl
    # The roots that own the state, or its slices.
    writers: list[DiscoveredRoot]
    # False if the reader only may read this state, because kl cannot see or evaluate the address.
    is_certain: bool


@dataclass(frozen=True, kw_only=True)
class RunOptions:
    """The options of a whole run."""

    # Also plan the roots that -changed would skip, and compare scoped plans with unscoped ones.
    verify: bool
    # The review file that bounds an apply.
    review: Review | None
    # Where a plan writes its review file.
    out: Path | None
    # Whether that file also binds the secret inputs.
    binds_secrets: bool = True
    # The absolute path of the directory for -plan-json.
    plan_json: Path | None
    # Where -summary writes the report in Markdown.
    summary: str | None
    # How many roots may run at a time.
    most_jobs: int
    fail_fast: bool
    # The ID of the review that is written or applied, and each root's key for it.
    review_id: str = ""
    review_keys: Mapping[DiscoveredRoot, bytes] = field(default_factory=dict, repr=False)
    # Whether git shows that the checked-out commit has other files than the reviewed one.
    has_other_commit: bool = False


@dataclass(frozen=True)
class RootTask:
    """One root with all that is known when its process starts."""

    root: DiscoveredRoot
    request: Request
    # Why the root is planned. None if it would be skipped without -verify.
    reason_to_plan: str | None
    # By URL, the states whose planned outputs it reads, or may read.
    sources: Mapping[str, PreviewSource]
    repository: Repository
    order: Order
    # The comparison of all roots with their receipts.
    comparison: ReceiptComparison
    # The outcomes of the roots that have ended.
    outcomes: Outcomes
    # The first outcome of each root, including the roots that will run again.
    first_outcomes: Outcomes
    options: RunOptions
    # For a new review file, its local inputs as they were before `init`.
    hashed_inputs: Inputs | None = None

    @property
    def writers(self) -> list[DiscoveredRoot]:
        """Return the roots that write the states in `sources`."""
        return [writer for source in self.sources.values() for writer in source.writers]

    @property
    def reporter(self) -> Reporter:
        """Return the command's reporter."""
        return self.repository.reporter

    def run(self, work: Callable[[RootModule], RootOutcome]) -> RootOutcome:
        """Initialize the root, and do the work in it."""
        if self.request.explain:
            reason = self.reason_to_plan or "-verify plans every root module"
            self.reporter.notice(f"planned, because {reason}")

        try:
            module = open_root(self.root, self.repository, explain=self.request.explain)
            with closing(module.runs):
                if not self.request.is_destroy:
                    self._read_check().check_downloads(module)
                outcome = work(module)
        except TooEarlyError as exc:
            blocks = listed(sorted({show(node) for node, _ in exc.reads}))
            self.reporter.notice(
                f"{blocks} may read another root of this run, so it runs again later"
            )
            return RootOutcome(Status.NOT_RUN, early_reads=exc.reads)
        except KilolockError:
            self.drop_receipts()
            raise

        outcome.has_lookups = has_lookups(module.configuration)
        if not (self.request.will_apply or self.request.is_destroy):
            # The data sources were read before any upstream root is applied, and may find other
            # objects afterwards. If such a *lookup* is affected, the plan is marked as incomplete.
            upstream = find_changing(self.root, self.order, self.outcomes)
            if outcome.plan == "preview":  # its plan no longer shows which of these it reads
                upstream += self.writers
            mark_lookups(outcome, module.configuration, upstream, self.outcomes)
        return outcome

    def check_reads(self, module: RootModule, last: Round) -> None:
        """Raise TooEarlyError if a plan has unexpectedly read a root that must come first."""
        urls = planned_urls(module.configuration, last.plan)
        # With -destroy the readers come first, and the server's records have named them.
        if not self.request.is_destroy:
            self._read_check().check_urls(urls)

    def _read_check(self) -> ReadCheck:
        return ReadCheck(self.root, self.repository, self.order, self.outcomes, self.sources)

    def drop_receipts(self) -> None:
        """Drop the root's receipts if one still matches, or the next run would skip the root.

        -verify always drops them, because its result also holds for other checkouts, whose receipts
        need not match this one.
        """
        has_matching_receipt = self.comparison.reasons[self.root] is None
        if self.root.address and (self.options.verify or has_matching_receipt):
            state = self.repository.servers.state_of(self.root)
            # Without addresses, the receipts of single blocks stay. Those of all root modules of
            # this state are dropped.
            with bookkeeping(self.reporter, "drop the cached result of this root module"):
                state.call("drop_receipts", addresses=[])
