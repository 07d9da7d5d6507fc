"""Match -only and -exclude with the root modules, and say why a command finds none."""

import os
from collections import defaultdict
from collections.abc import Sequence
from fnmatch import fnmatchcase
from pathlib import Path

from pyengine.client.roots.discovering.discovery import Discovery
from pyengine.errors import KilolockError
from pyengine.text.wording import listed


def matches(name: str, patterns: Sequence[str]) -> bool:
    """Return whether a pattern matches a root, its directory, or a parent directory."""
    for pattern in patterns:
        if name == pattern:  # a name may itself contain wildcard characters
            return True
        path = os.path.normpath(pattern)
        if any(fnmatchcase(name, path + ending) for ending in ("", "/*", ":*")):
            return True
    return False


def require_matches(flag: str, patterns: Sequence[str], names: Sequence[str]) -> None:
    """Raise if a pattern of a flag matches none of the names."""
    for pattern in patterns:
        if not any(matches(name, [pattern]) for name in names):
            closest = sorted(names, key=lambda name: pattern not in name)
            raise KilolockError(
                "invalid_request",
                f"{flag} {pattern} matches no root module; the names are {listed(closest, 5)}",
            )


def describe_uncovered(found: dict[str, str], most: int = 0) -> list[str]:
    """Return a line for each reason in `found`, with up to `most` directories, or all for 0."""
    by_reason = defaultdict(list)
    for name, reason in found.items():
        by_reason[reason].append(name)
    return [
        f"not covered ({reason}): {listed(names, most or len(names))}"
        for reason, names in by_reason.items()
    ]


def require_roots(discovery: Discovery, top: Path, *, for_refresh: bool) -> None:
    """Raise if there is no root, with advice about the directories that were found instead."""
    if discovery.roots:
        return
    advice = "".join(f"; {line}" for line in describe_uncovered(discovery.uncovered, most=3))
    reasons = set(discovery.uncovered.values())
    if "a Terragrunt unit" in reasons:
        advice += "; -recursive does not cover Terragrunt units, see docs/start/terragrunt.md"
    elif reasons and for_refresh:
        advice += (
            "; -recursive finds mirrored states only in a bucket or in HCP Terraform;"
            " for another imported state, run kl refresh STATE in its directory"
        )
    elif reasons:
        advice += "; to import them, run kl migrate from, then kl migrate switch"
    raise KilolockError(
        "invalid_request", f"no root module below {top} has a Kilolock backend{advice}"
    )
