"""Choose the plugins to relay, and verify them as Terraform would.

Before a command, kl finds the plugins here, and Terraform then attaches to the relay instead of
starting them.

Terraform checks neither the hash nor the version of an attached provider, so this file does. A
plugin that may fail those checks is not relayed, which leaves the decision to Terraform.
"""

import operator
import re
from collections.abc import Callable, Container, Iterable, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from pyengine.client.configuration.graph.dependencies import Configuration
from pyengine.client.configuration.graph.provider_graph import default_name, without_default_host
from pyengine.client.configuration.syntax.addresses import Node
from pyengine.client.terraform.binary import TerraformBinary
from pyengine.errors import KilolockError
from pyengine.provider.address import parse_source
from pyengine.provider.discovery import find_executable, user_cache
from pyengine.provider.go_programs import wants_logs
from pyengine.provider.lockfile import package_hash, read_lock_file
from pyengine.provider.platforms import choose_platform

# The providers to relay, with a pattern for the environment variables that each one reads.
RELAYED: Final = {
    "hashicorp/aws": "(TF_)?AWS_",
    "hashicorp/google": "GOOGLE_|GCLOUD_|GCP_|CLOUDSDK_",
    "hashicorp/azurerm": "ARM_|AZURE",
    "hashicorp/kubernetes": "KUBE|TF_X_",
    "hashicorp/helm": "KUBE|HELM_|TF_X_",
}
_NO_VARIABLE: Final = "(?!)"

_NUMBER: Final = r"(?:0|[1-9][0-9]*)"
_RELEASE: Final = re.compile(rf"{_NUMBER}\.{_NUMBER}\.{_NUMBER}")
_CONSTRAINT: Final = re.compile(rf" *(|=|!=|<|<=|>|>=|~>) ?({_NUMBER}(?:\.{_NUMBER}){{0,2}}) *")
_OPERATORS: Final[Mapping[str, Callable[[list[int], list[int]], bool]]] = {
    "": operator.eq,
    "=": operator.eq,
    "!=": operator.ne,
    "<": operator.lt,
    "<=": operator.le,
    ">": operator.gt,
    ">=": operator.ge,
    "~>": operator.ge,
}


@dataclass(frozen=True)
class Plugin:
    """An installed provider that the lock file and the configuration allow."""

    source: str
    executable: Path
    # The hash of the installed package, in the lock file's format.
    hash: str
    # A pattern for the names of the environment variables that may affect its schema.
    variables: str


def is_enabled(environ: Mapping[str, str]) -> bool:
    """Return whether the environment allows the relay. Raises `invalid_configuration`."""
    setting = environ.get("KL_RELAY") or "on"
    if setting not in ("on", "off"):
        raise KilolockError("invalid_configuration", f"invalid KL_RELAY {setting!r}: use on or off")
    # Terraform gets no log lines from an attached provider.
    return setting == "on" and not wants_logs(environ)


def find_plugins(
    binary: TerraformBinary,
    directory: Path,
    configuration: Callable[[], Configuration],
    wanted: Container[str] = RELAYED,
) -> list[Plugin]:
    """Return the verified plugins of some sources. Terraform reports the problems of the others.

    Terraform runs in `directory`, which may be a copy of the root module. Raises KilolockError and
    OSError if the root module is not initialized.
    """
    locked = read_lock_file(directory) or {}
    sources = [source for source in locked if without_default_host(source) in wanted]
    if not sources or binary.has_development_providers:
        return []
    found = []
    for source in sources:
        name, version = without_default_host(source), locked[source].version
        builds = binary.data / "providers" / source / version
        platforms = (build.name for build in builds.glob("*") if build.is_dir())
        package = builds / choose_platform(platforms, binary.directory)
        executable = find_executable(package, parse_source(source))
        if not all(path.is_file() for path in package.rglob("*") if path.is_symlink()):
            continue  # Terraform cannot hash it
        digest = package_hash(package, user_cache())
        is_allowed_package = digest in locked[source].hashes or not locked[source].hashes
        if not is_allowed_package:
            continue
        if allows_version(configuration(), source, version):
            found.append(Plugin(source, executable, digest, RELAYED.get(name, _NO_VARIABLE)))
    return found


def allows_version(configuration: Configuration, source: str, version: str) -> bool:
    """Return whether a provider's version certainly meets the constraints of all modules."""
    constraints = _constraints(configuration, without_default_host(source))
    return all(satisfies(version, text) for text in constraints)


def satisfies(version: str, constraints: str) -> bool:
    """Return whether a version certainly meets constraints such as ">= 5.1, < 7"."""
    if not _RELEASE.fullmatch(version):
        return False
    have = [int(part) for part in version.split(".")]
    for text in constraints.split(","):
        match = _CONSTRAINT.fullmatch(text)
        if match is None:
            return False
        given = [int(part) for part in match[2].split(".")]
        # The number of leading parts that must be equal. "~> 5.1" fixes the 5.
        fixed = max(len(given) - 1, 1) if match[1] == "~>" else 0
        if have[:fixed] != given[:fixed] or not _OPERATORS[match[1]](have, [*given, 0, 0][:3]):
            return False
    return True


def _constraints(configuration: Configuration, source: str) -> Iterable[str]:
    """Yield a provider's version constraints in all modules, overridden ones included."""
    if configuration.unreadable or configuration.unknown:
        yield "unknown"  # no version satisfies this
    for node in configuration.nodes("required", "provider"):
        if _may_mean(configuration, node, source):
            versions = (item.fact("version") for item in configuration.items(node))
            yield from (text for text in versions if text is not None)


def _may_mean(configuration: Configuration, node: Node, source: str) -> bool:
    """Return whether a provider block or a requirement may belong to a source.

    The name counts too, because an override can replace an entry of `required_providers` with one
    that has no source.
    """
    name = node.key.split(".")[1]
    return configuration.providers.source_of(node) == source or default_name(source) == name
