"""`-plan-json DIRECTORY`: each root's `show -json`, for policy and cost tools."""

from pathlib import Path
from urllib.parse import quote

import msgspec

from cli.roots.outcome import Outcomes
from cli.roots.root import DiscoveredRoot
from pyengine.errors import KilolockError


def create_directory(path: Path) -> None:
    """Plans have secrets. And a plan of an earlier run must not pass for one of this run."""
    if path.exists() and (not path.is_dir() or any(path.iterdir())):
        raise KilolockError("invalid_request", f"-plan-json needs a new or empty directory: {path}")
    path.mkdir(parents=True, exist_ok=True)
    path.chmod(0o700)


def write_plan(directory: Path, root: DiscoveredRoot, shown: bytes) -> None:
    """Store the output of `show -json`."""
    _write(directory / _file_of(root), shown)


def write_index(directory: Path, outcomes: Outcomes, *, changed: bool, refresh: bool) -> None:
    """Say for each root what its plan covers."""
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
    name = quote(root.name, safe="", errors="surrogateescape")
    return f"{name.replace('.', '%2E')}.plan.json"  # a pattern such as * omits a hidden file
