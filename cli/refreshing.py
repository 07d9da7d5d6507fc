"""Refresh the state of a root module, with its provider blocks and its `ignore_changes`.

A refresh (pyengine/refresh) reads each object of a state directly from its provider plugin. The
state lacks two inputs for that: the arguments of the providers, and the attributes whose changes
are expected and so are not drift. This module takes both from the configuration, for `kl refresh`
in a root module and for `kl refresh -recursive`. Terraform evaluates the provider blocks in a plan.
"""

import os
from collections.abc import Callable, Coroutine, Mapping, Sequence
from contextlib import closing
from functools import partial
from pathlib import Path
from typing import Any

from msgspec.structs import replace

from cli.client import ServerClient, use_server
from cli.configuration.ignore_changes import find_ignore_changes
from cli.output import print_notice
from cli.planning.provider_blocks import evaluate_blocks
from cli.planning.root_module import RootModule
from pyengine.errors import KilolockError
from pyengine.provider.discovery import SearchPath
from pyengine.provider.errors import Diagnostic
from pyengine.refresh.providers import RequiredProvider, Session
from pyengine.refresh.result import Message, Options, Progress, ProviderBlock, Result, Root
from pyengine.refresh.run import refresh
from pyengine.settings import load
from pyengine.state_url import StateUrl

Work = Callable[[ServerClient], Coroutine[Any, Any, Any]]


def refresh_root_module(
    directory: Path,
    flags: Sequence[str],
    options: Options,
    *,
    started_in: Path | None = None,
    given: Mapping[str, object] | None = None,
    search_path: Sequence[Path] = (),
    progress: Progress = lambda _done, _total: None,
    use: Callable[[Work], Any] | None = None,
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
    options = replace(options, upgrade=True, slice=url.slice)
    use = use or partial(use_server, settings)

    required: list[RequiredProvider] = use(
        lambda client: Session(client).call(
            list[RequiredProvider], "required_providers", state=url.state, slice=options.slice
        )
    )
    providers = [entry.provider for entry in required if not entry.is_builtin]

    warnings = []
    try:
        module = RootModule.open(directory, started_in or directory, given)
        with closing(module.runs):  # the plan has secrets, so it is deleted at once
            blocks = evaluate_blocks(module, providers, flags)
        root = Root(directory, blocks, find_ignore_changes(module.configuration))
    except KilolockError as exc:  # stored configurations and providers without arguments still work
        root = Root(directory, dict.fromkeys(providers, ProviderBlock(problem=exc.message)), None)
        notice = Diagnostic("warning", f"ignore_changes was not read: {exc.message}")
        warnings.append(Message("", None, "configuration_unreadable", str(notice), (notice,)))

    search = SearchPath.from_environment(search_path, directory=directory)
    result: Result = use(
        lambda client: refresh(
            Session(client),
            url.state,
            options,
            search,
            os.environ,
            progress,
            root,
            on_stall=print_notice,
        )
    )
    result.warnings += warnings
    return result
