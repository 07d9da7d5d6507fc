"""Check that the imports found for a root module are all of its states, before it switches.

The switch replaces the backend block for every deployment environment at once. An environment that
it has overlooked would afterwards have no state, or run against another environment's. So each
check here looks for a sign of a missing or wrong state in the block, the options and the backend
files (the files for -backend-config). It raises CannotSwitchError, and the root module then stays
on its old backend.

`ownership` has already removed the candidates of other directories.
"""

import os
from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path

from pyengine.client.migration import remarks
from pyengine.client.migration.switch.matching import Candidate, OldBackend
from pyengine.client.migration.switch.patterns import placeholders
from pyengine.client.migration.switch.sources import ARGUMENTS
from pyengine.client.migration.switch.unswitched import CannotSwitchError, Cause


def require_complete(backend: OldBackend, candidates: Sequence[Candidate]) -> None:
    """Raise CannotSwitchError unless the candidates are all the states of the root module."""
    for name in ARGUMENTS[backend.kind]:
        if name in backend.block_arguments:
            _require_constant(backend, name)
    _require_keys(backend, candidates)
    _require_buckets(backend, candidates)
    _require_no_sibling_keys(backend)
    for candidate in candidates:
        _require_no_remarks(backend, candidate)
        if backend.kind == "azurerm":
            _require_colons(backend, candidate)


def require_no_hidden_buckets(backend: OldBackend, candidates: Sequence[Candidate]) -> None:
    """Raise CannotSwitchError if -prefix hides an import with the same key in another bucket."""
    imports = backend.imports
    if not imports.read_all or not backend.omitted_bucket_arguments:
        return
    has_pattern = any(map(placeholders, backend.option_arguments.values()))
    if has_pattern or backend.own_files_setting(backend.omitted_bucket_arguments[0]):
        return  # the pattern or the files list the root module's environments

    known_buckets = {candidate.match.bucket_path for candidate in candidates}
    without_prefix = replace(backend, imports=imports.read_all())
    for candidate in without_prefix.find_candidates():
        match = candidate.match
        if match.bucket_path not in known_buckets and match.origin not in imports.states_by_origin:
            reason = (
                f"its key also matches {match.origin}, which -prefix hides; leave that"
                " option out, or name its bucket in a backend file in this directory"
            )
            raise CannotSwitchError(reason, Cause.AMBIGUOUS)


def _require_no_remarks(backend: OldBackend, candidate: Candidate) -> None:
    """Refuse if the last import may lack a change of the state, or one of its workspaces."""
    match = candidate.match
    for remark in backend.imports.remarks:
        is_own = remark.origin == match.origin
        if is_own and remark.cause == remarks.Topic.LOCKED:
            reason = f"{remark.state} was locked at its last import ({remark.detail})"
            raise CannotSwitchError(reason, Cause.OUTDATED)
        if is_own and remark.cause in (remarks.Topic.NOT_UPDATED, remarks.Topic.EXCLUDED):
            reason = f"the last import did not update {remark.state} ({remark.detail})"
            raise CannotSwitchError(reason, Cause.OUTDATED)
        if is_own and remark.cause == remarks.Topic.LEFT:
            # The import has missed any destroy, so an apply would create the objects again.
            reason = (
                f"{remark.state} has left the source; if its objects were destroyed, run"
                f" kl delete {remark.state}, and otherwise restore {remark.origin}"
            )
            raise CannotSwitchError(reason, Cause.OUTDATED)

        if remark.cause in remarks.LEFT_OUT and match.has_workspace_at(remark.origin):
            reason = f"the last import left out {remark.origin}"
            raise CannotSwitchError(reason, Cause.NOT_IMPORTED)
        if remark.cause == remarks.Topic.NOT_LISTED and _hides_workspaces(remark, candidate):
            reason = (
                f"it may have workspaces in {remark.origin}, which the mirror could not list;"
                f" run kl migrate from {remark.source}"
            )
            raise CannotSwitchError(reason, Cause.NOT_IMPORTED)


def _hides_workspaces(unlisted: remarks.Remark, candidate: Candidate) -> bool:
    """Return whether the mirror of a state could not list the prefix of its workspaces."""
    match = candidate.match
    mirrored = unlisted.source.partition(" -prefix ")[0]
    workspace = match.source.having(workspace="any").location
    return match.origin.startswith(f"{mirrored}/") and workspace.startswith(unlisted.origin)


def _require_colons(backend: OldBackend, candidate: Candidate) -> None:
    """Refuse if a download has changed the colon in KEYenv:WORKSPACE, as it must on Windows."""
    start = f"{candidate.match.bucket_path}/{candidate.match.source.values['key']}env"
    for origin in backend.imports.states_by_origin:
        if not origin.startswith(start) or origin.startswith(f"{start}:"):
            continue
        # The key `app` has nothing to do with the key `appenvoy`.
        if start.endswith(".tfstateenv") or not origin.removeprefix(start)[:1].isalnum():
            reason = (
                f"{origin} may be one of its workspaces, without the colon of env:; run kl delete"
                " on the copies, and import the container's URL"
            )
            raise CannotSwitchError(reason, Cause.NOT_IMPORTED)


