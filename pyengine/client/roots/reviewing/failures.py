"""Tell from Terraform's errors why the plan or the apply of one of many root modules failed.

A reader, a root that reads another root's outputs, is planned before that upstream root is applied.
Its plan may fail only because an output, a state or an object does not exist yet.
`PendingUpstream.explain` recognizes that, so that the reader counts as incomplete instead of
failed. awaiting.py judges the other errors.

The reasons are kl's own sentences, because a provider's error may quote a secret.
"""

import re
from collections.abc import Collection, Sequence
from dataclasses import dataclass
from typing import Final

from pyengine.client.configuration.syntax.addresses import Node
from pyengine.client.planning.preparing.state_client import StateClient
from pyengine.client.planning.reporting.unfinished_runs import (
    name_blocking_lock,
)
from pyengine.client.terraform import flags as terraform_flags
from pyengine.client.terraform.errors import ReportedError, read_errors

_UNKNOWN_VALUE: Final = re.compile(r"(?:until|after) apply|unknown|not yet known")
_MISSING_VALUE: Final = re.compile(r"Unsupported attribute|Invalid index")
_IN_REMOTE_STATE: Final = re.compile(r'in data "terraform_remote_state"')
_OF_DATA_SOURCE: Final = re.compile(
    r"\bwith (?:module\.\S+\.)?(data\.(?!terraform_remote_state\.)[\w-]+\.[\w-]+)"
)
# OpenTofu adds this to the error of each failed read.
_REPEATED: Final = re.compile(r"\S+: Unable to read remote state")
# The summaries of errors that are known to quote no value.
_HARMLESS_SUMMARIES: Final = (
    "API did not recognize GroupVersionKind from manifest (CRD may not be installed)",
    "Failed to construct REST client",
    "Invalid count argument",
    "Invalid for_each argument",
    "Invalid function argument",
    "Invalid index",
    "Resource postcondition failed",
    "Resource precondition failed",
    "Unable to find remote state",
    "Unsupported attribute",
)


@dataclass(frozen=True)
class PendingUpstream:
    """The values that a reader's plan lacks until its upstream roots are applied."""

    # The names of those upstream roots, as a phrase for messages.
    names: str
    # One of their planned outputs is unknown until the apply.
    has_unknown_values: bool = False
    # A provider block depends on the planned outputs. A provider has its own wording for an unknown
    # value, so any error may then be due to one.
    in_provider: bool = False
    # The outputs that the plan sees in an older form, or not at all. None stands for any output.
    outputs: Collection[str] | None = ()
    # An upstream state does not exist yet.
    lacks_state: bool = False

    def explain(self, output: bytes) -> str | None:
        """Return why a plan failed, if the pending applies explain every one of its errors."""
        reasons = [self._explain_error(error.text) for error in _errors(output)]
        return reasons[0] if reasons and all(reasons) else None

    def find_unexplained(self, output: bytes) -> list[ReportedError]:
        """Return the errors of a plan that the pending applies do not explain."""
        return [error for error in _errors(output) if not self._explain_error(error.text)]

    def _explain_error(self, error: str) -> str | None:
        if _MISSING_VALUE.match(error):
            if self._mentions_pending_output(error):
                return f"it needs an output that {self.names} has not stored yet"
            return None
        if error.startswith("Unable to find remote state") and self.lacks_state:
            return f"it needs a state that {self.names} has not stored yet"
        if self._may_be_due_to_unknown_value(error):
            return f"it needs a value that is known only after the apply of {self.names}"
        if _OF_DATA_SOURCE.search(error):
            return f"a data source failed; its object may not exist before {self.names} is applied"
        return None

    def _mentions_pending_output(self, error: str) -> bool:
        identifiers = set(re.findall(r"[\w-]+", error))
        return self.outputs is None or not identifiers.isdisjoint(self.outputs)

    def _may_be_due_to_unknown_value(self, error: str) -> bool:
        if not self.has_unknown_values:
            return False
        # The postcondition of a remote state block sees null in place of an unknown output.
        return bool(
            self.in_provider or _UNKNOWN_VALUE.search(error) or _IN_REMOTE_STATE.search(error)
        )


def quote_error(output: bytes) -> str:
    """Return the summary of a plan's first error if it is safe to post, or else where it is."""
    summary = next((error.summary for error in read_errors(output)), "")
    return summary if summary in _HARMLESS_SUMMARIES else "the log has the error"


def find_cause(output: bytes, state: StateClient, flags: Sequence[str]) -> str | None:
    """Return a cause that needs another step than fixing the configuration."""
    if not any(error.is_lock_failure for error in read_errors(output)):
        return None
    cause = "the state is locked; try again"
    if not terraform_flags.values(flags, "-lock-timeout"):
        cause += ", or add -lock-timeout"
    advice = name_blocking_lock(state, output)
    return f"{cause}; {advice}" if advice else cause


def find_failed_lookups(output: bytes) -> set[Node]:
    """Return the data sources with an error. Their modules are left out, as keys may be secret."""
    matches = (_OF_DATA_SOURCE.search(error.text) for error in _errors(output))
    return {Node("", match[1]) for match in matches if match}


def _errors(output: bytes) -> list[ReportedError]:
    return [error for error in read_errors(output) if not _REPEATED.match(error.text)]
