"""Give each imported state to at most one directory, its owner.

`matching` has given each directory its candidates. Several directories have the same candidate
where a block leaves out its bucket, a -backend-config pattern is wide, or they share a key. If two
of them switched to that state, an apply in one would destroy the other's resources.

So `assign_states` removes the candidates that the evidence contradicts. One example is a *foreign*
state: the directory declares none of its resources. Directories that still share a state all stay
on their old backends. `_find_owner` ranks the evidence.
"""

import os
from collections import defaultdict
from collections.abc import Collection, Mapping, Sequence
from pathlib import Path

from pyengine.client.migration.sources.store import state_url
from pyengine.client.migration.switch.backends import OldRoot
from pyengine.client.migration.switch.contents import is_foreign
from pyengine.client.migration.switch.matching import Candidate
from pyengine.client.migration.switch.patterns import fill
from pyengine.client.migration.switch.unswitched import CannotSwitchError, Cause
from pyengine.client.migration.switch.value_files import names_in

# The root modules that may use one state, each with its candidate for that state.
CandidateByRoot = dict[OldRoot, Candidate]


def assign_states(roots: Sequence[OldRoot], switched: Mapping[str, Path]) -> None:
    """Reduce each root's candidates to its own states, or set its `problem`.

    `switched` has the directories that already use Kilolock, by the origins of their states.
    """
    taken = set(switched)
    for root in roots:
        taken.update(origin for origin in root.origins if not is_foreign(root, origin))
    for root in roots:
        _apply_overriding_patterns(root, taken)
        _drop_foreign_states(root)

    _drop_states_of_others(roots, switched)
    _drop_shared_empty_states(roots)
    _refuse_sharing(roots, switched)
    _refuse_wide_patterns(roots)


def _apply_overriding_patterns(root: OldRoot, taken: Collection[str]) -> None:
    """Add the states that a pattern names in place of the arguments in the backend block.

    One option applies to all directories, and the pipeline may override only some blocks. So the
    pattern counts only where it finds a state that fits, and that no other directory has `taken`.
    """
    backend = root.backend.overridden()
    if backend is None:
        return

    found = {}
    for candidate in backend.find_candidates():
        origin = candidate.match.origin
        if origin in root.origins or (origin not in taken and not is_foreign(root, origin)):
            found[origin] = candidate

    has_names = any(candidate.environment for candidate in found.values())
    # `{dir}/{env}.tfstate` names the environment of a lone state. `{env}.tfstate` fits any key.
    names_own_state = has_names and backend.has_directory_pattern
    finds_new_state = bool(found.keys() - set(root.origins))
    if not finds_new_state and not names_own_state:
        return

    if not root.candidates:
        root.unimported_location = root.backend.source.location
    for candidate in root.candidates:
        # A state that only the block names is kept beside those of the pattern.
        if candidate.match.origin not in found:
            candidate.environment = "default" if has_names else ""
            found[candidate.match.origin] = candidate
    root.backend = backend
    root.candidates = list(found.values())


def _drop_foreign_states(root: OldRoot) -> None:
    """Remove the candidates of whose resources the directory declares none."""
    foreign = [
        candidate for candidate in root.candidates if is_foreign(root, candidate.match.origin)
    ]
    root.candidates = [candidate for candidate in root.candidates if candidate not in foreign]
    for candidate in foreign:
        # The block, or one of the backend files, must not end up without any state.
        if not any(kept.file == candidate.file for kept in root.candidates):
            reason = f"it declares none of the resources and modules in {candidate.match.origin}"
            _refuse(root, reason, Cause.FOREIGN_STATE)


def _drop_states_of_others(roots: Sequence[OldRoot], switched: Mapping[str, Path]) -> None:
    """Remove the candidates that belong to another directory.

    All owners are chosen before any removal, because a root's other candidates count as evidence.
    """
    # For each root, the origins that it loses, with the directories that get them.
    lost: dict[OldRoot, dict[str, Path]] = defaultdict(dict)
    for origin, by_root in _candidates_by_origin(roots).items():
        owner = switched.get(origin) or _find_owner(by_root)
        explicit = [root.directory for root, candidate in by_root.items() if candidate.is_explicit]
        for root, candidate in by_root.items():
            if owner is None:
                # The owner is unknown, but is one of those that name the whole location.
                if explicit and not candidate.is_explicit:
                    lost[root][origin] = explicit[0]
            elif owner != root.directory and _evidently_does_not_use(root, candidate):
                lost[root][origin] = owner

    for root, owners in lost.items():
        root.candidates = [
            candidate for candidate in root.candidates if candidate.match.origin not in owners
        ]
        if not root.candidates:
            origin, owner = min(owners.items())
            _refuse(root, f"its key matches only {origin}, the state of {os.path.relpath(owner)}")


def _drop_shared_empty_states(roots: Sequence[OldRoot]) -> None:
    """Remove a shared, empty state from each root module that has another state.

    Directories that divide the workspaces of a key usually leave the default one empty.
    """
    for origin, by_root in _candidates_by_origin(roots).items():
        for root, candidate in by_root.items():
            is_unused = root.backend.imports.is_empty(origin) and len(root.candidates) > 1
            if is_unused and len(by_root) > 1:
                root.candidates.remove(candidate)


