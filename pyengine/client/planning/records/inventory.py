"""Record the modules and providers that `init` installed, and where the root module is.

A state has none of these. Users query them in the views kl.module_calls, kl.provider_versions and
kl.root_modules. The views show what is deployed, so kl records an inventory only after an empty
plan or a successful apply. Failing to record it never fails the plan or the apply.

A saved plan carries its inventory in the manifest, unless OpenTofu encrypts that plan.
"""

import re
import zipfile
from collections.abc import Iterable
from pathlib import Path
from typing import Final
from urllib.parse import unquote

import msgspec
from msgspec import Struct

from pyengine.client import git
from pyengine.client.configuration.graph.dependencies import Configuration
from pyengine.client.configuration.syntax.addresses import Node, covers, show
from pyengine.client.configuration.syntax.installed import InstalledModule
from pyengine.client.configuration.values.data_files import repository_of
from pyengine.client.planning.preparing.root_module import RootModule
from pyengine.client.planning.preparing.state_client import bookkeeping
from pyengine.provider.lockfile import read_lock_file

# After an optional `git::` and scheme: user information, or a password with an unescaped slash.
_USER: Final = re.compile(r"^((?:\w+::)?(?:[\w+.-]+://)?)(?:[^/?]*|[^/?@:]*:(?![/:]|\d+/)[^@?]*)@")
# The only query parameters that are kept. Any other one may be a credential.
_REVISION: Final = re.compile(r"[?&](?:ref|rev|tag|digest|version)=([^&;#]*)")


class ModuleVersion(Struct, frozen=True):
    """The source of a module, without credentials, and its installed version or its ref."""

    source: str
    version: str | None


class Inventory(Struct, frozen=True):
    """The arguments of kl.record_inventory."""

    # The module calls by address. None keeps the stored entry of a call that was not planned.
    modules: dict[str, ModuleVersion | None]
    # The version in the lock file, for each provider source.
    providers: dict[str, str]
    # The git remote `origin`, as HOST/PATH.
    repository: str | None
    # The root module's path in the repository, or its absolute path if there is no repository.
    directory: str
    git_commit: str | None


def take(
    root: RootModule, scope: Iterable[Node] | None = None, saved_plan: Path | None = None
) -> Inventory | None:
    """Return the inventory, or report a notice and return None if it cannot be read.

    For a scoped plan, pass the planned blocks as `scope`. Only the modules that contain them then
    get a version, because the installed version of another module may not have been applied yet.
    """
    try:
        top, origin = repository_of(root.directory), git.origin_url(root.directory)
        locked = read_lock_file(root.directory) or {}
        return Inventory(
            module_calls(_installed(root, saved_plan), scope),
            {source: provider.version for source, provider in locked.items()},
            repository_name(origin) if origin else None,
            (root.directory.relative_to(top) if top else root.directory).as_posix(),
            git.current_commit(root.directory),
        )
    except Exception as exc:  # noqa: BLE001 - the exit status belongs to the plan or the apply
        root.reporter.notice(f"cannot read the module and provider versions: {exc}")
        return None


def record(root: RootModule, inventory: Inventory | None) -> None:
    """Store an inventory, if the token may write and the state exists."""
    if inventory is None:
        return
    with bookkeeping(root.reporter, "record the module and provider versions"):
        arguments = msgspec.to_builtins(inventory)
        root.state.call("record_inventory", slice=root.state.slice_name, **arguments)


def describe_module(module: InstalledModule) -> ModuleVersion:
    """Return the source of a module without credentials, and its version."""
    source, revision = _without_credentials(module.source), _REVISION.search(module.source)
    if revision is None:
        return ModuleVersion(source, module.version or None)
    return ModuleVersion(f"{source}?{revision[0][1:]}", module.version or unquote(revision[1]))


def repository_name(url: str) -> str:
    """Return HOST/PATH, which is the same for clones over SSH and over HTTPS."""
    scheme, _, name = _without_credentials(url).rpartition("://")
    name = re.sub(r":\d+/" if scheme else r":/?", "/", name, count=1)  # a port, or HOST:PATH
    return name.rstrip("/").removesuffix(".git")


def _without_credentials(url: str) -> str:
    return re.split(r"[?#]", _USER.sub(r"\1", url))[0]


def _installed(root: RootModule, saved_plan: Path | None) -> list[InstalledModule]:
    """Return the modules in a readable saved plan, or else those installed in the directory."""
    if saved_plan and zipfile.is_zipfile(saved_plan):
        with zipfile.ZipFile(saved_plan) as parts:
            listed = msgspec.json.decode(parts.read("tfconfig/modules.json"))
        return msgspec.convert([each for each in listed if each["Key"]], list[InstalledModule])
    return installed_modules(root.configuration)


def installed_modules(configuration: Configuration) -> list[InstalledModule]:
    """Return the modules that a configuration calls, as `init` has installed them."""
    return [configuration.installed[module] for module in configuration.modules[1:]]


def module_calls(
    modules: Iterable[InstalledModule], scope: Iterable[Node] | None = None
) -> dict[str, ModuleVersion | None]:
    """Return the modules by their address. One that has no block in `scope` is None."""
    planned = {Node(node.module) for node in scope or ()}
    calls: dict[str, ModuleVersion | None] = {}
    for module in modules:
        call = Node(module.key)
        is_planned = scope is None or any(covers(call, each) for each in planned)
        calls[show(call)] = describe_module(module) if is_planned else None
    return calls
