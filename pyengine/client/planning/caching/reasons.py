"""Why `-changed` plans a block.

`kl plan -changed` skips a block if an earlier plan found nothing to do for it, with the same inputs
and the same state (receipts.py). Every block that it does plan has one of these reasons.
"""

from enum import Enum

from msgspec import Struct


class Reason(Enum):
    """The kinds of reasons, with the text that `-explain` prints. {} stands for the detail."""

    INPUT = "its configuration or an input changed, or no recent plan found it unchanged"
    STATE = "its state changed"
    READS = "a resource that it reads changed in the state"
    UNREAD = "no refresh has read it since it was last written"
    SETTINGS = "no plan has refreshed it with the current settings of its provider"
    PLACE = "its provider has not found the objects that it has read"
    RESTORED = "it depends on an object that was deleted outside Terraform"
    # A review is the saved result of `kl plan -recursive`, which its apply plans again.
    REVIEWED = "the review has a change for it"
    DATA = "a data source that it reads has new values"
    WRITTEN_FILE = "a file that it reads was written during the plan"
    # A plan has shown a change that affects it. A detail is "reads NAME, which changes".
    AFFECTED = "it {}"
    REPLACE = "-replace names it"
    DELETED = "its block was deleted"
    # Its result can differ with the same inputs. A detail is "it is a data source".
    VOLATILE = "always planned: {}"
    # Only a probe plans it, unless it changes. The detail is the provider's source.
    UNEXAMINED = "its provider {} is not examined, and its type is not in assume_unchanged"
    # Added as a precaution, before any plan has shown that the value changes.
    DOWNSTREAM = "it reads a value that may change"
    NEEDED = "a planned block depends on it"
    # It is planned only to save a run of Terraform (changed/samples.py).
    SAMPLE = "it shows that its provider reaches the right account"

    @property
    def is_routine(self) -> bool:
        """Return whether a block with this reason may well be unchanged.

        `-explain` groups such blocks by reason and module. Any other block gets its own line.
        """
        is_always = self in (Reason.VOLATILE, Reason.UNEXAMINED)
        return is_always or self in (Reason.DOWNSTREAM, Reason.NEEDED, Reason.SAMPLE)


class PlanCause(Struct, frozen=True, gc=False):
    """The reason why one block is planned."""

    reason: Reason
    # The text that replaces {} in the reason.
    detail: str = ""

    def __str__(self) -> str:
        return self.reason.value.format(self.detail)