def _require_constant(backend: OldBackend, name: str) -> None:
    """Require that an argument of the block has the same value in every environment."""
    value = backend.block_arguments[name]
    if not isinstance(value, str | None):
        reason = f"its backend block has no constant {name}; pass a pattern with {{env}}"
        raise CannotSwitchError(reason, Cause.AMBIGUOUS)

    # Terraform would prefer the option, but one option applies to many root modules here.
    overrides = {"-backend-config": backend.option_arguments.get(name, value)}
    for path in _overriding_files(backend, name):
        if _configures_backend(backend, path):
            overrides[os.path.relpath(path)] = backend.files.values(path)[name]
    for option_or_file, override in overrides.items():
        if value not in (None, override):
            reason = f"{option_or_file} and its backend block set {name} differently"
            raise CannotSwitchError(
                f"{reason}; if both are in use, move the block's to a backend file"
            )


def _overriding_files(backend: OldBackend, argument: str) -> list[Path]:
    """Return the backend files that may override an argument of the block.

    These are the root module's own files, and those outside any module that have the block's key.
    """
    files = backend.files
    block_key = backend.block_arguments.get(backend.key_argument)
    paths = backend.own_files_setting(argument)
    for path, key in files.files_setting(backend.key_argument).items():
        if key != block_key or files.module_of(path) is not None:
            continue
        if files.is_backend_file(path) and path in files.files_setting(argument):
            paths.append(path)
    return paths


def _configures_backend(backend: OldBackend, path: Path) -> bool:
    """Return whether a file is for Terraform. Another program's may set `bucket` or `key`, too."""
    values = backend.files.values(path)
    arguments = {name: value for name, value in values.items() if name in ARGUMENTS[backend.kind]}
    if len(arguments) > 1 or "backend" in os.path.relpath(path, backend.directory):
        return True
    return any(backend.imports.matching(backend.source.having(workspace=None, **arguments)))


def _require_keys(backend: OldBackend, candidates: Sequence[Candidate]) -> None:
    """Require that the key is known, and that each backend file with a key names an import."""
    for file in backend.key_files():
        if not any(candidate.file == file for candidate in candidates):
            reason = f"the state that {os.path.relpath(file)} names was not imported"
            raise CannotSwitchError(reason, Cause.NOT_IMPORTED)

    if backend.source.unknown:
        for option in backend.options.backend_config:
            is_file = "=" not in option
            if is_file and not (backend.directory / option).exists():
                raise CannotSwitchError(f"its directory has no file {option}", Cause.NO_KEY)

    if not candidates and backend.lacks_key:
        raise CannotSwitchError(f"its backend block has no {backend.key_argument}", Cause.NO_KEY)


def _require_buckets(backend: OldBackend, candidates: Sequence[Candidate]) -> None:
    """Require at least one candidate, which is in the options' bucket if they name one."""
    omitted = backend.omitted_bucket_arguments
    passed = {name: value for name, value in backend.option_arguments.items() if name in omitted}
    constants = {name: value for name, value in passed.items() if not placeholders(value)}
    if not any(candidate.match.is_in_bucket(constants) for candidate in candidates):
        reason = f"no state that you can read was imported from {backend.source.location}"
        has_files = any(origin.startswith("/") for origin in backend.imports.states_by_origin)
        may_be_misnamed = has_files and backend.source.may_be_copied
        hint = "; name the copy after the bucket" if may_be_misnamed else ""
        raise CannotSwitchError(reason + hint, Cause.NOT_IMPORTED)

    has_explicit_state = any(candidate.is_explicit for candidate in candidates)
    if omitted and not passed and not has_explicit_state:
        _require_plausible_buckets(backend, candidates)


def _require_plausible_buckets(backend: OldBackend, candidates: Sequence[Candidate]) -> None:
    """Check the candidates of a root module that were found by their key alone.

    If backend files name buckets, the nearest ones must agree with the imports.
    """
    nearest = backend.nearest_buckets()
    if file := backend.file_with_unimported_bucket(nearest):
        reason = f"nothing was imported from {nearest[file]}, the bucket in "
        raise CannotSwitchError(reason + os.path.relpath(file), Cause.NOT_IMPORTED)

    for candidate in candidates:
        origin = candidate.match.origin
        if nearest and not backend.files_naming_bucket(candidate):
            problem = "no backend file near it does"
        elif not nearest and backend.imports.is_nested(candidate.match):
            problem = "that may be the end of a longer key; if it is not, pass its bucket"
        elif not nearest and origin in backend.imports.written_in_kilolock:
            problem = "some root module already writes that; if it is this one, pass its bucket"
        else:
            continue
        raise CannotSwitchError(f"its key matches {origin}, but {problem}", Cause.AMBIGUOUS)


def _require_no_sibling_keys(backend: OldBackend) -> None:
    """Refuse a -backend-config file outside the root module if a file beside it has a key, too.

    That file may be for another environment of this root module, or for another root module.
    """
    file = backend.option_key_file
    if not file or backend.files.module_of(file) == backend.directory:
        return
    for other in backend.files.files_setting(backend.key_argument):
        if other != file and other.parent == file.parent:
            reason = (
                f"{os.path.relpath(other)} may be another of its environments; pass"
                f" {backend.key_argument}=VALUE, with {{env}} if it has several"
            )
            raise CannotSwitchError(reason, Cause.AMBIGUOUS)
