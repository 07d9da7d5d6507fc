"""Find the imported states that a root module's old backend can name.

A backend block is often partial: the pipeline adds the bucket or the key with -backend-config, as a
value or in a backend file such as prod.tfbackend. `kl migrate switch` cannot see the pipeline. So
it combines the block with the user's options and the repository's backend files, and compares the
result with the origins of the states.

Each import that fits is a candidate. For example, a block with only `key = "app.tfstate"` has the
candidates s3://acme-dev/app.tfstate and s3://acme-prod/app.tfstate, and their workspaces. The
search is wide, so that no environment is overlooked. Afterwards, `ownership` removes the states of
other directories, and `completeness` checks that no state is missing.

"Bucket" and "key" stand for the corresponding arguments of any backend; see `sources`. A *pattern*
is an option's value with placeholders, such as `{dir}/{env}.tfstate`.
"""

import os
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any, Final

from pyengine.client.migration.switch.imports import Imports, Match
from pyengine.client.migration.switch.options import DIRECTORY_PLACEHOLDERS, SwitchOptions
from pyengine.client.migration.switch.patterns import as_regex, placeholders
from pyengine.client.migration.switch.sources import ARGUMENTS, BUCKETS, KEYS, SourceState
from pyengine.client.migration.switch.value_files import ValueFiles, nearness

_PREFIX_ARGUMENT: Final = "workspace_key_prefix"
_DEFAULT_PREFIX: Final = "env:"


@dataclass
class Candidate:
    """An import that a root module may use, because its backend can name that location."""

    match: Match
    # The block, an option or the root module's own file gives the whole location. Otherwise, the
    # import only fits a pattern, or has the right key in some bucket.
    is_explicit: bool
    # The backend file that selects this state.
    file: Path | None = None
    # The name of its deployment environment, or "" if the directory has only one.
    environment: str = ""
    # The values of the placeholders with which the -backend-config patterns spell its location,
    # such as [{"env": "prod"}]. There are several entries if the patterns fit in several ways.
    parts: list[dict[str, str]] = field(default_factory=list)


