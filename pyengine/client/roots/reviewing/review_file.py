"""The file of `kl plan -recursive -out`: a bound for the apply, and not a saved plan.

If a root reads the outputs of another, its real plan exists only after that root is applied. So the
apply plans each root again, and compares that plan with the addresses, actions and attribute names
in this file, and with its masked values and inputs. Without -values, the values are encrypted.

`review_of` makes a review, and `read_review` loads one. bounds.py stops an apply that goes beyond
it, by the rules in sql/functions/reviews.

The structs are the file's format. A field that does not apply is UNSET, and is not written.
"""

import hashlib
import json
from collections.abc import Iterable, Mapping
from decimal import Decimal
from functools import cached_property
from pathlib import Path
from typing import Final

import msgspec
from msgspec import UNSET, Struct, UnsetType

from pyengine.client.configuration.syntax.addresses import Node
from pyengine.client.planning.reporting.change_records import ChangeRecord, has_effects
from pyengine.client.planning.request import Request
from pyengine.client.planning.values.diff import ChangeValues
from pyengine.client.policies.report import Report
from pyengine.client.roots.discovering.repository import Repository
from pyengine.client.roots.outcome import BoundInput, Outcomes
from pyengine.client.roots.reviewing.digests import RootDigest
from pyengine.client.roots.reviewing.given_variables import find_given
from pyengine.client.roots.root import DiscoveredRoot
from pyengine.client.terraform import flags as terraform_flags
from pyengine.client.text import encode_json
from pyengine.errors import KilolockError
from pyengine.settings.state_url import state_path, with_slice
from pyengine.text import textfile
from pyengine.text.wording import listed

FORMAT: Final = "kilolock-review"
# An apply refuses any other version. Raise it when a file binds more, or its digests change.
_VERSION: Final = 10
_MOST_ENTRIES: Final = 10


class ReviewedRoot(Struct, frozen=True):
    """One root of a review."""

    name: str
    # The URL of its state.
    state: str
    # The digest of all its inputs (digests.py).
    digest: str
    # The result and the details in the plan's table.
    result: str
    detail: str
    changes: list[ChangeRecord]
    notices: list[str]
    # A short digest of each file, by its path from the root.
    files: dict[str, str]
    # The version of the state before the plan, or None if there was no state. It is unset for a
    # root without a plan.
    version_id: str | UnsetType | None = UNSET
    # And one of each variable that those files assign.
    assignments: dict[str, str] | UnsetType = UNSET
    # Identifies the key of all digests.
    key_id: str | UnsetType = UNSET
    # The names of the variables that the apply must set again (given_variables.py), if any.
    variables: list[str] | UnsetType = UNSET
    # The masked values of its changes: with -values in clear, and else in the form of `seal`.
    values: list[ChangeValues] | UnsetType = UNSET
    sealed_values: str | UnsetType = UNSET
    # The attributes and inputs that may differ in the apply.
    unbound_attributes: list[str] | UnsetType = UNSET
    # Its provider blocks and write-only arguments (hidden_arguments.py).
    hidden_arguments: list[tuple[Node, str]] | UnsetType = UNSET
    # The inputs that may reach those, and its unknown and masked values (bound_inputs.py).
    inputs: dict[str, BoundInput] | UnsetType = UNSET
    # The inputs that it leaves free, each with the reason (free_inputs.py).
    free_inputs: dict[str, str] | UnsetType = UNSET
    # If it has a plan: the version of each provider, by its source.
    providers: dict[str, str] | UnsetType = UNSET
    # If it has a plan: the digest of each module's configuration files, by its address.
    modules: dict[str, str] | UnsetType = UNSET
    # And the digest of each downloaded module's release (releases.py).
    releases: dict[str, str] | UnsetType = UNSET
    # If its plan was empty: the digests with which the apply skips it (unchanged_roots.py).
    unchanged_digests: list[str] | UnsetType = UNSET
    # True if it could not be planned before the apply of an upstream root.
    waiting: bool | UnsetType = UNSET
    # True if its apply must store a setting such as `create_before_destroy`, even without changes.
    outdated_settings: bool | UnsetType = UNSET

    @property
    def has_plan(self) -> bool:
        """Return whether the review has planned the root, and neither skipped it nor failed."""
        return self.providers is not UNSET

    def advise_freeing(self, entries: Iterable[str]) -> str:
        """Return the line of .kl.toml that also frees these attributes or inputs, as advice."""
        listed_entries = [*(self.unbound_attributes or ()), *sorted(entries)[:_MOST_ENTRIES]]
        return (
            "if a value differs in every job, first set"
            f" unbound_attributes = {json.dumps(listed_entries, ensure_ascii=False)} in .kl.toml"
        )

    def removed_addresses(self) -> list[str]:
        """Return the stored addresses of the objects that leave the state without a replacement."""
        addresses = []
        for change in self.changes:
            is_removal = change.actions in (("delete",), ("forget",))
            if is_removal and change.changes_object and not change.deposed:
                addresses.append(change.moved_from or change.address)
        return addresses


