"""Skip a root module whose inputs, state and upstream outputs match those of an empty plan.

The inputs are the same as for a block's receipt, read from the checkout alone. A downloaded
module's inputs are checked when the receipt is stored, and its pinned version then stands for its
content.
"""

import os
import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from fnmatch import fnmatchcase
from functools import cache
from hashlib import blake2b
from pathlib import Path
from typing import Final

import msgspec

from cli.configuration.addresses import Node, parent, show
from cli.configuration.checkout import Checkout
from cli.configuration.evaluation import UNKNOWN, arguments, constant
from cli.configuration.expressions import PATH_NAME
from cli.configuration.fingerprints import PURE, Fingerprints
from cli.configuration.graph import Configuration
from cli.configuration.state_reads import reading_blocks
from cli.configuration.statements import Statements
from cli.configuration.variables import Variables
from cli.output import shorten
from cli.planning import git
from cli.planning.changed.receipts import find_full_plan_reason, surroundings_of
from cli.planning.root_module import RootModule
from cli.planning.runs import ERRORED
from cli.roots.finding.servers import StateHead
from cli.roots.root import DiscoveredRoot
from cli.terraform.binary import TerraformBinary
from cli.terraform.plan_file import Plan
from pyengine.provider.lockfile import read_lock_file
from pyengine.settings import Settings
from pyengine.state_url import StateUrl

# Data source types that read local files, run programs, or read the state of another backend.
_NEVER_ASSUMED: Final = (
    *("local_*", "archive_*", "external", "*_external", "shell_*", "git_*", "sops_*", "dotenv*"),
    *("template_*", "helm_*", "kustomization*", "kubectl_*", "jsonnet_*", "utils_*", "env*"),
    *("tfe_outputs", "*remote_state*", "*_stack_output*", "docker_image"),
)
_EXACT: Final = re.compile(r"\s*=?\s*v?\d+\.\d+\.\d+(?:[-+][\w.+-]+)?\s*")
_REF: Final = re.compile(r"[?&]ref=([^&]+)")
# The reason for planning if the first, second or third digest has no receipt.
REASONS: Final = (
    "a file or another input changed, or no plan in the last 7 days found it unchanged",
    "its state changed",
    "an output that it reads changed",
)


@dataclass(frozen=True)
class Inputs:
    """The inputs of a plan, other than states.

    digest: without the lock file, which `init` may extend. obstacle: why it must be planned anyway.
    assumed, unassumed: the types of the data sources that `assume_unchanged` covers, or could.
    """

    digest: bytes
    locked: Mapping[str, tuple[str, list[str]]]
    files: set[Path]
    obstacle: str | None
    assumed: list[str]
    unassumed: list[str]

    @property
    def reason(self) -> str | None:
        """Return why the root cannot be skipped."""
        if self.unassumed and not self.obstacle:
            return (
                f"it has data sources that are not in assume_unchanged: {shorten(self.unassumed)}"
            )
        return self.obstacle


def read_inputs(
    root: DiscoveredRoot,
    configuration: Configuration,
    variables: Variables,
    binary: TerraformBinary,
    settings: Settings,
) -> Inputs:
    """Hash the inputs of a root, from its checkout or from its initialized configuration."""
    assert root.address is not None
    locked = read_lock_file(root.directory) or {}
    pins = {source: (each.version, sorted(each.hashes)) for source, each in sorted(locked.items())}
    if reason := _find_unreadable(configuration) or find_full_plan_reason(
        configuration, variables, binary
    ):
        return Inputs(b"", pins, set(), reason, [], [])
    if (root.directory / ERRORED).exists():
        return Inputs(b"", pins, set(), f"an apply left an unsaved state in {ERRORED}", [], [])
    data = configuration.nodes("data")
    settled = {node for node in data if not _is_listed(node.type, settings.always_plan)}
    others = {node for node in data if not node.key.startswith(PURE)} - {
        *reading_blocks(configuration)
    }
    settled -= {node for node in others if _is_listed(node.type, _NEVER_ASSUMED)}
    surroundings = surroundings_of(binary, root.address.slice, settings.always_plan, {})
    prints = Fingerprints(
        configuration,
        Statements(configuration),
        variables,
        msgspec.structs.replace(surroundings, settled=frozenset(settled)),
    )
    blocks = dict(prints.blocks())
    blocks |= {n: prints.of(n) for n in (*configuration.root("var"), *configuration.nodes("check"))}
    volatile = (
        f"{show(node)} is always planned: {found.volatile}"
        for node, found in blocks.items()
        if found.volatile and node.kind != "check"
    )
    types = sorted({node.type for node in others})
    assumed = [name for name in types if _is_listed(name, settings.assume_unchanged)]
    return Inputs(
        _hash(
            surroundings.common,
            sorted(found.digest for found in blocks.values()),
            # Terraform refuses a value for a variable that is not declared.
            sorted(variables.flagged),
            [settings.always_plan, settings.assume_unchanged, os.environ.get("TF_WORKSPACE")],
        ),
        pins,
        prints.files,
        next(volatile, None) or _find_unpinned(configuration, list(pins)),
        assumed,
        [name for name in types if name not in assumed],
    )


def find_unusable_state(head: StateHead) -> str | None:
    """Return why no receipt can stand for a root's own state."""
    if not head.version_no:
        return "its state does not exist yet, or was deleted (see kl list -deleted)"
    if not head.digest:  # the server does not say which of the two applies
        return (
            "its state is encrypted, or has a resource that kl refresh did not find (see"
            " kl drift list)"
        )
    return None


