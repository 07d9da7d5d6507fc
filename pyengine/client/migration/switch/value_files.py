"""Infer which files a pipeline passes to Terraform, from their names, paths and contents.

`kl migrate switch` cannot see the pipeline. But it needs these files to find a root module's
states, and to list each state's `var_files` in .kl.toml. A *value file* is one of these, or both:

- a *backend file*, for -backend-config, such as prod.tfbackend;
- a *variable file*, for -var-file, such as prod.tfvars. It is *automatic* if Terraform loads it
  without that option, as it does terraform.tfvars in the root module's directory.

A file belongs to the first module above it. A file outside all modules is *shared*. The more
leading directories a file has in common with a root module, the *nearer* it is: live/prod.tfvars is
nearer to live/app than config/prod.tfvars is.
"""

import os
import re
from collections import defaultdict
from collections.abc import Collection, Iterable
from itertools import chain, groupby
from pathlib import Path
from typing import Final, NamedTuple

from pyengine.client.migration.switch.imports import Imports
from pyengine.client.migration.switch.sources import BUCKETS, LOCATION_ARGUMENTS
from pyengine.errors import KilolockError
from pyengine.hcl import literals
from pyengine.text.textfile import decode_leniently

_VARIABLE_ENDINGS: Final = (".tfvars", ".tfvars.json")
_ENDINGS: Final = (*_VARIABLE_ENDINGS, ".tfbackend", ".hcl", ".conf", ".config", ".backend")
_JSON_ENDINGS: Final = (".tfbackend.json", ".backend.json")
_AUTOMATIC: Final = re.compile(r"^terraform\.tfvars|\.auto\.tfvars")
# A word in a path that names no environment, such as `backend` or `tfvars`, with its separator.
_GENERIC_WORD: Final = re.compile(
    r"(?:^|[._-])(?:(?:tf)?(?:backend|state|var)s?|conf(?:ig)?s?|terraform|hcl|json|s3|gcs|azurerm)"
    r"(?![^._-])"
)


class InferredFiles(NamedTuple):
    """The variable files that seem to be for one state."""

    # In the order for -var-file, in which a later file overrides an earlier one.
    certain: list[Path]
    # These may be for another root module, so the user must decide.
    uncertain: list[Path]


