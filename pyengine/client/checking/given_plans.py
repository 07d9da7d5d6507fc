"""Find the state of each plan that `kl check` is given.

A plan's JSON does not name its state, so the user does: by its name, by a
state URL, or by the location from which `kl migrate from` has imported the state, such as
s3://bucket/app.tfstate. That location is the import's *origin*.

Policies see the stored state with the plan's changes laid over it. With a wrong or outdated state,
they would check the wrong objects. So each plan is also compared with its state here: a certain
mismatch is an error, and a possible one becomes a warning.
"""

import re
from collections.abc import Iterable, Iterator
from contextlib import suppress
from dataclasses import dataclass
from itertools import islice
from pathlib import Path
from typing import Final
from urllib.parse import unquote

import msgspec

from pyengine.client.configuration.graph.dependencies import Configuration
from pyengine.client.connections import Call
from pyengine.client.migration.sources.store import gcs_state_name, state_name
from pyengine.client.notices import as_warning
from pyengine.client.policies.plan_json import PlanJson, ResourceChange
from pyengine.client.policies.unknown_values import has_blocks_of
from pyengine.errors import KilolockError
from pyengine.facts.generated import TYPES_WITH_CONSTANT_ID
from pyengine.hcl.module_directory import data_directory, uses_tofu
from pyengine.settings.state_url import StateUrl, environment_prefix
from pyengine.text.wording import listed

# The number of a plan's objects whose IDs are compared with the state.
_MOST_COMPARED: Final = 1000
# Where the s3 backend stores a Terraform workspace. The groups are bucket, workspace and key.
_S3_WORKSPACE: Final = re.compile(r"(s3://[^/]+/)env:/([^/]+)/(.+)")


@dataclass(frozen=True)
class GivenPlan:
    """A plan from any tool, and its state in Kilolock."""

    plan: PlanJson
    state: str
    slice_name: str
    # Kilolock has no such state yet.
    is_new: bool
    # The state has none of the IDs in the plan.
    is_unrelated: bool
    # The plan's unchanged objects that the state lacks, as in an outdated mirror.
    unstored: list[str]
    # The files of the plan's root module, if the command has found them.
    configuration: Configuration | None = None

    def describe_mismatch(self) -> str | None:
        """Say how the plan disagrees with the stored state, which the policies see instead."""
        if self.is_new:
            return f"{self.state} is checked as a new state"
        if self.is_unrelated:
            return as_warning(f"{self.state} shows none of its plan's IDs; check the name")
        if self.unstored:
            return as_warning(
                f"{self.state} lacks {listed(self.unstored, 3)}, which its plan has and the check"
                " did not see; repeat the import, or plan again"
            )
        return None

    def addresses_with(self, *actions: str) -> list[str]:
        """Return the stored addresses of the current objects that have one of some actions."""
        addresses = []
        for resource in stored_objects(self.plan):
            has_action = any(action in resource.change.actions for action in actions)
            if has_action and not resource.deposed:
                addresses.append(resource.previous_address or resource.address)
        return addresses


def compare_with_state(
    call: Call, plan: PlanJson, file: str, state: str, slice_name: str
) -> GivenPlan:
    """Compare a plan with its state. `file` names the plan in errors."""
    has_existing_objects = any(stored_objects(plan))
    (head,) = call("state_heads", states=[state], slices=[slice_name])
    is_new = head["version_no"] == 0
    if is_new and has_existing_objects:
        raise KilolockError(
            "state_not_found",
            f'state "{state}" not found, but {file} has existing objects; see kl list, or'
            " import the state with kl migrate from",
        )

    can_compare_ids = not is_new and not slice_name
    is_unrelated = can_compare_ids and not _shares_objects(call, state, plan, file)
    unstored = [] if is_new else _find_unstored(call, state, slice_name, plan)
    return GivenPlan(plan, head["name"], slice_name, is_new, is_unrelated, unstored)


def read_configuration(directory: Path) -> Configuration | None:
    """Return the files of an initialized root module. A plan's JSON lacks its `dynamic` blocks."""
    data = data_directory(directory)
    return Configuration(directory, data, tofu=uses_tofu(directory)) if data.is_dir() else None


def find_configuration(plan: PlanJson, directories: Iterable[Path]) -> Configuration | None:
    """Return the files of the first initialized root module that has the blocks of a plan."""
    for directory in directories:
        with suppress(KilolockError):  # it lacks a module, so the plan was not made there
            configuration = read_configuration(directory)
            if configuration and has_blocks_of(configuration, plan):
                return configuration
    return None


def _find_unstored(call: Call, state: str, slice_name: str, plan: PlanJson) -> list[str]:
    """Return the addresses that the plan leaves unchanged, but that the stored state lacks."""
    unchanged = {
        resource.address
        for resource in stored_objects(plan)
        if resource.change.actions == ("no-op",) and not resource.previous_address
    }
    try:
        rows = call("list_resources", state=state, slice=slice_name) if unchanged else []
    except KilolockError as exc:
        if exc.code != "unsupported_capability":  # an encrypted state has its own notice
            raise
        return []
    return sorted(unchanged - {row["address"] for row in rows})


