"""The values that the placeholders of -var and -var-file have for one state.

`kl migrate switch` accepts {env}, {workspace}, {backend.ARGUMENT}, and the *parts* of an
environment's name that a pattern defines: `-name '{app}-{env}'` splits shop-prod into two parts.

While a root module switches, the values come from its backend block. After an earlier switch that
block is gone. They then come from the name of the state's [[root]] table, the old backend files,
and the state's origin.
"""

import os
import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace
from itertools import permutations
from pathlib import Path

from pyengine.client.migration.switch.matching import Candidate, OldBackend
from pyengine.client.migration.switch.options import SwitchOptions
from pyengine.client.migration.switch.patterns import fill, placeholders, splits
from pyengine.client.migration.switch.sources import BUCKETS, LOCATION_ARGUMENTS, location_of
from pyengine.client.migration.switch.tables import Table
from pyengine.client.migration.switch.unswitched import CannotSwitchError, Cause
from pyengine.client.migration.switch.value_files import ValueFiles, environment_of


@dataclass(frozen=True)
class Environment:
    """What kl knows about the way in which the pipeline selects one state."""

    # The deployment environment, or else the workspace. "default" means that it has no name.
    name: str
    workspace: str
    # The arguments of the old backend.
    arguments: Mapping[str, object]
    # Each way in which the patterns of -backend-config split the state's location.
    parts: Sequence[dict[str, str]] = field(default_factory=list)
    # An earlier switch has joined the name from parts that this command does not describe.
    is_joined: bool = False
    # The user may mean the workspace by {env}. See `with_ambiguities`.
    is_ambiguous: bool = False
    # The state has neither resources nor outputs.
    is_empty: bool = False

    @classmethod
    def of_candidate(cls, candidate: Candidate, backend: OldBackend) -> "Environment":
        """Describe a state of a root module that switches now."""
        match = candidate.match
        name = candidate.environment
        if not name and candidate.file and match.workspace == "default":
            name = environment_of(Path(os.path.relpath(candidate.file, backend.directory)))

        # Each update overrides the less reliable values before it.
        arguments: dict[str, object] = {}
        # A copy of a bucket is in directories that are named after it.
        directories = reversed(match.bucket_path.split("/"))
        arguments.update(zip(reversed(BUCKETS[backend.kind]), directories, strict=False))
        arguments.update(backend.arguments_with(candidate.file))
        arguments.update({key: value for key, value in match.source.values.items() if value})

        is_empty = backend.imports.is_empty(match.origin)
        return cls(
            name or match.workspace, match.workspace, arguments, candidate.parts, is_empty=is_empty
        )

    @classmethod
    def of_switched(
        cls, table: Table, state: str, origin: str, options: SwitchOptions, files: ValueFiles
    ) -> "Environment":
        """Describe a state of a root module that has switched earlier."""
        workspace = _workspace_of(table, state, origin)
        name = table.name.removesuffix(f"-{workspace}") or "default"
        arguments: dict[str, object] = {}
        if file := files.backend_file_of(table.directory, name):
            arguments.update(files.values(file))
        if origin.startswith("s3://"):
            bucket, key = origin.removeprefix("s3://").split("/", 1)
            if workspace != "default":
                # The object is at PREFIX/WORKSPACE/KEY.
                key = f"/{key}".partition(f"/{workspace}/")[2]
            arguments.update(bucket=bucket, key=key)

        parts: list[dict[str, str]] = [{}]
        for option in options.backend_config:
            argument, is_pair, pattern = options.for_root(option, table.directory).partition("=")
            if is_pair and argument not in LOCATION_ARGUMENTS:
                arguments[argument] = pattern
            elif found := match_origin(argument, pattern, origin, parts):
                parts = found
                arguments.setdefault(argument, fill(pattern, found[0]))

        # A pattern that is meant for other root modules may fit this location by chance.
        parts = [split for split in parts if _spells_name(split, name)]
        is_joined = "-" in name and not (parts or file) and name not in origin
        return cls(name, workspace, arguments, parts, is_joined)

    def expand(self, text: str, name_patterns: Sequence[str]) -> str | None:
        """Fill in the placeholders of a text, or return None if this state lacks one of them.

        Raises CannotSwitchError if the text needs a part of a name that has no unique split.
        """
        values = {"workspace": self.workspace}
        for argument, value in self.arguments.items():
            if isinstance(value, str) and not placeholders(value):
                values[f"backend.{argument}"] = value

        needed = set(placeholders(text))
        # All placeholders but {workspace} and {backend.ARGUMENT} come from the name.
        needs_name = any("." not in placeholder for placeholder in needed - {"workspace"})
        if needs_name and self.name != "default":
            values |= {"env": self.name} | self._split_name(name_patterns)
        return fill(text, values) if needed <= values.keys() else None

    def _split_name(self, patterns: Sequence[str]) -> dict[str, str]:
        """Return the name's parts, by the first -name that fits, or else by -backend-config."""
        ways = list(self.parts)
        for pattern in patterns:
            if found := list(splits(pattern, self.name, {})):
                ways = found
                break
        else:
            if patterns:
                raise CannotSwitchError(f"its environment {self.name} fits no -name", Cause.NAME)
            if self.is_ambiguous:
                raise CannotSwitchError(
                    f"{{env}} would be {self.name} in the workspace {self.workspace}; use"
                    " {workspace}, or confirm that with -name '{env}'",
                    Cause.NAME,
                )
            if self.is_joined:
                reason = f"its name {self.name} has parts; repeat the -backend-config, or add -name"
                raise CannotSwitchError(reason, Cause.NAME)
        if len(ways) > 1:
            raise CannotSwitchError(
                f"its environment {self.name} can be split in several ways", Cause.NAME
            )
        return ways[0] if ways else {}


