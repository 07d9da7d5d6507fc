"""Map the keys of an S3 bucket to state names and back, as Terraform's s3 backend lays them out.

The default workspace is at KEY, and any other at WORKSPACE_PREFIX/WORKSPACE/KEY. So the workspaces
of s3://BUCKET/PREFIX are usually outside PREFIX.
"""

import posixpath
from collections import defaultdict
from collections.abc import Collection, Container, Iterator, Mapping, Sequence
from typing import Final

from pyengine.client.migration.sources.store import (
    ListedFile,
    split_name,
    state_name,
    workspace_key,
)
from pyengine.client.terraform.backend import STATE_FILE

_UNNAMED: Final = frozenset({"", "env:/"})  # workspace prefixes that say nothing about a state


class KeyLayout:
    """The keys of the states below one prefix of a bucket, and of their workspaces."""

    def __init__(self, prefix: str, workspace_prefixes: Sequence[str]) -> None:
        self.prefix = f"{prefix.rstrip('/')}/" if prefix else ""
        # Terraform removes empty and "." parts from the key of a workspace, but from no other.
        self._clean_prefix = _directory(prefix)
        # Longest first, so that a key is matched with the most specific prefix.
        self.workspace_prefixes = sorted(
            set(map(_directory, workspace_prefixes)), key=len, reverse=True
        )

    def names(self, keys: Collection[str]) -> Iterator[tuple[str, str]]:
        """Yield the keys of this source, each with its state name.

        The workspace prefix is part of the name if the key alone does not identify a root module.
        """
        parts = {key: found for key in keys if (found := self._split(key, keys))}
        prefixes_by_path = defaultdict(set)
        for prefix, workspace, path in parts.values():
            if workspace:
                prefixes_by_path[path].add(prefix)

        for key, (prefix, workspace, path) in parts.items():
            is_ambiguous = path == STATE_FILE or len(prefixes_by_path[path]) > 1
            name_needs_prefix = is_ambiguous and prefix not in _UNNAMED
            yield key, state_name(prefix + path if name_needs_prefix else path, workspace)

    def keys_for(
        self, name: str, siblings: Sequence[ListedFile], origins: Mapping[str, str]
    ) -> list[str]:
        """Return the key for a state that has no object yet; several if it is ambiguous."""
        directory, workspace = split_name(name)
        prefixes, keys = self._backend_arguments_of(siblings)
        is_named_after_prefix = directory in self.workspace_prefixes and directory not in _UNNAMED
        if workspace and not keys and is_named_after_prefix:  # see `names`
            prefixes = {directory}
            keys = {f"{self.prefix}{STATE_FILE}"}
        if not keys:
            keys = {self.prefix + _key_like_origin(directory, origins)}
        if not workspace:
            return sorted(keys)

        workspace_keys = []
        for prefix in prefixes or self.workspace_prefixes:
            workspace_keys += [workspace_key(prefix, workspace, key) for key in keys]
        return sorted(workspace_keys)

    def _split(self, key: str, keys: Container[str]) -> tuple[str, str, str] | None:
        """Return a key's workspace prefix, workspace and path, or None if it is outside.

        With an empty workspace prefix, prod/KEY looks like any directory. It is the workspace prod
        only if the bucket also has KEY, or if KEY is below the source while prod/KEY is not.
        """
        is_inside = key.startswith(self.prefix)
        for prefix in self.workspace_prefixes:
            workspace, _, rest = key.removeprefix(prefix).partition("/")
            has_workspace = key.startswith(prefix) and workspace not in ("", ".", "..")
            is_rest_inside = rest and rest.startswith(self._clean_prefix)
            # Without a prefix, only the default key distinguishes a workspace from a directory.
            is_plain_directory = not prefix and is_inside and rest not in keys
            if has_workspace and is_rest_inside and not is_plain_directory:
                return prefix, workspace, rest.removeprefix(self._clean_prefix)
        return ("", "", key.removeprefix(self.prefix)) if is_inside else None

    def _backend_arguments_of(self, entries: Sequence[ListedFile]) -> tuple[set[str], set[str]]:
        """Return the values of `workspace_key_prefix` and of `key` that lead to some objects."""
        prefixes = set()
        keys = set()
        for entry in entries:
            _, workspace = split_name(entry.name)
            if not workspace:
                keys.add(posixpath.normpath(entry.key))
                continue
            for prefix in self.workspace_prefixes:
                if entry.key.startswith(f"{prefix}{workspace}/"):
                    prefixes.add(prefix)
                    keys.add(entry.key.removeprefix(f"{prefix}{workspace}/"))
                    break
        return prefixes, keys


def _directory(path: str) -> str:
    """Return a normalized path with a final slash, or an empty one."""
    clean = posixpath.normpath(path.strip("/"))
    return "" if clean == "." else f"{clean}/"


def _key_like_origin(directory: str, origins: Mapping[str, str]) -> str:
    """Return a root module's key in a new bucket, with the file name that it had in the old one."""
    parent = posixpath.dirname(directory.rstrip("/"))
    for origin in origins.values():
        key = posixpath.join(parent, posixpath.basename(origin))
        if origin.startswith("s3://") and split_name(state_name(key)) == (directory, ""):
            return key
    return directory + STATE_FILE
