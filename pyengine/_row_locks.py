"""The functions of kl.functions that take a state's name, and always its row lock."""

from typing import Final

LOCK_THE_STATE: Final = frozenset(
    {
        "acquire_native_lock",
        "acquire_reservations",
        "announce_drift",
        "begin_apply_run",
        "begin_scoped_apply",
        "commit_refresh",
        "continue_scoped_apply",
        "create_slice",
        "delete_missing_state",
        "delete_slice",
        "delete_state",
        "extend_slice",
        "finish_scoped_apply",
        "force_unlock",
        "ignore_drift",
        "lock_state",
        "mark_findings_announced",
        "move_resources",
        "narrow_slice",
        "preview_edit",
        "record_apply_result",
        "record_checkout",
        "record_destroyed",
        "record_finding",
        "record_inventory",
        "record_state_reads",
        "remove_drift_rule",
        "remove_marks",
        "remove_resources",
        "rollback_state",
        "set_tag",
        "settle_moves",
        "sort_findings",
        "undo_change",
        "unlock_state",
        "unset_tag",
    }
)
