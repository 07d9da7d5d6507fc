"""Refresh the state of a root module, with the help of its configuration.

A refresh (pyengine/refresh) reads each object of a state directly from its provider plugin. The
state lacks two inputs for that: the arguments of the providers, and what the blocks say about drift
(drift_inputs.py). This module takes both from the configuration, for `kl refresh` in a root module
and for `kl refresh -recursive`. Terraform evaluates the provider blocks in a plan. Afterwards, it
plans the blocks that have findings (sorting.py).
"""

import os
import time
from collections.abc import Callable, Mapping, Sequence
from contextlib import closing
from functools import partial
from pathlib import Path
from typing import Any, Final

from msgspec.structs import replace

from pyengine.client.connections import ServerClient, Work
from pyengine.client.invocation import Invocation
from pyengine.client.migration.records import BackendState
from pyengine.client.migration.source_check import check_source
from pyengine.client.planning.preparing.root_module import RootModule
from pyengine.client.refreshing.checkout import record_checkout
from pyengine.client.refreshing.configured.ephemeral_providers import read_with_terraform
from pyengine.client.refreshing.configured.mirrored_module import MirroredModule
from pyengine.client.refreshing.configured.provider_blocks import evaluate_blocks
from pyengine.client.refreshing.drift_inputs import add_drift_inputs
from pyengine.client.refreshing.sorting import sort_findings
from pyengine.client.refreshing.summary import RefreshTarget
from pyengine.client.reporter import Reporter
from pyengine.client.roots.discovering.mirrored import require_variables
from pyengine.client.roots.running.initialization import install_without_backend
from pyengine.client.terraform import flags as terraform_flags
from pyengine.client.terraform.binary import TerraformBinary, find_binary
from pyengine.errors import KilolockError
from pyengine.provider.discovery import SearchPath
from pyengine.provider.errors import Diagnostic
from pyengine.provider.lockfile import read_lock_file
from pyengine.refresh.accounts import has_wrong_account
from pyengine.refresh.providers import RequiredProvider, Session
from pyengine.refresh.result import Message, Options, Progress, ProviderBlock, Result, Root
from pyengine.refresh.run import refresh
from pyengine.settings import Settings, load
from pyengine.settings.state_url import StateUrl

_UNREADABLE: Final = "configuration_unreadable"


def refresh_root_module(
    invocation: Invocation,
    directory: Path,
    flags: Sequence[str],
    options: Options,
    *,
    started_in: Path | None = None,
    given: Mapping[str, object] | None = None,
    search_path: Sequence[Path] = (),
    progress: Progress = lambda _done, _total: None,
    use: Callable[[Work[Any]], Any] | None = None,
) -> Result:
    """Refresh the state or slice that `init` recorded in a directory. Needs the main thread.

    `flags` has the -var and -var-file flags, as -name=value. `started_in` is the directory of the
    user's shell, and `given` has the settings from the command line. `use` runs a coroutine
    function with a client, by default one for the backend's server.
    """
    directory = directory.resolve()
    settings = load(given, cwd=directory, backend_only=True)
    if settings.state_url is None:
        raise KilolockError(
            "invalid_configuration",
            f"{directory} has no initialized Kilolock backend; run: terraform init",
        )
    url = StateUrl.read(settings.state_url)
    reporter = invocation.reporter
    local: MirroredModule | None = None

    def read_root(required: list[RequiredProvider]) -> Root:
        nonlocal local
        module = RootModule.open(invocation, directory, started_in or directory, given)
        _limit_plans(module.binary, options)
        with closing(module.runs):  # the plan has secrets, so it is deleted at once
            blocks = evaluate_blocks(module, _addresses(required), flags)
        pull = partial(module.state.read, url.slice)
        local = MirroredModule(module.binary, directory, "default", pull)
        blocks = read_with_terraform(local, url.state, required, blocks, flags, connect)
        root = Root(directory, blocks, None)
        return add_drift_inputs(root, local.configuration, flags, connect)

    options = replace(options, slice=url.slice)
    connect = use or partial(invocation.connections.use_server, settings)
    find_plugins = partial(SearchPath.from_environment, search_path, directory=directory)
    result = _refresh(
        reporter, directory, url.state, read_root, find_plugins, options, progress, connect
    )
    if local and not options.dry_run:
        _finish(reporter, local, flags, RefreshTarget(connect, url.state, url.slice), result)
    return result


