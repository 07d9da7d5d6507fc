"""Make the review file of a plan, and check that an apply's file is for this repository."""

from collections.abc import Mapping, Sequence

from cli.output import shorten
from cli.roots.finding.repository import Repository
from cli.roots.outcome import RootOutcome
from cli.roots.reviewing.review_file import Review, ReviewedRoot, digest_of, state_of
from cli.roots.root import DiscoveredRoot
from pyengine.errors import KilolockError


def digests(repository: Repository) -> dict[DiscoveredRoot, str]:
    """Hash the roots before they are planned, so that a later edit does not count as reviewed."""
    return {root: digest_of(root, root.checkout) for root in repository.roots}


def review_of(
    outcomes: Mapping[DiscoveredRoot, RootOutcome],
    digests: Mapping[DiscoveredRoot, str],
    only: Sequence[str],
    exclude: Sequence[str],
    *,
    changed: bool,
) -> Review:
    """Return the review of a plan. It omits the message of a failure, which may quote a value."""
    roots = [
        ReviewedRoot(
            root.name,
            state_of(root),
            digests[root],
            outcome.status.value,
            "" if outcome.status.is_failure else outcome.detail,
            outcome.changes,
        )
        for root, outcome in outcomes.items()
    ]
    return Review(changed=changed, only=list(only), exclude=list(exclude), roots=roots)


def find_missing(review: Review, repository: Repository) -> list[str]:
    """Return a notice if reviewed changes have no root here. Raises for another repository."""
    present = {root.name: state_of(root) for root in repository.discovered}
    if not any(each.state and present.get(each.name) == each.state for each in review.roots):
        raise KilolockError(
            "invalid_request",
            "the review file is for another repository or directory: none of its root modules is"
            f" here with the same state ({shorten([each.name for each in review.roots], 3)})",
        )
    gone = [each.name for each in review.roots if each.changes and each.name not in present]
    if not gone:
        return []
    return [f"reviewed, but not in this checkout and not applied: {shorten(gone)}; review again"]
