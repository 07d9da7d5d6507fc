"""The result of one root module in a run of `-recursive`.

The root's process sends a `RootOutcome` to the main process, which creates one itself for a root
that needs no process. The decisions for later roots, the report and the review file all use it.
"""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from enum import Enum
from typing import Any

from msgspec import UNSET, Struct, UnsetType

from pyengine.client.configuration.syntax.addresses import Node
from pyengine.client.notices import is_warning
from pyengine.client.planning.reporting.change_records import ChangeRecord
from pyengine.client.planning.values.diff import ChangeValues
from pyengine.client.policies.plans import StatePlan
from pyengine.client.policies.report import Report
from pyengine.client.roots.reviewing.effects import Effects
from pyengine.client.roots.reviewing.lookup_matching import Lookup
from pyengine.client.roots.root import DiscoveredRoot
from pyengine.text.wording import listed


class Status(Enum):
    """The result of a root, in the order of the final table."""

    # Its plan has changes, which were not applied.
    CHANGED = "changes"
    APPLIED = "applied"
    FAILED = "failed"
    # kl refused its plan, for example because of a change that was not reviewed.
    STOPPED = "stopped"
    # It may change more than its plan shows, usually because an upstream root must be applied
    # first.
    INCOMPLETE = "incomplete"
    # An upstream root is unfinished, the run was cut short, or the user declined the plan.
    NOT_RUN = "not run"
    # Terraform planned it, and found no changes. With -destroy, an empty state is enough.
    UNCHANGED = "unchanged"
    # kl knew without Terraform that there is nothing to do.
    SKIPPED = "skipped"

    @property
    def is_failure(self) -> bool:
        """Return whether the root itself is the cause of exit status 1."""
        return self in (Status.FAILED, Status.STOPPED)

    @property
    def is_unfinished(self) -> bool:
        """Return whether readers cannot know what the root's outputs will be."""
        return self.is_failure or self in (Status.INCOMPLETE, Status.NOT_RUN)


@dataclass(frozen=True)
class Output:
    """The planned value of an output."""

    # The type in JSON and the value, as the plan file has them. This is None if the output is
    # removed or null, and a msgpack extension if it is entirely unknown.
    typed: Any = field(repr=False)
    is_sensitive: bool


class BoundInput(Struct, frozen=True, omit_defaults=True):
    """An input as a review file has it (reviewing/bound_inputs.py)."""

    digest: str
    # The apply may have another value.
    is_free: bool = False
    # For a secret, the number of its values that are not empty. The apply must not have fewer.
    filled: int = 0