def with_ambiguities(
    environments: Sequence[Environment], options: SwitchOptions
) -> list[Environment]:
    """Mark the states of one root module for which {env} could also mean the workspace.

    A backend file that has only named workspaces, such as nonprod.tfbackend, may not name an
    environment at all. An option that uses {workspace}, or a pattern, shows what the user means.
    """
    if "workspace" in placeholders(" ".join([*options.variables, *options.var_files])):
        return list(environments)

    in_use = [environment for environment in environments if not environment.is_empty]
    with_default_workspace = {
        environment.name for environment in in_use if environment.workspace == "default"
    }
    if len({environment.name for environment in in_use}) == 1 and len(in_use) > 2:
        with_default_workspace.clear()  # only the workspaces tell these states apart

    marked = []
    for environment in environments:
        is_clear = (
            environment.workspace in (environment.name, "default")
            or environment.name in with_default_workspace
            or any(environment.parts)
        )
        marked.append(replace(environment, is_ambiguous=not is_clear))
    return marked


def match_origin(
    argument: str, pattern: str, origin: str, known: Sequence[dict[str, str]]
) -> list[dict[str, str]]:
    """Return the ways in which a backend argument fits a location whose backend block is gone.

    Each result extends one of the `known` sets of parts, which other arguments have given.
    """
    pattern = pattern.strip("/")
    # azurerm appends the workspace to the key.
    segments = re.sub(r"(?<!/)env:[^/]+$", "", location_of(origin)).split("/")
    length = pattern.count("/") + 1
    if argument in ("key", "path"):
        texts = ["/".join(segments[-length:])]
    elif argument == "prefix":
        texts = ["/".join(segments[-length - 1 : -1])]
    elif argument == "bucket" and origin.startswith(("s3://", "gs://")):
        texts = [segments[2]]
    else:
        # The argument has no fixed position, so try each one.
        texts = ["/".join(segments[start : start + length]) for start in range(len(segments) - 1)]

    found: list[dict[str, str]] = []
    for parts in known:
        for text in dict.fromkeys(texts):
            found += splits(pattern, text, parts)
    return found


def _spells_name(parts: Mapping[str, str], name: str) -> bool:
    """Return whether the values of the parts, joined by hyphens in some order, are a name."""
    return name in map("-".join, permutations(parts.values()))


def _workspace_of(table: Table, state: str, origin: str) -> str:
    """Return the former workspace of a switched state."""
    if "@" in state:
        return state.rpartition("@")[2]
    # The file of a gcs workspace has the workspace's name, and so does its table.
    stem = Path(origin).stem
    if origin.startswith("/") and stem == table.name:
        return stem
    return table.variables.get("terraform_workspace") or table.variables.get("workspace", "default")
