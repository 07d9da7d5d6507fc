"""The table of what older servers lack, with the release that brought each feature.

A released server cannot be changed, so a client learns of a feature in one of three ways:

- kl.state_outline lists it. Ask `StateClient.supports` before the request.
- The server refuses an unknown function or argument. Put the request into `if_supported`, or pass
  the error to `lacks`. The error does not say which feature is missing, so the caller names it.
- A response lacks a field. A comment at the field's default names the feature.

No client compares version numbers: a release here tells the reader which servers need a fallback.
"""

from enum import Enum, unique
from types import TracebackType
from typing import Final

from pyengine.errors import KilolockError

# The code of the error for a request that needs a later release of the server.
TOO_OLD: Final = "server_too_old"


@unique
class Feature(Enum):
    """Something that older servers lack. The members are in the order of their releases."""

    HISTORY_PERSON = "0.2", "the column person of kl.state_history"
    SLICE_RESOURCES = "0.2", "the argument slice of kl.list_resources"
    SUPERSEDED_OUTPUTS = "0.3", "the column superseded of kl.list_slices"
    SLICE_CHANGES = "0.3.1", "the columns seen_changed and removed_sensitive of kl.list_slices"
    CONSUMER_STATE = "0.4", "the column state of kl.output_consumers"
    MOVE_TO_NEW_STATE = "0.4", "the argument create of kl.move_resources"
    EMPTY_IMPORTS = "0.5", "the column is_empty of kl.migration_status"
    OBJECT_USERS = "0.5", "kl.object_users and kl.unsearched_states"
    PENDING_MOVES = "0.5", "kl.pending_moves"
    APPLY_HAS_SAVED = "0.6", "kl.apply_has_saved"
    CURRENT_VERSION_ID = "0.6", "kl.current_version_id"
    LAST_REFRESHES = "0.6", "kl.last_refreshes"
    APPLY_RESULTS = "0.7", "kl.record_apply_result"
    COMPARISONS = "0.7", "kl.record_comparisons"
    COPIED_IMPORTS = "0.7", "kl.copied_imports"
    LIST_IMPORTS = "0.7", "kl.list_imports"
    POLICIES = "0.7", "stored policies, and kl.list_policies"
    REQUIRE_IMPORTABLE = "0.7", "kl.require_importable"
    SIBLING_RESOURCES = "0.7", "the column has_resources of kl.sibling_roots"
    BACKEND_STATES = "0.8", "kl.backend_states"
    IMPORT_REMARKS = "0.8", "kl.import_findings and kl.record_finding"
    IMPORTED_REVISIONS = "0.8", "kl.imported_revisions"
    IMPORTS_AT = "0.8", "kl.imports_at"
    INCOMPLETE_NOTICE = "0.8", "kl.incomplete_notice, with all reasons in one line"
    SWITCHES = "0.8", "kl.record_switch"
    APPLIED_VALUES = "0.9", "policies see the values that an apply has stored"
    OVERLAPPING_CHANGES = "0.9", "kl.overlapping_changes"
    PLAN_CONFLICTS = "0.9", "kl.plan_conflicts"
    DRY_REFRESH = "0.10", "the argument dry_run of kl.begin_refresh"
    FINDINGS = "0.10", "kl.list_findings, whose rows have a summary"
    MIRROR_FAILURES = "0.10", "kl.mark_mirror_failure"
    REFRESH_COVERAGE = "0.10", "the column coverage of kl.last_refreshes"
    SOURCE_CHECK = "0.10", "kl.refresh_source, and its options in kl.record_comparisons"
    BOUND_VALUES = "0.10.1", "/v1/plan-values binds the values that it masks"
    CHECKOUTS = "0.11", "kl.record_checkout"
    INCOMPLETE_NOTICES = "0.11", "kl.incomplete_notices, with a line for each reason"
    UNMANAGED = "0.11.1", "kl.count_unmanaged"
    APPLY_SOURCES = "0.12", "the record of an apply has its objects and its source"
    CLEAN_PLANS = "0.12", "kl.record_clean_plans and kl.clean_commits"
    HIDDEN_ADDRESSES = "0.12", "the argument hidden of kl.create_slice"
    INSTANCES = "0.12", "locks and readings of single instances", "instances"
    LAST_RUNS = "0.12", "kl.last_runs"
    BLOCK_TEXTS = "0.13", "the arguments block_texts and is_saved_plan of kl.begin_scoped_apply"
    OWN_WORK = "0.13", "kl.last_runs compares the argument work, and not only the actors"
    STALE_CAUSES = "0.13", "kl.stale_causes"
    LATER_RUNS = "0.13", "kl.later_runs"
    MOVED_AWAY = "0.13", "kl.moved_away"
    SECRETS_BESIDE = "0.13", "kl.secrets_beside"
    ENTRIES = "0.14", "receipts for single entries of a loop", "entries"
    HIDDEN_READERS = "0.14", "kl.has_hidden_readers"
    KEYS = "0.14", "dependencies on single instances", "keys"
    ONCE_CONFIGURED = "0.14", "kl.once_configured", "once_configured"
    SLICE_REPAIRS = "0.14", "the argument slice of the repairs, such as kl.move_resources"
    EXPORTS = "0.15", "kl.record_export and kl.supersedes_file"
    HIDDEN_USERS = "0.15", "kl.hidden_object_users"
    ROOT_SLICE = "0.15", "the argument root_slice of kl.begin_scoped_apply", "root_slice"
    SLICE_LATER_RUNS = "0.15", "the argument slice of kl.later_runs"
    REFERRERS = "0.16", "the argument referrers of kl.begin_scoped_apply"
    STALE_CHILDREN = "0.16", "the column parent of kl.stale_causes"
    TURNS = "0.16", "kl.parent_arguments and kl.request_turns"
    LOST_OBJECTS = "0.16", "the columns lost and version of kl.required_providers"
    PLACE_EVIDENCE = "0.16", "kl.place_evidence"
    CONFIRMED_SETTINGS = "0.16.1", "kl.confirm_settings and kl.confirmed_settings"

    def __init__(self, release: str, meaning: str, listed_as: str = "") -> None:
        self.release = release
        self.meaning = meaning
        # Its name among the features of kl.state_outline, if that function lists it.
        self.listed_as = listed_as


def lacks(error: BaseException | None, _feature: Feature, /) -> bool:
    """Return whether a request that needs a feature has failed because the server is too old."""
    return isinstance(error, KilolockError) and error.code == TOO_OLD


def missing_error(_feature: Feature, /, message: str) -> KilolockError:
    """Return the error for a command that cannot work without a feature."""
    return KilolockError(TOO_OLD, message)


class if_supported:  # noqa: N801 - it is used like contextlib.suppress
    """Skip the rest of a block if the server lacks a feature that one of its requests needs."""

    def __init__(self, feature: Feature, *others: Feature) -> None:
        self._features = (feature, *others)

    def __enter__(self) -> None:
        pass

    def __exit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        traceback: TracebackType | None,
    ) -> bool:
        return any(lacks(error, feature) for feature in self._features)