@dataclass
class RootOutcome:
    """The result of one root. Its changes, notices and details have no unmasked values."""

    status: Status
    # The explanation beside the status in the final table.
    detail: str = ""
    # The kind of its plan, or None if it has none: "full" for all blocks, "partial" for only some,
    # or "preview" for a plan against the planned outputs of upstream roots, which is never applied.
    plan: str | None = None
    changes: list[ChangeRecord] = field(default_factory=list)
    # An apply must store a setting such as `create_before_destroy`, or a new key of the state's
    # encryption, even without changes.
    has_outdated_settings: bool = False
    # With -verify: all its changes differ in every job (reviewing/unbound_updates.py).
    has_only_unbound_updates: bool = False
    # The masked values of its changes: in clear with -values, and else sealed for a review file.
    values: list[ChangeValues] = field(default_factory=list)
    sealed_values: str = ""
    # The outputs that may pass on a secret.
    secret_outputs: set[str] = field(default_factory=set)
    # For a review file: its providers' versions, the arguments without values, and the inputs that
    # it binds, by name.
    providers: dict[str, str] = field(default_factory=dict)
    hidden_arguments: list[tuple[Node, str]] = field(default_factory=list)
    inputs: dict[str, BoundInput] = field(default_factory=dict)
    # The inputs that it leaves free, each with the reason.
    free_inputs: dict[str, str] = field(default_factory=dict)
    # For a review file: the digest of each module's configuration files, by its address.
    modules: dict[str, str] = field(default_factory=dict)
    # And the digest of each downloaded module's release.
    releases: dict[str, str] = field(default_factory=dict)
    # For a review file: the digests for which its empty plan holds (reviewing/unchanged_roots.py).
    unchanged_digests: list[str] = field(default_factory=list)
    # For each address with a secret key, the form that a summary shows.
    masked_addresses: dict[str, str] = field(default_factory=dict)
    notices: list[str] = field(default_factory=list)
    # The outputs that change.
    outputs: dict[str, Output] = field(default_factory=dict)
    # The outputs that read an object which the plan destroys, or has found gone.
    rebuilt_outputs: set[str] = field(default_factory=set)
    # If the root is incomplete, the outputs that will be as planned all the same.
    certain_outputs: set[str] = field(default_factory=set)
    # The root started too early, and must run again: these remote state blocks, each with its URL,
    # have unexpectedly read a root that must come first.
    early_reads: set[tuple[Node, str]] = field(default_factory=set, repr=False)
    # The objects that its plan changes.
    effects: Effects | None = None
    # The names of the roots whose imports must be known before this one destroys objects.
    awaits: list[str] = field(default_factory=list)
    # What Terraform printed, if its plan failed.
    errors: bytes = field(default=b"", repr=False)
    # Its data sources may look up objects.
    has_lookups: bool = False
    # Its apply failed, and had objects to destroy.
    failed_to_destroy: bool = False
    # Its row in the result of `kl refresh -recursive`.
    refreshed: Any = None
    # For a review file: the version of the state before the plan. It is None if there was no
    # state, and unset if the root has no plan.
    version_id: str | UnsetType | None = UNSET
    # The data sources that its plan has read, and those that it has failed to read.
    lookups: list[Lookup] = field(default_factory=list)
    failed_lookups: set[Node] = field(default_factory=set)
    # It is incomplete, because its plan has failed while an upstream root has changes.
    is_waiting: bool = False
    # Why the root is incomplete. `detail` may also describe its changes.
    incomplete_reason: str = ""
    # If it is incomplete only through other roots, what happened to the first of that chain.
    first_cause: str = ""
    # It has failed, and its apply may have changed objects before that.
    may_have_changed: bool = False
    # Its plan, with values, if policies must check it together with the other roots.
    policy_plan: StatePlan | None = None
    # The result of the policies for the plan of its apply.
    policies: Report = field(default_factory=Report)
    # The warnings that its log has, so that they are not repeated after the table.
    logged_warnings: list[str] = field(default_factory=list)

    @property
    def changes_objects(self) -> bool:
        """Return whether its plan changes more than outputs."""
        return any(change.changes_object for change in self.changes)

    @property
    def warnings(self) -> list[str]:
        """Return the notices that a reviewer must not miss."""
        return list(filter(is_warning, self.notices))

    def is_uncertain(self, used: set[str] | None) -> bool:
        """Return whether a `used` output may differ from its plan. None stands for all outputs."""
        return self.status.is_unfinished and (used is None or not used <= self.certain_outputs)

    def mark_incomplete(self, reason: str) -> None:
        """Say that the root may change in more ways than its plan shows."""
        if not self.status.is_unfinished:
            self.detail = f"{self.detail}; {reason}" if self.changes else reason
            self.status = Status.INCOMPLETE
            self.incomplete_reason = reason

    def mark_incomplete_after(
        self, unfinished: Sequence[DiscoveredRoot], outcomes: "Outcomes"
    ) -> None:
        """Mark the root as incomplete if there are `unfinished` roots whose outputs it needs."""
        if unfinished and not self.status.is_unfinished:
            self.mark_incomplete(name_unfinished(unfinished, outcomes))
            first = unfinished[0]
            self.first_cause = outcomes[first].first_cause or name_unfinished([first], outcomes)


Outcomes = Mapping[DiscoveredRoot, RootOutcome]


def name_unfinished(roots: Iterable[DiscoveredRoot], outcomes: Outcomes) -> str:
    """Return a phrase such as "network failed, dns was not run", or "" for no roots."""
    phrases = {
        Status.FAILED: "failed",
        Status.STOPPED: "was stopped",
        Status.INCOMPLETE: "is incomplete",
        Status.NOT_RUN: "was not run",
    }
    found = []
    has_cause = False  # only the first incomplete root is explained, to keep the phrase short
    for root in roots:
        outcome = outcomes[root]
        phrase = f"{root.name} {phrases[outcome.status]}"
        if outcome.status is Status.INCOMPLETE and not has_cause:
            cause = outcome.first_cause or outcome.incomplete_reason or outcome.detail
            phrase += f", because {cause}"
            has_cause = True
        found.append(phrase)
    return listed(found)