class Review(Struct, frozen=True, kw_only=True, dict=True):
    """The contents of a review file."""

    format: str = FORMAT
    version: int = _VERSION
    # Random, because two reviews that differ only in a value would otherwise be equal, and each
    # would count as an earlier attempt with the other.
    id: str
    # Whether it was planned with -changed.
    changed: bool
    # Whether the plans refreshed.
    refresh: bool
    # Whether it was planned with -destroy.
    destroy: bool
    # Whether it was planned with -values, and so shows them.
    with_values: bool
    # The policies that the plan was told to ignore. Its apply ignores them, too.
    ignored_policies: list[str] | UnsetType = UNSET
    # The policies that the plans of all roots have passed together.
    passed_policies: list[str] | UnsetType = UNSET
    # The plan's -only and -exclude.
    only: list[str]
    exclude: list[str]
    # Git's ID of the files of the checked-out commit. A squash or a rebase keeps it, unless it adds
    # another merge. It is unset outside git.
    tree: str | UnsetType = UNSET
    roots: list[ReviewedRoot]
    # It reveals corruption or a careless edit. It is no signature, so it does not prevent forgery.
    checksum: str = ""

    @cached_property
    def by_name(self) -> dict[str, ReviewedRoot]:
        """Return the roots by name."""
        return {root.name: root for root in self.roots}

    def is_idle(self, name: str) -> bool:
        """Return whether the review has nothing to apply in a root, or lacks that root."""
        reviewed = self.by_name.get(name)
        return reviewed is None or not (has_effects(reviewed.changes) or reviewed.outdated_settings)

    def write(self, path: Path) -> None:
        """Write the file as indented JSON."""
        with_checksum = msgspec.structs.replace(self, checksum=self.expected_checksum())
        path.write_bytes(msgspec.json.format(encode_json(with_checksum), indent=2) + b"\n")

    def expected_checksum(self) -> str:
        """Hash the content, whatever the layout of the file."""
        encoder = msgspec.json.Encoder(decimal_format="number", order="deterministic")
        content = encoder.encode(msgspec.structs.replace(self, checksum=""))
        return hashlib.sha256(content).hexdigest()


