"""kl refresh in root modules that keep their states in a bucket or in HCP Terraform.

Their states are imports, so the command's own settings name the server or the database, and
roots/discovering/mirrored.py finds the states there.
"""

import os
from collections import Counter
from collections.abc import Callable, Sequence
from dataclasses import replace
from pathlib import Path
from typing import Final

from pyengine.client.configuration.files.checkout import Checkout
from pyengine.client.connections import ServerClient
from pyengine.client.migration.records import BackendState, read_imports
from pyengine.client.migration.sources.kinds import names_mirrored_state
from pyengine.client.refreshing.one_root import refresh_mirrored_module
from pyengine.client.refreshing.summary import Use
from pyengine.client.reporter import Reporter
from pyengine.client.roots.discovering import mirrored
from pyengine.client.roots.discovering.mirrored import NotCoveredError
from pyengine.client.roots.discovering.repository import Repository
from pyengine.client.roots.root import DiscoveredRoot
from pyengine.client.terraform import flags as terraform_flags
from pyengine.errors import KilolockError
from pyengine.refresh.result import Options, Result
from pyengine.settings import Settings

# With these errors, there is no mirror that the user could mean.
_NO_MIRROR: Final = ("invalid_configuration", "forbidden")


def find_old_backend(flags: Sequence[str]) -> Checkout | None:
    """Return this directory's configuration, if its backend is one that kl can mirror."""
    try:
        checkout = Checkout(Path.cwd(), flags)
        kind, _ = checkout.backend() or ("local", {})
    except (OSError, KilolockError):  # a refresh by name works in any directory
        return None
    return checkout if names_mirrored_state(kind) else None


def find_own_state(
    reporter: Reporter, use: Use, checkout: Checkout, named: str | None, workspace: str | None
) -> BackendState | None:
    """Return the mirrored state to refresh with this directory's provider blocks, if any.

    `workspace` is that of a [[root]] table, and replaces the one that Terraform has selected.
    """
    has_table = workspace is not None
    workspace = workspace or mirrored.selected_workspace(checkout.directory)

    async def find(client: ServerClient) -> BackendState:
        imports = await read_imports(client, "")
        finder = mirrored.StateFinder(client, imports)
        states = await finder.find(checkout, workspace, has_table=has_table)
        if named:
            states = [state for state in states if state.name == named]
        else:
            states = [state for state in states if state.is_named(workspace)]
        if not states:
            raise NotCoveredError(f"its backend has no mirrored state for {named or workspace}")
        if len(states) > 1:
            raise NotCoveredError("its state was imported several times; name one of them")
        mirrored.require_local_variables(states[0], has_table=has_table)
        await mirrored.require_certain(client, checkout, states[0].name, imports)
        return states[0]

    try:
        found: BackendState = use(find)
    except NotCoveredError as exc:
        problem = f"this root module is not covered ({exc.message})"
        if not named:
            raise NotCoveredError(f"{problem}; see kl mirror, or add -state NAME") from exc
        reporter.notice(f"{problem}, so its provider blocks are not used")
        return None
    return found


class MirroredRoots:
    """The selected roots of -recursive that have an old backend, one for each workspace."""

    def __init__(
        self, repository: Repository, settings: Callable[[], Settings], use: Use, use_delegated: Use
    ) -> None:
        """Find their states. `use_delegated` leaves this process fit to fork."""
        self._repository, self._settings, self.use = repository, settings, use
        self.states: dict[DiscoveredRoot, BackendState] = {}
        # The reason for each root or workspace that is left out.
        self.uncovered: dict[str, str] = {}
        if not repository.unswitched:
            return
        try:
            matches, self.uncovered = use_delegated(self._find)
        except KilolockError as exc:
            if exc.code not in _NO_MIRROR:
                raise
            self.uncovered = {
                root.name: f"{reason}; cannot look for a mirror: {exc.message}"
                for root, reason in repository.unswitched.items()
            }
            return

        claims = Counter(state.name for states in matches for state in states.values())
        for root, states in zip(repository.unswitched, matches, strict=True):
            for name, state in states.items():
                if claims[state.name] > 1:
                    self.uncovered[name] = f"several directories name the state {state.name}"
                else:
                    self.states[replace(root, name=name)] = state

    def refresh(self, root: DiscoveredRoot, options: Options, paths: Sequence[Path]) -> Result:
        """Refresh one root, in a process of its own."""
        settings = self._settings()
        os.chdir(root.directory)
        return refresh_mirrored_module(
            self._repository.reporter,
            root.directory,
            self.states[root],
            self._repository.flags_of(root),
            options,
            settings=settings,
            search_path=paths,
            use=self.use,
        )

    async def _find(
        self, client: ServerClient
    ) -> tuple[list[dict[str, BackendState]], dict[str, str]]:
        """Return each root's states by the names for the report, and why others are left out."""
        matches = []
        uncovered: dict[str, str] = {}
        imports = await read_imports(client, "")
        finder = mirrored.StateFinder(client, imports)
        for root in self._repository.unswitched:
            assert root.checkout is not None
            certain: dict[str, BackendState] = {}
            matches.append(certain)
            try:
                has_table = bool(root.workspace)
                states = await finder.find(root.checkout, root.workspace, has_table=has_table)
                if root.workspace:
                    uncovered |= self._find_undeclared(root, states)
                    states = _of_workspace(states, root.workspace)
                if len({state.workspace for state in states}) < len(states):
                    raise NotCoveredError("its state was imported several times")  # noqa: TRY301
                flags = terraform_flags.collect("plan", self._repository.flags_of(root))
                mirrored.require_variables(root.checkout, flags, for_several=len(states) > 1)
            except NotCoveredError as exc:
                uncovered[root.name] = exc.message
                continue
            for state in sorted(states, key=lambda state: state.name):
                has_own_name = root.workspace or state.is_named("default")
                name = root.name if has_own_name else f"{root.name}:{state.workspace}"
                try:
                    mirrored.require_local_variables(state, has_table=has_table)
                    await mirrored.require_certain(client, root.checkout, state.name, imports)
                    certain[name] = state
                except NotCoveredError as exc:
                    uncovered[name] = exc.message
        return matches, uncovered

    def _find_undeclared(
        self, root: DiscoveredRoot, states: Sequence[BackendState]
    ) -> dict[str, str]:
        """Return a directory's workspaces and backend files without a table, with that reason."""
        assert root.checkout is not None
        repository = self._repository
        declared = {
            other.workspace for other in repository.unswitched if other.directory == root.directory
        }
        undeclared = {
            name: "backend file"
            for name in mirrored.backend_file_names(root.checkout)
            if name not in declared
        }
        for state in states:
            if not any(map(state.is_named, declared)):
                undeclared[state.workspace] = "workspace"

        directory = root.directory.relative_to(repository.top).as_posix()
        return {
            f"{directory}:{name}": f"no [[root]] table has the name of this {kind}"
            for name, kind in undeclared.items()
            if repository.selects(f"{directory}:{name}")
        }


def _of_workspace(states: Sequence[BackendState], workspace: str) -> list[BackendState]:
    found = [state for state in states if state.is_named(workspace)]
    if not found:
        raise NotCoveredError(f"its backend has no mirrored state for the workspace {workspace}")
    return found
