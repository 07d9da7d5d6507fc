"""Find the providers and modules that a new `init` could install in another version."""

import re
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import Final

from cli.configuration.addresses import Node, show
from cli.configuration.checkout import LOCAL_SOURCE, Checkout
from cli.configuration.evaluation import Values
from cli.configuration.graph import Configuration
from cli.configuration.provider_graph import without_default_host
from cli.configuration.variables import Variables
from cli.planning import git

_VERSION: Final = r"v?\d+\.\d+\.\d+(?:[-+][\w.+-]+)?"
_EXACT: Final = re.compile(rf"\s*=?\s*{_VERSION}\s*")
_REF: Final = re.compile(r"[?&]ref=([^&]+)")
# Authors move tags such as v1 and stable to each release. A full version is assumed to stay.
_RELEASE_TAG: Final = re.compile(rf"(?:.*[/_-])?{_VERSION}")
_COMMIT: Final = re.compile(r"[0-9a-fA-F]{7,64}")


def find_unpinned(
    configuration: Configuration, variables: Variables, locked: Iterable[str]
) -> str | None:
    """Describe the first one. locked: the providers in the lock file."""
    if missing := configuration.providers.installable - set(map(without_default_host, locked)):
        return f"the provider {min(missing)} is not in .terraform.lock.hcl"
    for module, source, version in downloads(configuration, variables):
        if not (_EXACT.fullmatch(version) if version else _is_fixed(configuration, source)):
            return f"{show(Node(module))} is not pinned to a full version or a commit"
    return None


def downloads(configuration: Configuration, variables: Variables) -> Iterator[tuple[str, str, str]]:
    """Yield each module that is not local, with its source and its version constraint."""
    values = Values(configuration, variables)
    for module in configuration.modules[1:]:
        source = configuration.installed[module].source
        if not LOCAL_SOURCE.match(source):
            yield module, source, str(values.source_of(module)[1])


def _is_fixed(configuration: Configuration, source: str) -> bool:
    found = _REF.search(source)
    ref = found[1].replace("%2F", "/") if found else ""
    if not (_COMMIT.fullmatch(ref) or _RELEASE_TAG.fullmatch(ref)):
        return False
    if isinstance(configuration, Checkout):  # the clone was checked when the receipt was stored
        return True
    # Terraform copies a package that it has downloaded before, perhaps without .git.
    return any(
        _is_no_branch(configuration.data / "modules" / module, ref)
        for module, other in configuration.installed.items()
        if _package(other.source) == _package(source)
    )


def _package(source: str) -> str:
    return re.sub(r"(?<![:/])//[^?]*", "", source)


def _is_no_branch(clone: Path, ref: str) -> bool:
    head = git.commit_in(clone, "HEAD")
    if head is None or git.commit_in(clone, f"refs/remotes/origin/{ref}"):
        return False
    tag = f"refs/tags/{ref.removeprefix('refs/').removeprefix('tags/')}"
    return head.startswith(ref.lower()) or git.commit_in(clone, tag) == head