def review_of(
    review_id: str,
    repository: Repository,
    outcomes: Outcomes,
    digests: Mapping[DiscoveredRoot, RootDigest],
    request: Request,
    policies: Report,
    tree: str | None,
) -> Review:
    """Return the review of a plan. It omits the message of a failure, which may quote a value."""
    roots = [
        ReviewedRoot(
            name=root.name,
            state=url_of(root),
            digest=digests[root].whole,
            result=outcome.status.value,
            detail="" if outcome.status.is_failure else outcome.detail,
            changes=outcome.changes,
            notices=outcome.notices,
            version_id=outcome.version_id,
            files=digests[root].files,
            assignments=digests[root].assignments or UNSET,
            key_id=digests[root].key_id or UNSET,
            values=outcome.values or UNSET,
            sealed_values=outcome.sealed_values or UNSET,
            unbound_attributes=list(digests[root].unbound) or UNSET,
            hidden_arguments=outcome.hidden_arguments or UNSET,
            providers=outcome.providers if outcome.plan else UNSET,
            inputs=outcome.inputs or UNSET,
            free_inputs=outcome.free_inputs or UNSET,
            modules=outcome.modules or UNSET,
            releases=outcome.releases or UNSET,
            unchanged_digests=outcome.unchanged_digests or UNSET,
            waiting=outcome.is_waiting or UNSET,
            outdated_settings=outcome.has_outdated_settings or UNSET,
            variables=(outcome.changes and find_given(root, digests[root].unbound)) or UNSET,
        )
        for root, outcome in outcomes.items()
    ]
    return Review(
        id=review_id,
        changed=not request.full,
        refresh=request.refreshes,
        with_values=request.with_values,
        ignored_policies=sorted(set(request.ignored_policies)) or UNSET,
        passed_policies=policies.passed or UNSET,
        destroy=repository.is_destroy,
        only=repository.only,
        exclude=repository.exclude,
        tree=tree or UNSET,
        roots=roots,
    )


def with_flags_of_plan(flags: list[str], review: Review) -> list[str]:
    """Add the flags that the apply of a review file needs to repeat the reviewed plan.

    A saved plan would have kept them. They come first, so that the apply's own flags win.
    """
    inherited = [] if review.refresh else ["-refresh=false"]
    for flag in terraform_flags.from_environment("plan"):
        name = flag.partition("=")[0]
        if name in ("-var", "-var-file", "-refresh") and flag not in flags:
            inherited.append(flag)
    return [*inherited, *flags]


def find_missing(review: Review, repository: Repository) -> list[str]:
    """Return a notice if reviewed changes have no root here. Raises for another repository."""
    present = {root.name: url_of(root) for root in repository.discovered}
    is_same_repository = any(
        reviewed.state and present.get(reviewed.name) == reviewed.state for reviewed in review.roots
    )
    if not is_same_repository:
        raise KilolockError(
            "invalid_request",
            "the review file is for another repository or directory: none of its root modules is"
            f" here with the same state ({listed(list(review.by_name), 3)})",
        )

    gone = [
        name
        for name in review.by_name
        if name not in present and not review.is_idle(name) and repository.selects(name)
    ]
    if not gone:
        return []
    return [f"reviewed, but not in this checkout and not applied: {listed(gone)}; review again"]


def read_review(path: Path) -> Review:
    """Read a review file. Raises `invalid_request` unless it is intact and of this version."""
    try:
        document = msgspec.json.Decoder(float_hook=Decimal).decode(textfile.read_text(path))
        if not isinstance(document, dict) or document.get("format") != FORMAT:
            problem = "is not a review file"
        elif document.get("version") != _VERSION:
            problem = "is from another release of kl"
        else:
            review = msgspec.convert(document, Review)
            if review.checksum == review.expected_checksum():
                return review
            problem = "was edited or is corrupt"
    except OSError as exc:
        problem = f"cannot be read: {exc.strerror}"
    except KilolockError as exc:
        problem = f"is not a review file, or is corrupt ({exc.message})"
    except msgspec.DecodeError:
        problem = "is not a review file, or is corrupt"
    raise KilolockError(
        "invalid_request", f"{path} {problem}; plan again with: kl plan -recursive -out FILE"
    )


def url_of(root: DiscoveredRoot) -> str:
    """Return the URL of a root's state without credentials, or "" if it has none."""
    if root.address is None:
        return ""
    url = root.address.server + state_path(root.address.state)
    return with_slice(url, root.address.slice) if root.address.slice else url
