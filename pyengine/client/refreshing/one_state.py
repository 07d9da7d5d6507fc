"""Refresh one state, with as much of a root module as the current directory offers.

If the directory has the backend of a mirrored state, or was initialized for the state, providers
get the arguments of its blocks (one_root.py). Anywhere else, they get their stored configurations.
"""

import os
import shutil
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path

from msgspec.structs import replace

from pyengine.client.invocation import Invocation
from pyengine.client.migration.source_check import check_source
from pyengine.client.planning.preparing.missing_init import initialize_checkout
from pyengine.client.refreshing.job import Job
from pyengine.client.refreshing.mirrored import find_old_backend, find_own_state
from pyengine.client.refreshing.one_root import refresh_mirrored_module, refresh_root_module
from pyengine.client.refreshing.summary import RefreshTarget, Use
from pyengine.client.roots.root import DiscoveredRoot
from pyengine.hcl.module_directory import binary_name
from pyengine.provider.discovery import SearchPath
from pyengine.refresh.providers import Session
from pyengine.refresh.result import Options, Progress, Result
from pyengine.refresh.run import refresh
from pyengine.settings import Settings, load
from pyengine.settings.backend_block import written_backend
from pyengine.settings.state_url import StateUrl
from pyengine.settings.trust import same_server


class OutsideRootModuleError(Exception):
    """The request needs the root module of its state, and this directory is another."""


@dataclass(frozen=True)
class StateRequest:
    """What the user has asked for."""

    options: Options
    # Terraform's -var and -var-file flags.
    flags: Sequence[str]
    search_path: Sequence[Path]
    # The directory of the user's shell.
    started_in: Path
    # The settings from the command line.
    given: Mapping[str, object]
    # Whether -root has selected a root module. With an old backend, it is `unswitched`.
    has_root: bool
    unswitched: DiscoveredRoot | None
    # Returns the state that the user has named, if any.
    named_state: Callable[[], str | None]
    # Returns the state and its slice, or raises if nothing names one.
    required_state: Callable[[], tuple[str, str]]


def refresh_one_state(
    invocation: Invocation,
    job: Job,
    request: StateRequest,
    progress: Progress,
    *,
    use: Use,
    use_pool: Use,
) -> Result:
    """Refresh the state, and make it the job's target. Raises OutsideRootModuleError.

    `use` runs a coroutine function with a client, and `use_pool` does so for the refresh itself.
    """
    root, options = request.unswitched, request.options
    flags = [*(root.flags if root else ()), *request.flags]
    mirrored = None
    if checkout := find_old_backend(flags):
        named, workspace = (None, root.workspace) if root else (request.named_state(), None)
        mirrored = find_own_state(job.reporter, use, checkout, named, workspace)
    state, slice_name = (mirrored.name, "") if mirrored else request.required_state()
    job.target = RefreshTarget(use, state, slice_name)

    if mirrored:
        return refresh_mirrored_module(
            job.reporter,
            Path.cwd(),
            mirrored,
            flags,
            options,
            settings=job.settings(),
            use=use_pool,
            started_in=request.started_in,
            search_path=request.search_path,
            progress=progress,
        )
    written = written_backend(Path.cwd()) if _may_initialize(request) else None
    if written and _is_root_module_of(job.settings(), state, slice_name, written):
        initialize_checkout(job.reporter, Path.cwd(), request.started_in, request.given, flags)
    if _is_root_module_of(job.settings(), state, slice_name):
        return refresh_root_module(
            invocation,
            Path.cwd(),
            request.flags,
            options,
            started_in=request.started_in,
            given=request.given,
            search_path=request.search_path,
            progress=progress,
            use=use_pool,
        )
    if request.has_root:
        raise OutsideRootModuleError("state_url in .kl.toml contradicts the state of -root")
    if request.flags:
        raise OutsideRootModuleError(
            f"-var and -var-file need the root module of {state}, after terraform init"
        )
    search = SearchPath.from_environment(request.search_path)
    result: Result = use_pool(
        lambda client: refresh(
            Session(client),
            state,
            replace(options, slice=slice_name),
            search,
            os.environ,
            progress,
            on_stall=job.reporter.notice,
            check_source=check_source,
        )
    )
    return result


def _may_initialize(request: StateRequest) -> bool:
    """Return whether Terraform is there, and the user has named no other place for providers."""
    has_providers = request.search_path or os.environ.get("KL_PROVIDER_PATH")
    return not has_providers and shutil.which(binary_name(Path.cwd())) is not None


def _is_root_module_of(
    settings: Settings,
    state: str,
    slice_name: str,
    backend_block: Mapping[str, object] | None = None,
) -> bool:
    """Return whether the last `init` of this directory, or a block, names this state and server."""
    backend_url = load(backend_only=True, recorded=backend_block).state_url
    if backend_url is None:
        return False
    backend = StateUrl.read(backend_url)
    if backend.state != state or slice_name not in ("", backend.slice):
        return False
    # A direct connection to the database has no server to compare.
    return settings.transport == "sql" or same_server(settings.state_url, backend_url)
