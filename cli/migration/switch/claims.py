"""Give each imported state to at most one directory."""

import os
from collections import defaultdict
from collections.abc import Mapping, Sequence
from pathlib import Path

from cli.migration.switch.backends import OldRoot
from cli.migration.switch.left import Cause, LeftError
from cli.migration.switch.matching import Claim
from cli.migration.switch.value_files import names_in

Rivals = list[tuple[OldRoot, Claim]]  # the claims to one state


def settle(roots: Sequence[OldRoot], owners: Mapping[str, Path]) -> None:
    """Remove the claims that belong to another directory, and refuse the roots that remain tied.

    owners: the directories that have switched, by the origins of their states.
    """
    claimants: dict[str, Rivals] = defaultdict(list)
    for root in roots:
        for claim in root.claims:
            claimants[claim.match.origin].append((root, claim))
    lost: dict[Path, dict[str, Path]] = defaultdict(dict)
    for origin, rivals in claimants.items():
        owner = owners.get(origin) or _strongest(rivals)
        for root, claim in rivals:
            if owner and owner != root.directory and not claim.is_named:
                lost[root.directory][origin] = owner
    for root in roots:
        others = lost[root.directory]
        kept = [claim for claim in root.claims if claim.match.origin not in others]
        if others and not kept:
            origin, owner = min(others.items())
            _refuse(root, f"its key matches only {origin}, the state of {os.path.relpath(owner)}")
        root.claims = kept
    _refuse_sharing(roots, claimants, owners)
    _refuse_wide_patterns(roots)


def _refuse_sharing(
    roots: Sequence[OldRoot], claimants: Mapping[str, Rivals], owners: Mapping[str, Path]
) -> None:
    for root in roots:
        for origin in root.origins:
            sharing = [other.directory for other, _ in claimants[origin] if origin in other.origins]
            sharing += filter(None, [owners.get(origin)])
            if other := next((each for each in sharing if each != root.directory), None):
                _refuse(root, f"it shares its state with {os.path.relpath(other)}: {origin}")


def _strongest(rivals: Rivals) -> Path | None:
    """Return the directory that names a state, or else is nearest to the file with its bucket."""
    if named := [root for root, claim in rivals if claim.is_named]:
        return named[0].directory
    # A directory without another state may well use this one, wherever its files are.
    if len(rivals) == 1 or sum(len(root.claims) == 1 for root, _ in rivals) > 1:
        return None
    # One that names a state in another bucket comes last.
    ranks = {
        root.directory: (not any(c.is_named for c in root.claims), root.backend.nearness(claim))
        for root, claim in rivals
    }
    best = [directory for directory, rank in ranks.items() if rank == max(ranks.values())]
    return best[0] if len(best) == 1 else None


def _refuse_wide_patterns(roots: Sequence[OldRoot]) -> None:
    """`key={env}.tfstate` also fits the states of directories whose keys kl does not know."""
    keyless = [root.directory.name for root in roots if root.backend.lacks_key and not root.claims]
    for root in roots:
        for claim in root.claims:
            if names := names_in(claim.environment, keyless):
                state = claim.match.origin
                _refuse(root, f"its pattern matches {state}, which may be the state of {names[0]}")


def _refuse(root: OldRoot, reason: str) -> None:
    root.problem = root.problem or LeftError(reason, Cause.AMBIGUOUS)
