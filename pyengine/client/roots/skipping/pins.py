"""Find the providers and modules that a new `init` could install in another version.

With one of those, unchanged files do not prove an unchanged plan, so inputs.py does not skip the
root by default. A provider is *pinned* by the lock file. A module is pinned by an exact `version`,
or by a git `ref` that is a commit or a full release tag.
"""

import re
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import Final

from pyengine.client import git
from pyengine.client.configuration.files.checkout import LOCAL_SOURCE, Checkout
from pyengine.client.configuration.graph.dependencies import Configuration
from pyengine.client.configuration.graph.provider_graph import without_default_host
from pyengine.client.configuration.syntax.addresses import Node, show
from pyengine.client.configuration.values.evaluation import Values
from pyengine.client.configuration.values.variables import Variables

_VERSION: Final = r"v?\d+\.\d+\.\d+(?:[-+][\w.+-]+)?"
_EXACT: Final = re.compile(rf"\s*=?\s*{_VERSION}\s*")
_REF: Final = re.compile(r"[?&]ref=([^&]+)")
# Authors move tags such as v1 and stable to each release. A full version is assumed to stay.
_RELEASE_TAG: Final = re.compile(rf"(?:.*[/_-])?{_VERSION}")
_COMMIT: Final = re.compile(r"[0-9a-fA-F]{7,64}")


def find_unpinned(
    configuration: Configuration, variables: Variables, locked: Iterable[str]
) -> str | None:
    """Describe the first unpinned provider or module. `locked` has the lock file's providers."""
    if missing := configuration.providers.installable - set(map(without_default_host, locked)):
        return f"the provider {min(missing)} is not in .terraform.lock.hcl"
    for module, source, version in downloads(configuration, variables):
        is_pinned = _EXACT.fullmatch(version) if version else _has_fixed_ref(configuration, source)
        if not is_pinned:
            return f"{show(Node(module))} is not pinned to a full version or a commit"
    return None


def downloads(configuration: Configuration, variables: Variables) -> Iterator[tuple[str, str, str]]:
    """Yield each module that is not local, with its source and its version constraint."""
    values = Values(configuration, variables)
    for module in configuration.modules[1:]:
        source = configuration.installed[module].source
        if not LOCAL_SOURCE.match(source):
            yield module, source, str(values.source_of(module)[1])


def _has_fixed_ref(configuration: Configuration, source: str) -> bool:
    """Return whether a module's source names a git commit or a release tag."""
    found = _REF.search(source)
    ref = found[1].replace("%2F", "/") if found else ""
    if not (_COMMIT.fullmatch(ref) or _RELEASE_TAG.fullmatch(ref)):
        return False
    # A Checkout is read without `init`, so it has no clone. But a root is skipped only if an
    # earlier empty plan has left a receipt, and the clone was checked then.
    if isinstance(configuration, Checkout):
        return True

    # A branch can have such a name too, which only the clone shows.
    return any(_is_at_commit_or_tag(clone, ref) for clone in clones_of(configuration, source))


def clones_of(configuration: Configuration, source: str) -> list[Path]:
    """Return the directories with a source's package.

    Terraform copies a package that it has downloaded before, perhaps without .git.
    """
    return [
        configuration.data / "modules" / module
        for module, other in configuration.installed.items()
        if _package(other.source) == _package(source)
    ]


def _package(source: str) -> str:
    """Return a module's source without its "//subdirectory"."""
    return re.sub(r"(?<![:/])//[^?]*", "", source)


def _is_at_commit_or_tag(clone: Path, ref: str) -> bool:
    """Return whether a clone is at the commit or tag `ref`, and no branch has that name."""
    head = git.commit_in(clone, "HEAD")
    if head is None or git.commit_in(clone, f"refs/remotes/origin/{ref}"):
        return False
    tag = f"refs/tags/{ref.removeprefix('refs/').removeprefix('tags/')}"
    return head.startswith(ref.lower()) or git.commit_in(clone, tag) == head
