"""Find the states of a root module among the imports, and name its environments."""

import os
import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from cli.migration.switch.imports import Imports, Match
from cli.migration.switch.left import Cause, LeftError
from cli.migration.switch.sources import ARGUMENTS, BUCKETS, KEYS, SourceState
from cli.migration.switch.value_files import (
    ValueFiles,
    environment_of,
    is_backend_file,
    nearness,
)
from pyengine.wording import listed


@dataclass
class Claim:
    """An import that a root module may use.

    is_named: the block, an option or its own file gives the whole location. file: the backend
    file that selects it. environment: "" if the directory has only one.
    """

    match: Match
    is_named: bool
    file: Path | None = None
    environment: str = ""


@dataclass
class OldBackend:
    """A backend block, with the options and files that complete it.

    written: its arguments. base: the directory being switched, where `{path}` begins.
    """

    kind: str
    directory: Path
    written: Mapping[str, Any]
    imports: Imports
    files: ValueFiles
    base: Path
    backend_config: Sequence[str]
    _options: dict[str, str] = field(default_factory=dict)
    _option_file: Path | None = None

    def __post_init__(self) -> None:
        places = {"{dir}": self.directory.name}
        places["{path}"] = os.path.relpath(self.directory, self.base)
        for option in self.backend_config:
            name, is_pair, value = option.partition("=")
            if not is_pair:
                path = Path(os.path.normpath(self.directory / option))
                if values := self.files.values(path):
                    self._options |= values
                    self._option_file = path if self._key in values else self._option_file
            elif "{" not in value or name not in self.written:  # a pattern only fills a gap
                for placeholder, text in places.items():
                    value = value.replace(placeholder, text)
                self._options[name] = value

    @property
    def source(self) -> SourceState:
        """Return the default workspace, as the block and the options name it."""
        return SourceState.of(self.kind, self.directory, {**self._options, **self.written})

    @property
    def lacks_key(self) -> bool:
        """Return whether only a pipeline knows the key."""
        return self._key in self.source.unknown

    def claims(self) -> list[Claim]:
        """Return every import that the block may name, also in buckets that no option names."""
        if files := self._key_files():
            return [claim for file in files for claim in self._claims_of(file)]
        return list(self._claims_of(None))

    def require_complete(self, claims: Sequence[Claim]) -> None:
        """Raise LeftError unless the claims are all states of the root module."""
        for name in ARGUMENTS[self.kind]:
            # Terraform would prefer the option, but one option applies to many root modules here.
            if name in self._options and self.written.get(name) not in (None, self._options[name]):
                raise LeftError(f"-backend-config and its backend block set {name} differently")
            if not isinstance(self.written.get(name, ""), str | None):
                raise LeftError(f"its backend block has no constant {name}")
        for file in self._key_files():
            if not any(claim.file == file for claim in claims):
                reason = f"the state that {os.path.relpath(file)} names was not imported"
                raise LeftError(reason, Cause.NOT_IMPORTED)
        if not claims and self.lacks_key:
            files = [each for each in self.backend_config if "=" not in each]
            absent = [each for each in files if not (self.directory / each).is_file()]
            hint = f", and its directory has no file {absent[0]}" if absent else ""
            raise LeftError(f"its backend block has no {self._key}{hint}", Cause.NO_KEY)
        is_chosen = bool(self._options.keys() & self._open_buckets)
        if not claims or (is_chosen and not any(map(self._is_chosen, claims))):
            reason = f"no state that you can read was imported from {self.source.location}"
            raise LeftError(reason, Cause.NOT_IMPORTED)
        if not is_chosen and not any(claim.is_named for claim in claims):
            self._require_nearest_buckets(claims)
        self._require_no_sibling_keys()

    def name_environments(self, claims: Sequence[Claim]) -> None:
        """Name each claim's environment, unless there is only one. Raises LeftError."""
        nearest = self._nearest_buckets()
        has_several = len({(claim.match.place, claim.file) for claim in claims}) > 1
        has_several |= len(nearest) > 1 and self._unimported(nearest) is not None
        for claim in claims:
            files = [path for path, bucket in nearest.items() if claim.match.is_in(bucket)]
            if claim.file is None and len(files) == 1:
                claim.file = files[0]
            if not claim.environment and has_several and claim.file:
                claim.environment = environment_of(claim.file)
            elif not claim.environment and self._open_buckets and not claim.file:
                bucket = "/".join(claim.match.place.split("/")[-len(BUCKETS[self.kind]) :])
                claim.environment = self.files.environment_in(bucket, self.directory)
        names = {(claim.environment.lower(), claim.match.workspace) for claim in claims}
        if len(names) < len(claims) or (has_several and any(not name for name, _ in names)):
            states = listed([self.imports.state_at(claim.match.origin) for claim in claims])
            reason = f"its backend matches {states}, and kl finds no environment's name for each"
            if self._open_buckets:
                reason += f"; pass a pattern, as in '{self._open_buckets[0]}=acme-{{env}}'"
            raise LeftError(reason, Cause.AMBIGUOUS)

    def nearness(self, claim: Claim) -> int:
        """Return how near the root module is to a backend file with a claim's bucket."""
        files = (path for path, name in self._nearest_buckets().items() if claim.match.is_in(name))
        return max((nearness(path, self.directory) for path in files), default=0)

    @property
    def _key(self) -> str:
        return KEYS[self.kind]

    @property
    def _open_buckets(self) -> list[str]:
        """Return the bucket arguments that the block leaves out."""
        return [name for name in BUCKETS[self.kind] if name not in self.written]

    def _claims_of(self, file: Path | None) -> Iterator[Claim]:
        own = self.files.values(file) if file else {}
        options = self._options | own
        templates = {n: options[n] for n in ARGUMENTS[self.kind] if "{env}" in options.get(n, "")}
        patterns = {name: _pattern(text) for name, text in templates.items()}
        source = SourceState.of(self.kind, self.directory, {**options, **self.written})
        if self._key in source.unknown:
            return
        # An option that names one bucket must not hide the directory's other environments.
        unknown = {*self._open_buckets} - own.keys() | patterns.keys()
        general = source.having(workspace=None, **dict.fromkeys(unknown))
        for match in self.imports.matching(general, patterns):
            found = {_environment(match, name, text) for name, text in templates.items()}
            if len(found) <= 1 and "" not in found:
                is_named = not patterns and not source.unknown and match.is_in(*source.buckets)
                yield Claim(match, is_named, file, "".join(found))

    def _is_chosen(self, claim: Claim) -> bool:
        """Return whether a claim is in the bucket of the options, as far as its origin tells."""
        values = [self._options[name] for name in self._open_buckets if name in self._options]
        if self.source.is_copied and len({claim.match.place for claim in self.claims()}) == 1:
            values = [value for value in values if self.imports.has_bucket(self.kind, value)]
        return bool(claim.environment or claim.file) or claim.match.is_in(*values)

    def _key_files(self) -> list[Path]:
        """Return the root module's own backend files with a key, if one names an import."""
        if self._key in self.written or (self._key in self._options and not self._option_file):
            return []
        names_file = any("=" not in each for each in self.backend_config)
        if (names_file or self.kind == "local") and not self._option_file:
            return []
        files = filter(is_backend_file, self.files.setting(self._key))
        found = {path for path in files if self.files.module_of(path) == self.directory}
        found.update(filter(None, [self._option_file]))
        return sorted(found) if any(any(self._claims_of(path)) for path in found) else []

    def _require_no_sibling_keys(self) -> None:
        """Outside the root module, the neighbours of a file may be for it or for others."""
        if (file := self._option_file) and self.files.module_of(file) != self.directory:
            for other in self.files.setting(self._key):
                if other != file and other.parent == file.parent:
                    reason = (
                        f"{os.path.relpath(other)} may be another of its environments; pass"
                        f" {self._key}=VALUE, with {{env}} if it has several"
                    )
                    raise LeftError(reason, Cause.AMBIGUOUS)

    def _nearest_buckets(self) -> dict[Path, str]:
        if not self._open_buckets or self._key_files():
            return {}
        found = self.files.nearest_buckets(self.directory, self.kind, self._open_buckets[0])
        is_unnamed_copy = self.source.is_copied and len(found) == 1 and self._unimported(found)
        return {} if is_unnamed_copy else found

    def _unimported(self, files: Mapping[Path, str]) -> Path | None:
        missing = (p for p, name in files.items() if not self.imports.has_bucket(self.kind, name))
        return next(missing, None)

    def _require_nearest_buckets(self, claims: Sequence[Claim]) -> None:
        nearest = self._nearest_buckets()
        if file := self._unimported(nearest):
            reason = f"nothing was imported from {nearest[file]}, the bucket in "
            raise LeftError(reason + os.path.relpath(file), Cause.NOT_IMPORTED)
        for claim in claims if nearest else ():
            if not any(map(claim.match.is_in, nearest.values())):
                reason = f"its key matches {claim.match.origin}, but no backend file near it does"
                raise LeftError(reason, Cause.AMBIGUOUS)


def _pattern(text: str) -> str:
    return "[^/]+".join(map(re.escape, text.split("{env}")))


def _environment(match: Match, name: str, template: str) -> str:
    """Return the value of {env} in one argument, or "" if the argument does not fit."""
    first, *rest = map(re.escape, template.split("{env}"))
    pattern = f"{first}(?P<env>[^/]+)" + "(?P=env)".join(rest)
    # The bucket of a copy shows only in its path.
    value = match.source.values[name]
    for text in [value] if value else match.place.split("/")[-2:]:
        if found := re.fullmatch(pattern, text):
            return found["env"]
    return ""