def find_unseen_read(root: DiscoveredRoot, upstream: Mapping[StateUrl, StateHead]) -> str | None:
    """Return why kl cannot determine whether the outputs that a root reads have changed."""
    for read in root.reads:
        head = upstream.get(read.address) if read.address else None
        if read.url is UNKNOWN:
            return f"kl cannot evaluate the state address in {show(read.node)}"
        if read.address is None:
            return f"{show(read.node)} reads the state of another backend"
        if head is None or head.outputs is None or not head.version_no:
            return f"it reads the state {read.address}, which does not exist or cannot be read"
    return None


def digests(
    root: DiscoveredRoot,
    place: str,
    inputs: Inputs,
    head: StateHead,
    upstream: Mapping[StateUrl, StateHead],
) -> list[str]:
    """Return the digests of a root's receipts. Each covers more than the one before.

    The third allows the skip, and the first two only explain a plan (`REASONS`). The fourth has a
    receipt if the skip relies on `assume_unchanged`. place: the root's recorded directory.
    """
    outputs = [
        sorted(
            (name, digest)
            for name, digest in (upstream[read.address].outputs or {}).items()
            if read.outputs is None or name in read.outputs
        )
        for read in root.reads
        if read.address
    ]
    found = [_hash(place, inputs.digest, inputs.locked)]
    for more in (head.digest, outputs, "assumed"):
        found.append(_hash(found[-1], more))
    return [digest.hex() for digest in found]


def find_hidden_input(
    checkout: Checkout, seen: Inputs, module: RootModule, whole: Inputs, plan: Plan
) -> str | None:
    """Describe an input of the plan that the checkout alone does not show."""
    configuration = module.configuration
    local = [name for name in checkout.modules if name not in checkout.remote]
    if any(checkout.module(m).sources != configuration.module(m).sources for m in local):
        return f"{module.binary.name} reads different configuration files than kl expected"
    for path in sorted(whole.files - seen.files):
        if not path.is_relative_to(module.binary.data / "modules"):
            return f"a downloaded module reads {os.path.relpath(path, module.directory)}"
    for node in configuration.nodes():
        if node.module in local:
            continue
        if node.key.startswith("data.terraform_remote_state."):
            return f"{show(node)} is in a downloaded module"
        if configuration.fact(node, "location") is not None:
            return f"{show(node)} depends on the path of the checkout"
    for node in configuration.nodes("data"):
        if node.type in whole.assumed and any(_local_reads(module.directory, node, plan)):
            return f"{show(node)} may read a local file or a state"
    return _find_branch(configuration)


def _local_reads(directory: Path, node: Node, plan: Plan) -> Iterator[bool]:
    """The list of types that are never assumed cannot be complete."""
    for name, value in (pair for values in plan.state.values(node) for pair in values.items()):
        if isinstance(value, str) and value.strip("/"):
            is_local = bool(PATH_NAME.search(name)) and os.path.exists(directory / value)  # noqa: PTH110
            yield is_local or value.endswith(".tfstate") or value.startswith("file://")


def _find_unreadable(configuration: Configuration) -> str | None:
    if isinstance(configuration, Checkout) and configuration.problem:
        return configuration.problem
    return f"{configuration.unreadable[0]} cannot be read" if configuration.unreadable else None


def _find_unpinned(configuration: Configuration, locked: Sequence[str]) -> str | None:
    """Describe a provider or module that a new `init` could install in another version."""
    for source in sorted(configuration.providers.installable):
        if not any(f"/{each}".endswith(f"/{source}") for each in locked):
            return f"the provider {source} is not in .terraform.lock.hcl"
    for module, source, version in _downloads(configuration):
        if not (_EXACT.fullmatch(version) if version else _REF.search(source)):
            return f"{show(Node(module))} is not pinned to an exact version, tag or commit"
    return None


def _downloads(configuration: Configuration) -> Iterator[tuple[str, str, str]]:
    """Yield each module that is not local, with its source and its version constraint."""
    for module in configuration.modules[1:]:
        if not re.match(r"\.\.?/", configuration.installed[module].source):
            call = parent(module)
            given = arguments(configuration.module(call.module), call.key)
            source, version = (constant(given.get(name, '""')) for name in ("source", "version"))
            yield module, str(source), str(version)


def _find_branch(configuration: Configuration) -> str | None:
    """Only the downloaded repository shows whether a `ref` is a branch."""
    refs = {
        m: found[1] for m, source, _ in _downloads(configuration) if (found := _REF.search(source))
    }
    for module, ref in refs.items():
        # Terraform copies a package that it has downloaded before, perhaps without .git.
        source = _package(configuration, module)
        same = [other for other in refs if _package(configuration, other) == source]
        if not any(_is_fixed(configuration.data / "modules" / other, ref) for other in same):
            return f"{show(Node(module))} is not pinned to an exact version, tag or commit"
    return None


def _package(configuration: Configuration, module: str) -> str:
    return re.sub(r"(?<![:/])//[^?]*", "", configuration.installed[module].source)


def _is_fixed(clone: Path, ref: str) -> bool:
    head = git.commit_in(clone, "HEAD")
    if head is None:
        return False
    tag = f"refs/tags/{ref.removeprefix('refs/').removeprefix('tags/')}"
    return (len(ref) >= 7 and head.startswith(ref.lower())) or git.commit_in(clone, tag) == head


@cache
def _is_listed(name: str, patterns: tuple[str, ...]) -> bool:
    return any(fnmatchcase(name, pattern) for pattern in patterns)


def _hash(*values: object) -> bytes:
    return blake2b(msgspec.msgpack.encode(values), digest_size=16).digest()