def _find_owner(by_root: CandidateByRoot) -> Path | None:
    """Return the one directory that the strongest evidence points to, or None for a tie.

    From strongest to weakest, the evidence is that a directory:

    1. names the state's whole location;
    2. has a [[root]] table with the state's address;
    3. has a variable file with the state's name, which not all the others have;
    4. is nearest to a backend file with the state's bucket, if none names the whole location.
    """
    explicit = {root: candidate for root, candidate in by_root.items() if candidate.is_explicit}
    eligible = explicit or by_root
    if len(eligible) == 1:
        return next(iter(eligible)).directory

    with_table = [root for root, candidate in eligible.items() if _has_table(root, candidate)]
    files = {root: _variable_files(root, candidate) for root, candidate in eligible.items()}
    common_files = set.intersection(*files.values())
    with_own_file = [root for root in eligible if files[root] - common_files]
    owners = with_table or with_own_file
    if len(owners) == 1:
        return owners[0].directory

    return None if explicit else _nearest_to_bucket(eligible)


def _nearest_to_bucket(by_root: CandidateByRoot) -> Path | None:
    """Return the one directory that is nearest to a backend file with the state's bucket."""
    # A directory without another state may well use this one, wherever its files are.
    without_alternative = [root for root in by_root if len(root.candidates) == 1]
    if len(without_alternative) > 1:
        return None

    # A directory that names another state explicitly ranks below all that do not.
    ranks = {}
    for root, candidate in by_root.items():
        names_another_state = any(other.is_explicit for other in root.candidates)
        ranks[root.directory] = (not names_another_state, root.backend.nearness(candidate))
    best = [directory for directory, rank in ranks.items() if rank == max(ranks.values())]
    return best[0] if len(best) == 1 else None


def _evidently_does_not_use(root: OldRoot, candidate: Candidate) -> bool:
    """Return whether a root module evidently does not use a state that another one owns.

    If it names the state's location, its tables or variable files must list only other states.
    """
    if not candidate.is_explicit:
        return True
    if any(table.address for table in root.declared):
        return not _has_table(root, candidate)
    has_own_file = any(
        path.is_relative_to(root.directory) for path in _variable_files(root, candidate)
    )
    others = (other for other in root.candidates if other is not candidate)
    return not has_own_file and any(_variable_files(root, other) for other in others)


def _has_table(root: OldRoot, candidate: Candidate) -> bool:
    """Return whether .kl.toml already gives a root module the address of a state."""
    imports = root.backend.imports
    urls = [
        state_url(imports.server, name) for name in imports.states_by_origin[candidate.match.origin]
    ]
    return any(table.address in urls for table in root.declared)


def _variable_files(root: OldRoot, candidate: Candidate) -> set[Path]:
    """Return the variable files that a root module has for the name of a state."""
    files = set(root.variable_files(candidate).certain)

    # A -var-file counts only if its name depends on the environment or the workspace.
    options = root.backend.options
    workspace = candidate.match.workspace
    values = {"env": candidate.environment or workspace, "workspace": workspace}
    for option in options.var_files:
        pattern = options.for_root(option, root.directory)
        name = fill(pattern, values)
        if name != pattern and (path := options.find_file(name, root.directory)):
            files.add(path)
    return files


def _refuse_sharing(roots: Sequence[OldRoot], switched: Mapping[str, Path]) -> None:
    """Refuse each root module that still has a state in common with another directory."""
    for origin, by_root in _candidates_by_origin(roots).items():
        directories = [root.directory for root in by_root]
        if origin in switched:
            directories.append(switched[origin])
        for root in by_root:
            if others := [directory for directory in directories if directory != root.directory]:
                reason = f"it shares its state with {os.path.relpath(others[0])}: {origin}"
                cause = Cause.SHARED_WORKSPACE if root.has_workspaces else Cause.AMBIGUOUS
                _refuse(root, reason, cause)


def _refuse_wide_patterns(roots: Sequence[OldRoot]) -> None:
    """Refuse a root module if one of its environments has the name of a directory without a key.

    `key={env}.tfstate` takes db.tfstate for an environment `db`. If kl does not know the key of the
    directory db/, that state is more likely that directory's.
    """
    keyless = [
        root.directory.name for root in roots if root.backend.lacks_key and not root.candidates
    ]
    for root in roots:
        for candidate in root.candidates:
            if names := names_in(candidate.environment, keyless):
                state = candidate.match.origin
                _refuse(root, f"its pattern matches {state}, which may be the state of {names[0]}")


def _candidates_by_origin(roots: Sequence[OldRoot]) -> dict[str, CandidateByRoot]:
    found: dict[str, CandidateByRoot] = defaultdict(dict)
    for root in roots:
        for candidate in root.candidates:
            found[candidate.match.origin][root] = candidate
    return found


def _refuse(root: OldRoot, reason: str, cause: Cause = Cause.AMBIGUOUS) -> None:
    """Keep a root module on its old backend. The first reason is the one that is reported."""
    root.problem = root.problem or CannotSwitchError(reason, cause)