def refresh_mirrored_module(
    reporter: Reporter,
    directory: Path,
    state: BackendState,
    flags: Sequence[str],
    options: Options,
    *,
    settings: Settings,
    use: Callable[[Work[Any]], Any],
    started_in: Path | None = None,
    search_path: Sequence[Path] = (),
    progress: Progress = lambda _done, _total: None,
) -> Result:
    """Refresh the import of a root module that still has its old backend."""
    directory = directory.resolve()
    module: MirroredModule | None = None

    async def pull(client: ServerClient) -> bytes:
        pieces = client.read_state(state.name, {"version": "current", "slice": ""})
        return b"".join([piece async for piece in pieces])

    def read_root(required: list[RequiredProvider]) -> Root:
        nonlocal module
        binary = find_binary(directory, started_in or directory, settings)
        binary.variables.clear()  # Terraform does not contact Kilolock, so it gets no token
        binary, locked_in = install_without_backend(reporter, binary, state.name, flags)
        _limit_plans(binary, options)
        module = MirroredModule(binary, locked_in, state.workspace, lambda: use(pull))
        require_variables(module.configuration, terraform_flags.collect("plan", flags))
        blocks = evaluate_blocks(module, _addresses(required), flags)
        blocks = read_with_terraform(module, state.name, required, blocks, flags, use)
        root = Root(directory, blocks, None)
        return add_drift_inputs(root, module.configuration, flags, use)

    def find_plugins() -> SearchPath:
        if module is None:  # nothing was installed
            return SearchPath.from_environment(search_path, directory=directory)
        environ = module.binary.environment()
        search = SearchPath.from_environment(search_path, environ=environ, directory=directory)
        return replace(search, locked=read_lock_file(module.locked_in))

    result = _refresh(
        reporter, directory, state.name, read_root, find_plugins, options, progress, use
    )
    if module and not options.dry_run:
        _finish(reporter, module, flags, RefreshTarget(use, state.name), result)
    return result


def _addresses(required: Sequence[RequiredProvider]) -> list[str]:
    return [entry.provider for entry in required]


def _limit_plans(binary: TerraformBinary, options: Options) -> None:
    if options.timeout:
        binary.deadlines.append(time.monotonic() + options.timeout)


def _finish(
    reporter: Reporter,
    module: MirroredModule,
    flags: Sequence[str],
    target: RefreshTarget,
    result: Result,
) -> None:
    """Record what the root module says, and plan the findings of a refresh that was stored."""
    record_checkout(reporter, module, target.use, target.state, target.slice)
    is_stored = result.status in ("succeeded", "failed") and not has_wrong_account(result)
    has_blocks = all(warning.code != _UNREADABLE for warning in result.warnings)
    if is_stored and has_blocks:
        sort_findings(reporter, module, flags, target, result)


def _refresh(
    reporter: Reporter,
    directory: Path,
    state: str,
    read_root: Callable[[list[RequiredProvider]], Root],
    find_plugins: Callable[[], SearchPath],
    options: Options,
    progress: Progress,
    use: Callable[[Work[Any]], Any],
) -> Result:
    """Refresh a state with what `read_root` finds for its providers."""
    options = replace(options, upgrade=True)
    required: list[RequiredProvider] = use(
        lambda client: Session(client).call(
            list[RequiredProvider], "required_providers", state=state, slice=options.slice
        )
    )
    external = [entry for entry in required if not entry.is_builtin]

    warnings = []
    try:
        root = read_root(external)
    except KilolockError as exc:  # stored configurations and providers without arguments still work
        blocks = dict.fromkeys(_addresses(external), ProviderBlock(problem=exc.message))
        root = Root(directory, blocks, None)
        notice = Diagnostic("warning", f"ignore_changes was not read: {exc.message}")
        warnings.append(Message("", None, _UNREADABLE, str(notice), (notice,)))

    search = find_plugins()  # `read_root` may have installed them
    result: Result = use(
        lambda client: refresh(
            Session(client),
            state,
            options,
            search,
            os.environ,
            progress,
            root,
            on_stall=reporter.notice,
            check_source=check_source,
        )
    )
    result.warnings += warnings
    return result