@dataclass
class OldBackend:
    """A backend block, with the options and files that complete it."""

    # The backend's type, such as "s3".
    kind: str
    directory: Path
    block_arguments: dict[str, Any]
    imports: Imports
    files: ValueFiles
    options: SwitchOptions
    # The arguments from -backend-config. {dir} and {path} are filled in; other placeholders remain.
    option_arguments: dict[str, str] = field(init=False, default_factory=dict)
    # The last file among the -backend-config options that sets the key.
    option_key_file: Path | None = field(init=False, default=None)

    def __post_init__(self) -> None:
        # `bucket = ""` leaves the value to the pipeline. An empty string is a real value only where
        # it replaces a default, as in `workspace_key_prefix = ""`.
        defaults = ARGUMENTS[self.kind]
        self.block_arguments = {
            name: value
            for name, value in self.block_arguments.items()
            if value != "" or defaults.get(name)
        }

        for option in self.options.backend_config:
            name, is_pair, value = option.partition("=")
            if not is_pair:
                self._read_option_file(option)
            elif not self._is_overriding_pattern(option):
                self.option_arguments[name] = self.options.for_root(value, self.directory)
                if placeholders(self.option_arguments[name]):
                    # The pattern stands for the block's argument, if that uses a variable.
                    self.block_arguments.pop(name, None)

    def find_candidates(self) -> list[Candidate]:
        """Return every import that the block may name, also in buckets that no option names."""
        if key_files := self.key_files():
            candidates: list[Candidate] = []
            for file in key_files:
                candidates += self._candidates_with(file)
            return candidates

        # A backend file without a key may still say where the workspaces are.
        nearby_files = [*self.own_files_setting(_PREFIX_ARGUMENT), *self.nearest_buckets()]
        prefixes = {
            self.files.values(path).get(_PREFIX_ARGUMENT, _DEFAULT_PREFIX) for path in nearby_files
        }
        by_origin = {}
        for prefix in [_DEFAULT_PREFIX, *sorted(prefixes)]:
            for candidate in self._candidates_with(None, prefix):
                by_origin[candidate.match.origin] = candidate
        return list(by_origin.values())

    def overridden(self) -> "OldBackend | None":
        """Return the backend as it is if the options replace the block's constant arguments.

        Return None if no pattern would replace one.
        """
        if not any(map(self._is_overriding_pattern, self.options.backend_config)):
            return None
        replaced = {option.partition("=")[0] for option in self.options.backend_config}
        kept = {name: value for name, value in self.block_arguments.items() if name not in replaced}
        return replace(self, block_arguments=kept)

    def arguments_with(self, file: Path | None) -> dict[str, Any]:
        """Return the arguments of the block, the options without patterns, and a backend file."""
        constants = {
            name: value for name, value in self.option_arguments.items() if not placeholders(value)
        }
        return self.block_arguments | constants | (self.files.values(file) if file else {})

    @property
    def key_argument(self) -> str:
        """Return the name of the argument that is this backend's key: key, prefix or path."""
        return KEYS[self.kind]

    @property
    def omitted_bucket_arguments(self) -> list[str]:
        """Return the names of the bucket arguments that the block leaves out, outermost first."""
        return [name for name in BUCKETS[self.kind] if name not in self.block_arguments]

    @property
    def has_directory_pattern(self) -> bool:
        """Return whether the options use {dir} or {path}, and so differ for each directory."""
        names = placeholders(" ".join(self.options.backend_config))
        return not DIRECTORY_PLACEHOLDERS.isdisjoint(names)

    @property
    def is_partial(self) -> bool:
        """Return whether the block alone names no state."""
        return bool(SourceState.of(self.kind, self.directory, self.block_arguments).unknown)

    @property
    def source(self) -> SourceState:
        """Return the default workspace, as the block and the options name it."""
        arguments = self.option_arguments | self.block_arguments
        return SourceState.of(self.kind, self.directory, arguments)

    @property
    def lacks_key(self) -> bool:
        """Return whether neither the block nor an option gives the key."""
        # The prefix of gcs is optional, but an empty block most likely leaves it to the pipeline.
        is_empty_gcs = self.kind == "gcs" and not self.block_arguments and not self.option_arguments
        return is_empty_gcs or self.key_argument in self.source.unknown

    def own_files_setting(self, argument: str) -> list[Path]:
        """Return the backend files in this root module that set an argument."""
        files = filter(self.files.is_backend_file, self.files.files_setting(argument))
        return [path for path in files if self.files.module_of(path) == self.directory]

    def key_files(self) -> list[Path]:
        """Return the backend files that supply the key, provided that one of them names an import.

        These are the root module's own files, and the one that -backend-config names.
        """
        if self.key_argument in self.block_arguments:
            return []
        if not self.option_key_file:
            has_key_option = self.key_argument in self.option_arguments
            has_file_option = any("=" not in option for option in self.options.backend_config)
            if has_key_option or has_file_option or self.kind == "local":
                return []

        paths = set(self.own_files_setting(self.key_argument))
        if self.option_key_file:
            paths.add(self.option_key_file)
        names_an_import = any(any(self._candidates_with(path)) for path in paths)
        return sorted(paths) if names_an_import else []

    def nearest_buckets(self) -> dict[Path, str]:
        """Return the nearest backend files that supply an omitted bucket, each with its bucket."""
        if not self.omitted_bucket_arguments:
            return {}
        argument = self.omitted_bucket_arguments[0]
        if not set(self.key_files()).isdisjoint(self.files.files_setting(argument)):
            return {}  # the files with the keys have the buckets, too
        return self.files.nearest_buckets(self.directory, self.kind, argument)

    def files_naming_bucket(self, candidate: Candidate) -> list[Path]:
        """Return those of the nearest backend files that name a candidate's bucket."""
        paths = []
        for path, bucket in self.nearest_buckets().items():
            if candidate.match.is_in_bucket({self.omitted_bucket_arguments[0]: bucket}):
                paths.append(path)
        return paths

    def nearness(self, candidate: Candidate) -> int:
        """Return how near a backend file with a candidate's bucket is. Higher is nearer."""
        paths = self.files_naming_bucket(candidate)
        return max((nearness(path, self.directory) for path in paths), default=0)

    def file_with_unimported_bucket(self, buckets: Mapping[Path, str]) -> Path | None:
        """Return the first of these backend files from whose bucket nothing was imported."""
        for path, bucket in buckets.items():
            if not self.imports.has_bucket(self.kind, bucket):
                return path
        return None

    def _read_option_file(self, name: str) -> None:
        """Take the arguments from a -backend-config file, if this root module has that file."""
        path = Path(os.path.normpath(self.directory / name))
        if path.exists():
            values = self.files.values(path, strict=True)
            self.option_arguments |= values
            if self.key_argument in values:
                self.option_key_file = path

    def _is_overriding_pattern(self, option: str) -> bool:
        """Return whether an option is a pattern for an argument that is constant in the block."""
        name, _, value = option.partition("=")
        return bool(placeholders(value)) and isinstance(self.block_arguments.get(name), str)

    def _candidates_with(
        self, file: Path | None, workspace_prefix: str = _DEFAULT_PREFIX
    ) -> Iterator[Candidate]:
        """Yield the imports that the block names with the options and one backend file."""
        file_arguments = self.files.values(file) if file else {}
        passed = {_PREFIX_ARGUMENT: workspace_prefix} | self.option_arguments | file_arguments
        source = SourceState.of(self.kind, self.directory, {**passed, **self.block_arguments})
        if self.key_argument in source.unknown:
            return

        patterns = {}
        for name, value in self.option_arguments.items():
            selects_state = name in ARGUMENTS[self.kind] and name not in file_arguments
            if selects_state and placeholders(value):
                patterns[name] = value
        regexes = {name: as_regex(pattern) for name, pattern in patterns.items()}

        # Search every bucket, unless the block or the file names one. An option that names one
        # bucket must not hide the directory's other environments.
        wildcards = (set(self.omitted_bucket_arguments) - file_arguments.keys()) | patterns.keys()
        search = source.having(workspace=None, **dict.fromkeys(wildcards))
        for match in self.imports.matching(search, regexes):
            if not patterns:
                is_explicit = not source.unknown and match.is_in_bucket(source.values)
                yield Candidate(match, is_explicit, file)
            elif parts := _split_location(match, patterns):
                name = "-".join(parts[0].values())
                yield Candidate(match, is_explicit=False, file=file, environment=name, parts=parts)


def _split_location(match: Match, patterns: Mapping[str, str]) -> list[dict[str, str]]:
    """Return each set of placeholder values with which all arguments' patterns fit an import."""
    ways: list[dict[str, str]] = [{}]
    for argument, pattern in patterns.items():
        extended = []
        for known in ways:
            extended += match.splits(argument, pattern, known)
        ways = extended
    return ways