class ValueFiles:
    """An index of the value files of a repository. Files are parsed on first use."""

    def __init__(
        self,
        paths: Collection[Path],
        modules: Collection[Path],
        roots: Collection[Path],
        imports: Imports,
    ) -> None:
        """Index the paths. `roots` are those of the `modules` that no other module calls."""
        self._modules = modules
        self._roots = roots
        self._imports = imports
        self._paths = sorted(filter(is_value_file, paths))
        # The module that each variable file belongs to, or None if the file is shared.
        self._variable_files = {
            path: self.module_of(path)
            for path in self._paths
            if path.name.endswith(_VARIABLE_ENDINGS)
        }

        # The files of any name, by the module that they are in. None stands for no module.
        self.by_module: dict[Path | None, list[Path]] = defaultdict(list)
        for _, group in groupby(paths, key=lambda path: path.parent):
            siblings = sorted(group)
            self.by_module[self.module_of(siblings[0])] += siblings
        # The files outside all modules whose names suggest backend arguments.
        self.shared_backend_files = [
            path for path in self.by_module[None] if "backend" in f"{path.parent.name}/{path.name}"
        ]

        # The caches of `_read` and `files_setting`.
        self._bodies: dict[Path, literals.Body] = {}
        self._files_by_argument: dict[str, dict[Path, str]] = {}

    def values(self, path: Path, *, strict: bool = False) -> dict[str, str]:
        """Return the string values that a file sets.

        A file that cannot be read or parsed is an error only with `strict`.
        """
        if strict:
            body = literals.parse(decode_leniently(path.read_bytes()), str(path))
        else:
            body = self._read(path)
        return {name: value for name, value in body.entries if isinstance(value, str)}

    def files_setting(self, argument: str) -> dict[Path, str]:
        """Return the files that set an argument, each with its value.

        An empty value does not count, nor does one that is to be filled in, such as "<BUCKET>".
        """
        if argument not in self._files_by_argument:
            found = {}
            for path in self._paths:
                value = self.values(path).get(argument)
                if value and "<" not in value:
                    found[path] = value
            self._files_by_argument[argument] = found
        return self._files_by_argument[argument]

    def module_of(self, path: Path) -> Path | None:
        """Return the directory of the module that a file belongs to, or None if it is shared."""
        return next((parent for parent in path.parents if parent in self._modules), None)

    def is_backend_file(self, path: Path) -> bool:
        """Return whether a value file is a backend file, judging by its name.

        A .tfvars file is one only if it says so, as backend.tfvars and backends/prod.tfvars do. The
        name of a module does not count: backend/ may hold the backend of an application.
        """
        name = path.name if path.parent in self._modules else f"{path.parent.name}/{path.name}"
        return not path.name.endswith(_VARIABLE_ENDINGS) or "backend" in name

    def nearest_buckets(self, directory: Path, backend: str, argument: str) -> dict[Path, str]:
        """Return the backend files that are nearest to a root module, each with its bucket.

        In a variable file, `bucket` may be any bucket. Such a file counts if its name says so, or
        if it or its counterpart for another environment names an imported bucket.
        """
        buckets = self.files_setting(argument)
        with_imported_bucket = [
            path for path, bucket in buckets.items() if self._imports.has_bucket(backend, bucket)
        ]

        def names_state_bucket(path: Path) -> bool:
            if self.is_backend_file(path):
                return True
            return any(are_counterparts(path, other) for other in with_imported_bucket)

        paths = list(filter(names_state_bucket, buckets))
        nearest = max((nearness(path, directory) for path in paths), default=0)
        return {path: buckets[path] for path in paths if nearness(path, directory) == nearest}

    def backend_file_of(self, directory: Path, environment: str) -> Path | None:
        """Return the nearest backend file with an environment's name, if there is exactly one."""
        paths: set[Path] = set()
        for argument in LOCATION_ARGUMENTS:
            paths.update(self.files_setting(argument))

        by_nearness = defaultdict(list)
        for path in paths:
            is_named = environment_of(path) == environment and self.is_backend_file(path)
            if is_named and self.module_of(path) in (None, directory):
                by_nearness[nearness(path, directory)].append(path)
        nearest = by_nearness[max(by_nearness, default=0)]
        return nearest[0] if len(nearest) == 1 else None

    def passable_to(self, directory: Path, declared: Collection[str]) -> Iterable[Path]:
        """Yield the files that a pipeline may pass to a root module with these variables."""
        for path, module in self._variable_files.items():
            if module not in (None, directory) or _is_automatic(path, directory):
                continue
            # An encrypted file has no entries that kl can see.
            is_opaque = not self._read(path).entries and path.is_file() and path.stat().st_size
            if self._holds_variables(path, declared) or (declared and is_opaque):
                yield path

    def own_variable_files(self, directory: Path) -> list[Path]:
        """Return the variable files in a root module that only a -var-file option loads."""
        paths = (path for path in self._usable(directory) if path.is_relative_to(directory))
        return [path for path in paths if not self.is_backend_file(path)]

    def variable_files(
        self,
        directory: Path,
        environment: str,
        declared: Collection[str],
        excluded: Collection[str | Path],
    ) -> InferredFiles:
        """Return the variable files of a root module's environment or workspace, the nearest last.

        A file outside the root module must set one of its `declared` variables. `excluded` has the
        path of its backend file, and the names of its other environments. A file is uncertain if
        another one is equally near, or if its path names a root module that is no sibling.
        """
        by_nearness = defaultdict(list)
        uncertain = []
        for path in self._usable(directory):
            if not _is_for_environment(path, directory, environment, excluded):
                continue
            is_own = path.is_relative_to(directory)
            if not is_own and not self._holds_variables(path, declared):
                continue
            other_roots = [] if is_own else self._other_roots(path, directory, environment)
            is_for_sibling = any(root.parent == directory.parent for root in other_roots)
            if not other_roots:
                by_nearness[nearness(path, directory)].append(path)
            elif not is_for_sibling:
                uncertain.append(path)

        for paths in by_nearness.values():
            if len(paths) > 1:
                uncertain += paths
        certain = [paths[0] for _, paths in sorted(by_nearness.items()) if len(paths) == 1]
        return InferredFiles(certain, uncertain)

    def sets_missing_variable(self, path: Path, directory: Path, required: Collection[str]) -> bool:
        """Return whether a variable file sets a required variable that no automatic file sets."""
        missing = set(required)
        for other in self._paths:
            if _is_automatic(other, directory):
                missing -= {name for name, _ in self._read(other).entries}
        return path.name.endswith(_VARIABLE_ENDINGS) and self._sets_any(path, missing)

    def _holds_variables(self, path: Path, declared: Collection[str]) -> bool:
        """Return whether a file sets a declared variable, and is not meant for the backend.

        A backend file may set `region`, too. It is recognized by a bucket that is no variable.
        """
        bucket_arguments = set(chain.from_iterable(BUCKETS.values())) - set(declared)
        is_for_backend = self.is_backend_file(path) and self._sets_any(path, bucket_arguments)
        return self._sets_any(path, declared) and not is_for_backend

    def _other_roots(self, path: Path, directory: Path, environment: str) -> list[Path]:
        """Return the root modules that a file's path fits better than it fits `directory`.

        For stacks/app, the file config/db/prod.tfvars gives stacks/db: the path has that root
        module's name, and shares a segment with it that stacks/app does not explain.
        """
        depth = nearness(path, directory)
        segments = set(path.parts[depth:]) - {environment}
        unexplained = segments - set(directory.parts[depth:])
        named_roots = (root for root in self._roots if root.name in segments)
        return [root for root in named_roots if unexplained.intersection(root.parts[depth:])]

    def _usable(self, directory: Path) -> Iterable[Path]:
        """Yield the non-automatic variable files: shared, of this module, or of one above it."""
        for path, module in self._variable_files.items():
            is_in_reach = module is None or directory.is_relative_to(module)
            if is_in_reach and not _is_automatic(path, directory):
                yield path

    def _sets_any(self, path: Path, variables: Collection[str]) -> bool:
        return any(name in variables for name, _ in self._read(path).entries)

    def _read(self, path: Path) -> literals.Body:
        """Parse a file once. Whatever cannot be read or parsed is left out."""
        if path not in self._bodies:
            try:
                # A .conf file with syntax errors belongs to another program.
                text = decode_leniently(path.read_bytes())
                recover = path.name.endswith(_VARIABLE_ENDINGS)
                self._bodies[path] = literals.parse(text, path.name, recover=recover)
            except (OSError, KilolockError):
                self._bodies[path] = literals.Body([])
        return self._bodies[path]


