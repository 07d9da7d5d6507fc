"""Why an unattended apply must stop before it changes a root."""

from typing import Final

from cli.configuration.checkout import Checkout
from cli.configuration.provider_graph import ProviderAddress
from cli.output import shorten
from cli.planning.summary import ChangeRecord
from cli.roots.outcome import Status
from cli.roots.reviewing.review_file import Review, ReviewedRoot, digest_of, url_of
from cli.roots.root import DiscoveredRoot
from cli.terraform.plan_file import Plan

# Their objects disappear from a fresh checkout, or when they expire.
_WITHOUT_ACCOUNT: Final = (
    "hashicorp/local",
    "hashicorp/archive",
    "hashicorp/time",
    "hashicorp/tls",
)


def find_difference(root: DiscoveredRoot, checkout: Checkout | None, review: Review) -> str | None:
    """Say how a root differs from the one that was reviewed."""
    reviewed = review.by_name.get(root.name)
    if reviewed is None:
        return "it is not in the review; review again"
    if reviewed.state != url_of(root):
        return "its state address differs from the reviewed one; review again"
    if reviewed.digest != digest_of(root, checkout):
        return "its files differ from the reviewed ones; review again"
    return None


def name_unreviewed(changes: list[ChangeRecord], reviewed: ReviewedRoot) -> str | None:
    """Name the changes that go beyond a review."""
    names = [
        f"{change.action} {change.address}" + (f" ({more})" if (more := change.details()) else "")
        for change in reviewed.find_unreviewed(changes)
    ]
    if not names:
        return None
    cause = "its review was incomplete, and " if reviewed.result == Status.INCOMPLETE.value else ""
    return f"{cause}these changes were not reviewed: {shorten(names)}; review again"


def find_wrong_account(plan: Plan) -> str | None:
    """With the credentials of another account, a refresh reports every object as deleted."""
    # Terraform does not refresh an object that it forgets.
    forgotten = {change.node for change in plan.changes if change.actions == ("forget",)}
    lost = []
    for text in sorted(plan.state.lost_providers(forgotten)):
        provider = ProviderAddress.parse(text)
        if provider is None or provider.source not in _WITHOUT_ACCOUNT:
            lost.append(str(provider or text))
    if not lost:
        return None
    return (
        f"the refresh found none of the objects of {shorten(lost)}; the credentials are probably"
        " for another account or region. If the objects are really gone, apply with"
        " -accept-deletions"
    )
