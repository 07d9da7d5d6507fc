"""Run a plan through the provider relay, or without it if the relay cannot serve the plan.

The relay (terraform/relay) saves time by giving Terraform a cached schema with only the resource
types that it needs. Those are found by searching "texts": the configuration files and the state. If
the relay may have caused a failure, the command runs again without it.
"""

import logging
import re
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Final
from zipfile import BadZipFile, ZipFile

from pyengine.client.configuration.graph.dependencies import Configuration
from pyengine.client.planning.preparing.root_module import RootModule
from pyengine.client.terraform.relay.plugins import find_plugins, is_enabled
from pyengine.errors import KilolockError
from pyengine.hcl.module_directory import configuration_files

# Runs Terraform with more environment variables. Returns its errors if it has failed.
Attempt = Callable[[Mapping[str, str]], bytes]
# Returns file contents that name every type which a run needs, or None if those are unknown.
Texts = Callable[[], list[bytes] | None]

_LOG: Final = logging.getLogger("kilolock.relay")
_TYPE: Final = re.compile(rb'"type": ?"(\w+)"')


def run_relayed(
    root: RootModule,
    attempt: Attempt,
    texts: Texts,
    directory: Path | None = None,
    variables: Mapping[str, str | None] | None = None,
) -> None:
    """Make an attempt with the relay, and one without it if needed. The last one counts.

    `directory` and `variables` must be those that the attempt passes to `TerraformBinary.run`.
    """
    binary = root.binary
    environ, before = binary.environment(variables), len(binary.interrupts)
    directory = directory or binary.directory
    is_wanted = is_enabled(environ)
    try:
        plugins = find_plugins(binary, directory, lambda: root.configuration) if is_wanted else []
        named = texts() if plugins else None
    except (KilolockError, OSError, ValueError) as exc:  # Terraform reports the problem itself
        plugins = []
        _LOG.info("not used: %s", exc)
    if not plugins:
        attempt({})
        return
    from pyengine.client.terraform.relay.session import (
        RelaySession,  # gRPC takes time to import
    )

    session = RelaySession(directory, environ)
    with session.serving(plugins, named):
        failure = session.failure(attempt(session.variables))
    _LOG.info("served %s", ", ".join(session.attached) or "no provider")
    if failure:
        binary.relayed.clear()
    else:
        binary.relayed.update(session.attached)
    was_interrupted = len(binary.interrupts) > before
    if failure and not was_interrupted:
        for line in "\n".join(session.panics).splitlines():
            root.reporter.notice(line.expandtabs())
        root.reporter.notice(
            f"ignore the output above; running {binary.name} again without the provider relay:"
            f" {failure}"
        )
        attempt({})


def show_relayed(
    root: RootModule,
    args: Sequence[str],
    plan: Path,
    directory: Path | None = None,
    variables: Mapping[str, str | None] | None = None,
) -> bytes:
    """Return the output of a `show` command for a plan file. Raises `terraform_failed`."""
    shown = b""

    def attempt(attach: Mapping[str, str]) -> bytes:
        nonlocal shown
        shown = b""
        with suppress(KilolockError):  # Terraform has printed the reason
            shown = root.binary.output(args, directory, {**(variables or {}), **attach})
        return b""

    run_relayed(root, attempt, lambda: texts_of_file(plan), directory, variables)
    if not shown:
        raise KilolockError("terraform_failed", f"{root.binary.name} show failed")
    return shown


def texts_of_plan(
    root: RootModule, configuration: Configuration, slice_name: str
) -> list[bytes] | None:
    """Return the files of a configuration, and the types in the state that it is planned over."""
    document = root.state.read(slice_name)
    if document and b'"resources"' not in document:  # it is encrypted
        return None
    return [*_files(configuration), b" ".join(set(_TYPE.findall(document)))]


def texts_of_file(plan: Path) -> list[bytes] | None:
    """Return the configuration and the states inside a plan file, unless it is encrypted."""
    try:
        with ZipFile(plan) as parts:
            return [parts.read(name) for name in parts.namelist() if name != "tfplan"]
    except BadZipFile:
        return None


def _files(configuration: Configuration) -> Iterator[bytes]:
    paths = {".", *(module.dir for module in configuration.installed.values())}
    for directory in (configuration.directory / path for path in paths):
        for path in configuration_files(directory) if directory.is_dir() else ():
            if path.is_file():
                yield path.read_bytes()
