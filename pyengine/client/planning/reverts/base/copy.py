"""Make a temporary root module from the base, without `init` and without a write to the checkout.

The copy has the base's tracked files. All else is linked from the checkout: the files around the
repository, ignored files, variable files outside git, providers and downloaded modules.
"""

import os
import posixpath
import shutil
import tempfile
from collections.abc import Iterator, Sequence
from contextlib import closing, contextmanager
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Final

import msgspec

from pyengine.client.configuration.cutting.shadow import ShadowTree
from pyengine.client.configuration.files.checkout import LOCAL_SOURCE
from pyengine.client.configuration.graph.dependencies import Configuration
from pyengine.client.configuration.syntax.addresses import child, enclosing
from pyengine.client.configuration.syntax.installed import InstalledModule
from pyengine.client.configuration.syntax.items import FallbackError
from pyengine.client.configuration.values.evaluation import Values
from pyengine.client.configuration.values.variables import Variables
from pyengine.client.git.export import export
from pyengine.client.git.work_tree import WorkTree
from pyengine.client.planning.preparing.root_module import RootModule
from pyengine.provider.lockfile import LOCK_FILE

# Every absolute path in a copy contains this.
COPY_PREFIX: Final = "kl-base-"
# An untracked file with only these items was generated, like a pipeline's backend block.
_SETTINGS: Final = {"terraform", "provider", "required"}


@dataclass(frozen=True)
class BaseCopy:
    """The base as a root module that Terraform can plan."""

    root: RootModule
    # The user's -var and -var-file, as the copy needs them.
    flags: list[str]
    # The modules that `init` would have to download. They have no items.
    missing_modules: set[str]


@contextmanager
def copy_base(
    root: RootModule, variables: Variables, flags: Sequence[str], commit: str
) -> Iterator[BaseCopy]:
    """Lend a copy of a commit. Raises FallbackError and OSError."""
    tree = root.work_tree
    assert tree is not None
    with tempfile.TemporaryDirectory(prefix=COPY_PREFIX) as name:
        temporary = Path(name).resolve()
        shadow = ShadowTree(
            tree.top, temporary / "root", [each.name for each in tree.top.iterdir()]
        )
        directory = shadow.copy_of(root.directory)
        if not (export(tree.top, commit, shadow.root) and directory.is_dir()):
            raise FallbackError("git cannot export this root module from it")
        if directory.resolve() != directory:  # the writes below would follow that link
            raise FallbackError("this root module was a symbolic link there")
        (shadow.root / ".git").mkdir()  # marks the top of the repository

        # The paths of downloaded modules may be relative, so the copy has them in the same place.
        real_data = Path(os.path.normpath(root.binary.data))
        is_inside = real_data.is_relative_to(tree.top) and not shadow.copy_of(real_data).exists()
        data = shadow.copy_of(real_data) if is_inside else temporary / "data"
        _link_data(real_data, data)
        (directory / LOCK_FILE).unlink(missing_ok=True)
        if (root.directory / LOCK_FILE).exists():  # it must match the installed providers
            shutil.copyfile(root.directory / LOCK_FILE, directory / LOCK_FILE)
        _link_untracked(root, variables, tree, shadow)

        binary = replace(
            root.binary,
            directory=directory,
            started_in=shadow.copy_of(root.binary.started_in),  # for `path.cwd`
            variables=root.binary.variables | {"TF_DATA_DIR": str(data)},
            checks=[],
        )
        base = RootModule(root.invocation, binary, root.settings)
        with closing(base.runs):
            base_flags = _adapt_flags(flags, base.configuration, shadow)
            missing = _install_modules(root, variables, base.configuration, base_flags)
            if unreadable := base.configuration.unreadable:
                raise FallbackError(f"{unreadable[0]} cannot be read")
            yield BaseCopy(base, base_flags, missing)


def _link_data(real: Path, data: Path) -> None:
    """Link the contents of `.terraform`, except kl's own files, which a plan writes."""
    (data / "kl" / "empty").mkdir(parents=True)
    for entry in real.iterdir():
        if entry.name != "kl":
            (data / entry.name).symlink_to(entry)
    for anchor in real.glob("kl/*.tfvars.json"):  # -root and `kl env` pass these as -var-file
        (data / "kl" / anchor.name).symlink_to(anchor)
    if (real / "kl" / "cache").is_dir():  # most files then need no parsing
        shutil.copytree(real / "kl" / "cache", data / "kl" / "cache")


def _link_untracked(
    root: RootModule, variables: Variables, tree: WorkTree, shadow: ShadowTree
) -> None:
    """Link the files outside git, except those that the user may be about to commit."""
    files = root.configuration.module("").files
    settings = {root.directory / file.name for file in files if file.keys.keys() <= _SETTINGS}
    given = settings.union(variables.files).intersection(tree.untracked_files(ignored=False))
    for path in [*tree.untracked_files(ignored=True), *given]:
        link = shadow.copy_of(path)
        is_in_copy = link.parent.resolve().is_relative_to(shadow.root)
        if is_in_copy and not os.path.lexists(link):
            link.parent.mkdir(parents=True, exist_ok=True)
            link.symlink_to(path)


def _adapt_flags(flags: Sequence[str], base: Configuration, shadow: ShadowTree) -> list[str]:
    """Return the variable flags. Terraform would refuse a -var that only the branch declares."""
    adapted = []
    for flag in flags:
        option, _, argument = flag.partition("=")
        is_declared = f"var.{argument.partition('=')[0]}" in base.module("")
        if option == "-var-file" and argument.startswith("/"):
            adapted.append(f"{option}={shadow.copy_of(Path(argument).resolve())}")
        elif option == "-var-file" or (option == "-var" and is_declared):
            adapted.append(flag)
    return adapted


def _install_modules(
    root: RootModule, variables: Variables, base: Configuration, flags: Sequence[str]
) -> set[str]:
    """Give each module call of the base its directory. Return the modules that have none.

    A remote module has one if the checkout has downloaded it for the same source and version.
    """
    own_values = Values(root.configuration, variables)
    own_sources = {each: own_values.source_of(each) for each in root.configuration.modules[1:]}
    base_values = Values(base, Variables(base.directory, flags))

    def install(caller: str, module: str) -> InstalledModule | None:
        source, version = base_values.source_of(module)
        if not (isinstance(source, str) and isinstance(version, str)):
            return None
        if LOCAL_SOURCE.match(source):
            path = posixpath.normpath(f"{base.module_path(caller)}/{source}")
            calls_itself = path in map(base.module_path, enclosing(caller))
            return None if calls_itself else InstalledModule(module, source, path)
        for twin in (module, *own_sources):
            if own_sources.get(twin) == (source, version):
                return msgspec.structs.replace(root.configuration.installed[twin], key=module)
        return None

    empty = str(base.data / "kl" / "empty")
    modules, missing = [""], set()
    for caller in modules:
        for module in (child(caller, key) for key in base.module(caller).keys("module")):
            installed = install(caller, module)
            if installed is None:
                missing.add(module)
            base.installed[module] = installed or InstalledModule(module, "", empty)
            modules.append(module)
    return missing
