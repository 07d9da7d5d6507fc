"""`kl plan -recursive -plan-json DIRECTORY`: write the plans as JSON, for policy and cost tools.

The directory is created before the run. Each root that has a plan adds the output of `show -json`,
and the run ends with index.json, which lists all roots. Plans have secrets, so only the owner can
read the directory and its files.
"""

from pathlib import Path
from urllib.parse import quote

import msgspec

from pyengine.client.roots.outcome import Outcomes
from pyengine.client.roots.root import DiscoveredRoot
from pyengine.errors import KilolockError


def create_directory(path: Path) -> None:
    """Create the directory, or accept an empty one: an old plan must not pass for a new one."""
    if path.exists() and (not path.is_dir() or any(path.iterdir())):
        raise KilolockError("invalid_request", f"-plan-json needs a new or empty directory: {path}")
    path.mkdir(parents=True, exist_ok=True)
    path.chmod(0o700)


def write_plan(directory: Path, root: DiscoveredRoot, shown: bytes) -> None:
    """Store the output of `show -json`."""
    _write(directory / _file_of(root), shown)


def write_index(directory: Path, outcomes: Outcomes, *, changed: bool, refresh: bool) -> None:
    """Write index.json, with each root's result, kind of plan and file.

    The kind is "full" for a plan of all blocks, "partial" for a plan of only some, "preview" for a
    plan against the outputs that other roots will have after their applies, or null for a root
    without a plan. `changed` and `refresh` record the options of the run.
    """
    roots = [
        {
            "name": root.name,
            "result": outcome.status.value,
            "plan": outcome.plan,
            "file": outcome.plan and _file_of(root),
        }
        for root, outcome in outcomes.items()
    ]
    index = msgspec.json.encode(
        {"version": 1, "changed": changed, "refresh": refresh, "roots": roots}
    )
    _write(directory / "index.json", msgspec.json.format(index, indent=2) + b"\n")


def _write(path: Path, content: bytes) -> None:
    path.touch(0o600)
    path.write_bytes(content)


def _file_of(root: DiscoveredRoot) -> str:
    """Return the name of a root's file, such as prod%2Fapp.plan.json for prod/app."""
    name = quote(root.name, safe="", errors="surrogateescape")
    # A leading dot, as for the root ".", would hide the file from a pattern such as *.
    return f"{name.replace('.', '%2E')}.plan.json"