def _shares_objects(call: Call, state: str, plan: PlanJson, file: str) -> bool:
    """Return False if the state has none of the plan's IDs. Raise if another workspace has more.

    All Terraform workspaces of a root module have one key in its backend block, so it is easy to
    name the wrong one.
    """
    ids = {}
    for resource in islice(stored_objects(plan), _MOST_COMPARED):
        if resource.type in TYPES_WITH_CONSTANT_ID:
            continue
        before = msgspec.json.decode(resource.change.before)
        if isinstance(before, dict) and isinstance(before.get("id"), str):
            ids[resource.previous_address or resource.address] = before["id"]
    if not ids:
        return True

    best, *_ = call("match_workspaces", state=state, ids=ids)
    if not best["is_given"]:
        raise KilolockError(
            "invalid_request",
            f"{file} has the objects of {best['state']}, and not of {state}; name that state",
        )
    return bool(best["equal_ids"])


def stored_objects(plan: PlanJson) -> Iterator[ResourceChange]:
    """Yield the changes, including no-ops, of the managed objects that predate the plan."""
    for resource in plan.resource_changes:
        is_added = resource.change.actions == ("create",) or resource.change.importing is not None
        if resource.mode == "managed" and not is_added:
            yield resource


def find_state(call: Call, name: str, plan: PlanJson) -> tuple[str, str]:
    """Return the state and the slice for a name, a state URL or an imported location."""
    may_be_new = not any(stored_objects(plan))
    if url := StateUrl.parse(name):
        return url.state, url.slice
    if "://" in name:
        return _imported_from(call, name, may_be_new=may_be_new), ""
    if name.startswith(("/", "./", "../")):  # no state has such a name
        return _imported_from(call, str(Path(name).resolve()), may_be_new=may_be_new), ""
    state, _, slice_name = name.partition("?slice=")
    return state, slice_name


def _imported_from(call: Call, location: str, *, may_be_new: bool) -> str:
    """Return the name of the state that was imported from a location.

    If there is none and the state `may_be_new`, infer the name that an import would give it.
    """
    origins = {str(row["name"]): row["origin"] for row in call("list_imports")}
    if location.startswith(("https://", "http://")):
        location = unquote(location.partition("?")[0])  # without a SAS token
    names = [name for name, origin in origins.items() if origin == location]
    names = names or [str(row["name"]) for row in call("imports_at", location=location)]
    if not names and may_be_new:
        inferred = _infer_name(location, origins)
        if inferred:
            return inferred
    if not names:
        raise KilolockError(
            "state_not_found",
            f"no state that you may read was imported from {location}; run kl migrate from, or"
            " give a name if the state is new",
        )
    if len(names) > 1:
        raise KilolockError(
            "invalid_request", f"{location} was imported as {listed(names, 3)}; name one of them"
        )
    return names[0]


def _infer_name(location: str, origins: dict[str, str]) -> str | None:
    """Name a state before its first apply, as the imports from the same source are named.

    If s3://b/live/app.tfstate is team/app, then s3://b/live/new.tfstate is team/new. The prefix
    matters, because it selects the environment and its policies.

    `origins` maps each imported state to its location. Return None if those states do not agree on
    a prefix, or if the name is taken.
    """
    if in_workspace := _S3_WORKSPACE.fullmatch(location):
        return _infer_workspace_name(in_workspace, origins)

    # Try each parent directory as the source of the import, the nearest first.
    parts = location.split("/")
    min_depth = 3 if "://" in location else 2  # the source has at least a bucket or a directory
    for depth in range(len(parts) - 1, min_depth - 1, -1):
        source = "/".join(parts[:depth]) + "/"
        prefixes = set()
        for name, origin in origins.items():
            ending = _name_below(source, origin)
            if origin.startswith(source) and f"/{name}".endswith(f"/{ending}"):
                prefixes.add(name.removesuffix(ending))
        if len(prefixes) == 1:
            name = prefixes.pop() + _name_below(source, location)
            return None if name in origins else name
    return None


def _name_below(source: str, location: str) -> str:
    path = location.removeprefix(source)
    return gcs_state_name(path) if location.startswith("gs://") else state_name(path)


def _infer_workspace_name(location: re.Match[str], origins: dict[str, str]) -> str | None:
    """Name a workspace in a bucket after the other workspaces of its key, or else of other keys."""
    bucket, workspace, key = location.groups()
    defaults = {}  # the bucket's imports, as if each were the default workspace of its key
    for name, origin in origins.items():
        if origin.startswith(bucket):
            defaults[re.sub(r"@[^@/]+$", "", name)] = _S3_WORKSPACE.sub(r"\1\3", origin)
    if len(set(map(environment_prefix, defaults))) > 1:
        return None  # the workspace may belong to any of these environments

    siblings = [name for name in defaults if defaults[name] == bucket + key]
    default_name = siblings[0] if siblings else _infer_name(bucket + key, defaults)
    name = f"{default_name}@{workspace}"
    return name if default_name and name not in origins else None
