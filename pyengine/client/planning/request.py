"""The options of one `kl plan` or `kl apply`, as the commands pass them to `entry`.

They select one of three strategies: `changed` plans the blocks whose inputs have changed, `files`
and `targets` name the blocks, and `is_plain` leaves the choice to Terraform.
"""

from collections.abc import Sequence
from dataclasses import dataclass, replace
from typing import Final, Self

from pyengine.client.configuration.syntax.addresses import Target
from pyengine.client.terraform import flags as terraform_flags

NOT_REFRESHED: Final = "this plan has not refreshed; to read the planned objects, add -refresh"
ALLOW_REVERTS: Final = "-allow-reverts"
# The reason for planning all blocks with `Request.full` or `Request.is_plain`.
FULL_BY_CHOICE: Final = "-changed is not given"


@dataclass(frozen=True)
class Request:
    """The options for planning one root module."""

    # "plan" or "apply", or "check" for the guards of `kl check`.
    command: str
    # The flags for Terraform, in the form -name=value.
    flags: Sequence[str]
    # The arguments of -f, relative to the root module.
    files: Sequence[str] = ()
    targets: Sequence[Target] = ()
    changed: bool = False
    # With `changed`: report why each block was planned.
    explain: bool = False
    # With `files` or `targets`: also plan the blocks that the changes affect.
    with_dependents: bool = False
    # With `files` or `targets`: accept a plan that may break blocks outside the scope.
    allow_incomplete: bool = False
    # With `changed`: accept the destruction of resources whose blocks are missing.
    allow_removed: bool = False
    # With `changed` or `files`: leave out the changes that would only undo another run.
    skip_reverts: bool = False
    # The final plan will be saved or applied.
    will_apply: bool = False
    # The apply is unattended: -auto-approve or a review file has approved it in advance.
    is_approved: bool = False
    # With `is_recursive`: a review file bounds the apply.
    has_review: bool = False
    # With `has_review`: the review allows only an empty plan, and not even that one is applied.
    is_read_only: bool = False
    # With `changed`: plan all blocks and use no receipts, as -recursive does without -changed.
    full: bool = False
    # The plan is part of a run with -recursive, which checks policies and reports conflicts with
    # other states for all root modules together.
    is_recursive: bool = False
    # No scope is given, so the plan is Terraform's own. Its flags may still narrow it.
    is_plain: bool = False
    # With `changed`: Terraform reads the planned objects from their providers.
    refreshes: bool = False
    # With `changed`: the addresses that a review file lists. They are planned despite any receipt.
    reviewed: frozenset[str] = frozenset()
    # With `is_recursive`: the selected states and slices, whose own plans show what they read.
    states_of_run: frozenset[str] = frozenset()
    # Apply although the refresh suggests that the credentials are for another account.
    accept_deletions: bool = False
    # The summary shows, and the review file binds, the values of the changes.
    with_values: bool = False
    # The policies whose violations stop nothing.
    ignored_policies: Sequence[str] = ()

    def for_one_root(self, command: str, *, will_apply: bool) -> Self:
        """Return the request with the fields that follow from its command, without -recursive."""
        refreshes = terraform_flags.is_on(self.flags, "-refresh", default=will_apply)
        return replace(
            self, command=command, will_apply=will_apply, refreshes=refreshes and not self.is_plain
        )

    @property
    def plan_flags(self) -> list[str]:
        """Return Terraform's flags for a plan with `changed`."""
        if self.refreshes:
            return list(self.flags)
        return [*self.flags, "-refresh=false"]

    @property
    def omits_refresh(self) -> bool:
        """Return whether a plan with `changed` does not refresh, although no flag says so."""
        return not self.refreshes and not terraform_flags.values(self.flags, "-refresh")

    @property
    def names_doubts(self) -> bool:
        """Return whether the plan also warns of runs that a shallow clone cannot look for."""
        return (self.changed and not self.full) or self.skip_reverts

    @property
    def stops_at_reverts(self) -> bool:
        """Return whether neither a review nor a -destroy of everything has allowed reverts."""
        return not (self.has_review or self.destroys_all)

    @property
    def is_destroy(self) -> bool:
        """Return whether the plan destroys the objects instead of applying the configuration."""
        return terraform_flags.is_on(self.flags, "-destroy")

    @property
    def destroys_all(self) -> bool:
        """Return whether the plan destroys every object, and not only some targets."""
        return self.is_destroy and not terraform_flags.narrows_plan(self.flags)

    @property
    def is_complete(self) -> bool:
        """Return whether the plan covers every block of the root module."""
        if self.is_plain:
            return not terraform_flags.narrows_plan(self.flags)
        return self.changed
