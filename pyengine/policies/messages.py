"""The request and the response of POST /v1/check."""

from typing import Final

from msgspec import Raw, Struct

# It holds 10,000 updates of objects with 3 KB of attributes.
MAX_REQUEST_BYTES: Final = 64 << 20


class Policy(Struct, frozen=True):
    """A SELECT that returns the state_name, address and message of each violation."""

    name: str
    statement: str
    is_advisory: bool = False
    is_enforced: bool = False


class EncodedPlan(Struct, frozen=True):
    """The plan of one state or slice. Only SQL reads its lists, and they are not masked yet."""

    state: str
    slice: str = ""
    terraform_version: str = ""
    # The managed objects that the plan changes, moves, imports, or has found changed.
    objects: Raw = Raw(b"[]")
    # The other lists tell which values are secrets, although Terraform has not marked them.
    # This one has the locations that the terraform_remote_state data sources read.
    reads: Raw = Raw(b"[]")
    # The outputs that the plan changes.
    outputs: Raw = Raw(b"[]")
    # The planned sensitive outputs that a preview has read.
    upstream_outputs: Raw = Raw(b"[]")
    # The plan has been applied, so the stored values stand in for the planned ones.
    is_applied: bool = False
    # The plan is never applied. Its apply plans again, and may then know more values.
    is_preview: bool = False

    # The other fields are only for /v1/plan-values. The first three have more secrets to search
    # for: the outputs that the plan has read, root variables by name, and SHA-1 checksums.
    read_secrets: Raw = Raw(b"[]")
    variables: Raw = Raw(b"{}")
    checksums: Raw = Raw(b"[]")
    # The review whose key binds the masked values, or "" for a summary alone. Unless this is None,
    # the response ends with the variables and the outputs that are secrets.
    review_id: str | None = None


class CheckRequest(Struct, frozen=True, forbid_unknown_fields=True):
    """A check of some plans of one environment, or an audit of its current objects."""

    plans: list[EncodedPlan] = []
    # The environment of an audit. The empty name stands for the default one.
    environment: str = ""
    # Policies to try instead of the stored ones.
    policies: list[Policy] = []


class Violation(Struct, frozen=True):
    """A row that a policy has returned, or a value that stops it."""

    state_name: str
    address: str
    message: str


class UncheckedValue(Struct, frozen=True):
    """A value that a policy could not read, because it is "unknown" or "masked"."""

    state_name: str
    address: str
    path: str
    reason: str
    # The value stops the plan, and so is also listed as a violation.
    stops: bool = False
    # How to make an unknown value known, if the plan says so.
    advice: str | None = None


class PolicyResult(Struct, frozen=True):
    """The outcome of one policy. Its counts include the rows that its lists leave out."""

    name: str
    environment: str
    is_advisory: bool
    # In commands, the names of the environment's states start with this prefix.
    state_prefix: str = ""
    # Ignoring the policy in an apply needs the permission policy:override.
    is_enforced: bool = False
    # Only `kl` sets this, for -ignore-policy.
    is_ignored: bool = False
    # Why the policy has no result.
    error: str | None = None
    violation_count: int = 0
    # The number of violations in states that the caller may not view.
    hidden_count: int = 0
    violations: list[Violation] = []
    unchecked_count: int = 0
    unchecked: list[UncheckedValue] = []
    # The number of unchecked values that stop the plan.
    stop_count: int = 0
    # The policy reads an unknown value, even if that is not listed as unchecked.
    has_unknown_values: bool = False
    # The time for both runs and their subtraction.
    seconds: float = 0

    @property
    def has_passed(self) -> bool:
        """Return whether the policy has run, and found nothing."""
        return self.error is None and self.violation_count == 0


class CheckResponse(Struct, frozen=True):
    """The outcome of each policy, and notices about what no policy could see."""

    policies: list[PolicyResult] = []
    notices: list[str] = []