def is_value_file(path: Path) -> bool:
    """Return whether a file may hold variables or backend arguments."""
    return path.name.endswith(_ENDINGS + _JSON_ENDINGS) and not path.name.startswith(".")


def environment_of(path: Path) -> str:
    """Return `prod` for prod.tfvars, backend-prod.hcl and prod/config/backend.tfvars."""
    names = (_GENERIC_WORD.sub("", part).strip("._-") for part in reversed(path.parts))
    return next(filter(None, names), "")


def nearness(path: Path, directory: Path) -> int:
    """Return the depth of the deepest directory that contains both a file and a directory."""
    return len(Path(os.path.commonpath([path, directory])).parts)


def names_in(text: str, names: Iterable[str]) -> list[str]:
    """Return the names that are words of a text, such as `prod` in acme-prod-states."""
    return [name for name in names if re.search(rf"(?<![^\W_]){re.escape(name)}(?![^\W_])", text)]


def _is_for_environment(
    path: Path, directory: Path, environment: str, excluded: Collection[str | Path]
) -> bool:
    """Return whether a variable file's path names an environment, and nothing that is excluded."""
    stem = path.name.partition(".tfvars")[0]
    unshared_segments = path.parts[nearness(path, directory) :]
    if not {path, stem, *unshared_segments}.isdisjoint(excluded):
        return False
    if environment in (environment_of(path), stem):
        return True

    # Among the remaining files, app/prod/ANY.tfvars counts for the root module app. Outside that
    # directory, only prod/app.tfvars does.
    if path.parent.name == environment and not directory.is_relative_to(path.parent):
        return path.is_relative_to(directory) or stem == directory.name
    return False


def _is_automatic(path: Path, directory: Path) -> bool:
    return bool(_AUTOMATIC.search(path.name)) and path.parent == directory


def are_counterparts(first: Path, second: Path) -> bool:
    """Return whether two paths differ in at most one segment, as dev/s3.hcl and prod/s3.hcl do."""
    if len(first.parts) != len(second.parts):
        return False
    pairs = zip(first.parts, second.parts, strict=True)
    return sum(segment != other for segment, other in pairs) <= 1
