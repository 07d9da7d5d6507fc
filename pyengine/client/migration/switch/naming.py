"""Name the deployment environments of a root module for `kl migrate switch`.

That command rewrites backend blocks, so that they use the states that were imported into Kilolock.
A root module with several states gets a [[root]] table in .kl.toml for each, and the tables need
distinct names. A state that a pattern such as `key={env}.tfstate` has found already has a name. Any
other is named after the backend file that selects it: prod.tfbackend gives `prod`. A directory's
only environment may stay unnamed, but it too takes the name of its backend file, unless the
directory's path already has that name.
"""

import os
from collections.abc import Sequence
from pathlib import Path

from pyengine.client.configuration.values.data_files import repository_of
from pyengine.client.migration.switch.matching import Candidate, OldBackend
from pyengine.client.migration.switch.unswitched import CannotSwitchError, Cause
from pyengine.client.migration.switch.value_files import environment_of
from pyengine.text.wording import listed


def name_environments(backend: OldBackend, candidates: Sequence[Candidate]) -> None:
    """Fill in the candidates' `file` and `environment`.

    Raises CannotSwitchError if the names do not tell the environments apart.
    """
    has_several = _has_several_environments(backend, candidates)
    names_in_path = _names_in_path(backend.directory)
    for candidate in candidates:
        files = backend.files_naming_bucket(candidate)
        if candidate.file is None and len(files) == 1:
            candidate.file = files[0]
        if candidate.environment or candidate.file is None:
            continue
        # The path is relative, so that app/backend.hcl does not name an environment `app`.
        name = environment_of(Path(os.path.relpath(candidate.file, backend.directory)))
        # Even a lone dev.tfbackend suggests other environments, unless the root module is in dev/.
        if has_several or name not in names_in_path:
            candidate.environment = name

    names = {(candidate.environment.lower(), candidate.match.workspace) for candidate in candidates}
    has_duplicate = len(names) < len(candidates)
    lacks_name = has_several and any(not candidate.environment for candidate in candidates)
    if has_duplicate or lacks_name:
        raise _ambiguous_names_error(backend, candidates)


def _has_several_environments(backend: OldBackend, candidates: Sequence[Candidate]) -> bool:
    """Return whether the imports or the files suggest more than one deployment environment."""
    selections = {(candidate.match.bucket_path, candidate.file) for candidate in candidates}
    if len(selections) > 1:
        return True

    # If the block omits the bucket, the nearest backend files in the directory tree supply it. One
    # whose bucket has no imports suggests an environment that is still to be migrated.
    nearest = backend.nearest_buckets()
    if len(nearest) > 1 and backend.file_with_unimported_bucket(nearest):
        return True

    # If -backend-config selects the state, and no workspaces explain several variable files, then
    # those files are probably for several environments.
    if backend.is_partial or backend.key_files():
        has_workspaces = any(candidate.match.workspace != "default" for candidate in candidates)
        return not has_workspaces and len(backend.files.own_variable_files(backend.directory)) > 1
    return False


def _names_in_path(directory: Path) -> set[str]:
    """Return the environments that a directory, or a parent in the repository, may stand for."""
    top = repository_of(directory) or Path.cwd()
    parents = (path for path in directory.parents if top in path.parents)
    return set(map(environment_of, [directory, *parents]))


def _ambiguous_names_error(
    backend: OldBackend, candidates: Sequence[Candidate]
) -> CannotSwitchError:
    """Return an error that suggests a pattern for the argument that seems to vary."""
    argument = backend.key_argument
    if backend.omitted_bucket_arguments and argument in backend.block_arguments:
        argument = backend.omitted_bucket_arguments[0]

    states = listed(
        [backend.imports.state_at(candidate.match.origin) for candidate in candidates], 3
    )
    reason = f"its backend matches {states}, and kl finds no environment's name for each"
    reason += f"; pass a pattern, as in '{argument}=acme-{{env}}'"
    return CannotSwitchError(reason, Cause.AMBIGUOUS)
