"""Hash the inputs of a root module's plan, other than states, so that `-changed` can skip it.

The inputs are the root's files, its variables, the files that its blocks read, the binary, and some
settings. receipts.py adds the states, and builds the receipt.

Equal inputs do not always prove an equal plan, so each root is in one of three classes:

- It is never skipped, for example because a data source runs a program.
- It is skipped only with `skip_unedited` in .kl.toml, for example because it calls `timestamp()`.
- It is skipped whenever a receipt matches.

A skip must work without `init`, on a `Checkout`, which lacks the downloaded modules. Their inputs
are checked when the receipt is stored, and a pinned version then stands for a module's content.
"""

import os
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from fnmatch import fnmatchcase
from functools import cache
from hashlib import blake2b
from pathlib import Path
from typing import Final

import msgspec

from pyengine.client.configuration.files.checkout import Checkout
from pyengine.client.configuration.files.fingerprints import PURE, Fingerprint, Fingerprints
from pyengine.client.configuration.graph.dependencies import Configuration
from pyengine.client.configuration.graph.statements import Statements
from pyengine.client.configuration.syntax.addresses import Node, show
from pyengine.client.configuration.syntax.directory import stamp
from pyengine.client.configuration.syntax.expressions import PATH_NAME
from pyengine.client.configuration.values.named_files import content_digest
from pyengine.client.configuration.values.remote_state_urls import reading_blocks
from pyengine.client.configuration.values.variables import Variables
from pyengine.client.planning.caching.receipts import find_full_plan_reason, surroundings_of
from pyengine.client.planning.preparing.root_module import RootModule
from pyengine.client.planning.preparing.runs import ERRORED
from pyengine.client.roots.root import DiscoveredRoot
from pyengine.client.roots.skipping import pins
from pyengine.client.roots.skipping.files import files_digest
from pyengine.client.terraform import flags
from pyengine.client.terraform.binary import TerraformBinary
from pyengine.client.terraform.plan import Plan
from pyengine.provider.lockfile import LOCK_FILE, read_lock_file
from pyengine.settings import Settings
from pyengine.text.wording import listed

# Data source types that read local files, run programs, or read the state of another backend.
# They forbid any skip, even if `assume_unchanged` in .kl.toml lists them.
_NEVER_ASSUMED: Final = (
    *("local_*", "archive_*", "external", "*_external", "shell_*", "git_*", "sops_*", "dotenv*"),
    *("template_*", "helm_*", "kustomization*", "kubectl_*", "jsonnet_*", "utils_*", "env*"),
    *("tfe_outputs", "*remote_state*", "*_stack_output*", "docker_image"),
)
# Resource types whose provider reads the clock or a file while it plans. Other such types forbid
# any skip, but `skip_unedited` may skip a root with these. A missed change then shows in the user's
# nightly `-verify` job (docs/plan-and-apply/ci.md). Add no type whose credentials or certificates
# would expire without an apply.
_PLANNED_NIGHTLY: Final = ("aws_acm_certificate", "okta_app_oauth")


@dataclass(frozen=True)
class Inputs:
    """The inputs of a plan, and how far equal inputs prove an equal plan."""

    # Why no setting allows a skip. If this is set, the other fields may be empty.
    never_skip_reason: str | None
    # Why equal inputs are no proof, so that only `skip_unedited` allows a skip.
    unproven_reason: str | None = None
    # The hash of all inputs except the lock file, which `init` may extend.
    digest: bytes = b""
    # The hash of the lock file.
    lock_file: bytes | None = None
    # The version of each provider in the lock file, by source.
    versions: Mapping[str, str] = field(default_factory=dict)
    # The files that blocks read, as with `file()`.
    files: set[Path] = field(default_factory=set)
    # The absolute patterns that blocks search with `fileset()`.
    patterns: set[Path] = field(default_factory=set)
    # The types of the blocks that `find_lookups` returns.
    lookups: frozenset[str] = frozenset()
    # Whether a skip relies on `assume_unchanged` for the resources of an unexamined provider.
    has_assumed_resources: bool = False

    def find_reason(self, settings: Settings) -> str | None:
        """Return why the root cannot be skipped with these settings."""
        if self.never_skip_reason:
            return self.never_skip_reason
        return None if settings.skip_unedited else self.unproven_reason


def read_inputs(
    root: DiscoveredRoot,
    configuration: Configuration,
    variables: Variables,
    binary: TerraformBinary,
    settings: Settings,
) -> Inputs:
    """Hash the inputs of a root, from its checkout or from its initialized configuration."""
    assert root.address is not None
    if reason := _find_never_skip_reason(configuration, variables, binary):
        return Inputs(never_skip_reason=reason)
    lookups = find_lookups(configuration)
    if reason := _find_always_planned_type(configuration, lookups, settings):
        return Inputs(never_skip_reason=reason)

    # A fingerprint is the hash of one block's inputs. It is "volatile" if kl cannot hash them all,
    # which forbids any skip. A setting can allow the `settled` blocks and the clock, so they are
    # exempt here, and `_find_unproven_reason` reports them instead.
    surroundings = msgspec.structs.replace(
        surroundings_of(binary, root.address.slice, settings.always_plan, {}),
        settled=_blocks_left_to_settings(configuration, settings),
        has_clock=False,
    )
    fingerprints = Fingerprints(configuration, Statements(configuration), variables, surroundings)
    blocks = dict(fingerprints.blocks())
    for node in (*configuration.root("var"), *configuration.nodes("check")):
        blocks[node] = fingerprints.of(node)

    locked = read_lock_file(root.directory) or {}
    unproven_reason = _find_unproven_reason(configuration, lookups, settings)
    return Inputs(
        never_skip_reason=_find_volatile_block(blocks),
        unproven_reason=unproven_reason or pins.find_unpinned(configuration, variables, locked),
        digest=hash_values(
            files_digest(configuration) if isinstance(configuration, Checkout) else None,
            surroundings.common,
            sorted(fingerprint.digest for fingerprint in blocks.values()),
            # Terraform refuses a value for a variable that is not declared.
            sorted(variables.flagged),
            [settings.always_plan, os.environ.get("TF_WORKSPACE")],
            list(_addresses_for_init(root.directory)),
        ),
        lock_file=content_digest(root.directory / LOCK_FILE),
        versions={source: provider.version for source, provider in locked.items()},
        files=fingerprints.files,
        patterns=fingerprints.patterns,
        lookups=frozenset(node.type for node in lookups),
    )


def _find_always_planned_type(
    configuration: Configuration, lookups: set[Node], settings: Settings
) -> str | None:
    """Describe the first data source or ephemeral resource whose type forbids any skip."""
    for node in sorted(configuration.nodes("data", "ephemeral")):
        is_never_assumed = node in lookups and _is_listed(node.type, _NEVER_ASSUMED)
        if is_never_assumed or _is_listed(node.type, settings.always_plan):
            return (
                f"{show(node)} is always planned: its type reads local files or another backend,"
                " runs a program, or is in always_plan"
            )
    return None


def _blocks_left_to_settings(configuration: Configuration, settings: Settings) -> frozenset[Node]:
    """Return the blocks that can change without an edit, but do not forbid every skip."""
    blocks = set(configuration.nodes("data", "ephemeral"))
    for node in configuration.nodes("resource"):
        if node.type in _PLANNED_NIGHTLY and not _is_listed(node.type, settings.always_plan):
            blocks.add(node)
    return frozenset(blocks)


def _find_volatile_block(blocks: Mapping[Node, Fingerprint]) -> str | None:
    """Describe the first block with an input that kl cannot hash. A `check` block only warns."""
    for node, fingerprint in blocks.items():
        if fingerprint.volatile and node.kind != "check":
            return f"{show(node)} is always planned: {fingerprint.volatile}"
    return None


def _addresses_for_init(directory: Path) -> Iterator[bytes]:
    """Yield each -backend-config that may select a state. A password may differ in every run."""
    for given in flags.values(flags.of_init(), "-backend-config"):
        if "=" in given:
            if "address" in given.partition("=")[0]:
                yield os.fsencode(given)
        elif (directory / given).is_file():
            lines = (directory / given).read_bytes().splitlines()
            yield from (line for line in lines if b"address" in line)
        else:
            yield os.fsencode(given)  # init reports the missing file


def find_lookups(configuration: Configuration) -> set[Node]:
    """Return the blocks that read something other than a state while Terraform plans."""
    nodes = configuration.nodes("data", "ephemeral")
    # A pure data source only computes its result from its arguments.
    impure = {node for node in nodes if not node.key.startswith(PURE)}
    return impure - set(reading_blocks(configuration))


def _find_never_skip_reason(
    configuration: Configuration, variables: Variables, binary: TerraformBinary
) -> str | None:
    """Describe a property of the whole root that forbids any skip."""
    if isinstance(configuration, Checkout) and configuration.problem:
        return configuration.problem
    if configuration.unreadable:
        return f"{configuration.unreadable[0]} cannot be read"
    if flags.init_upgrades():
        return "TF_CLI_ARGS_init has -upgrade"
    if (configuration.directory / ERRORED).exists():
        return f"an apply left an unsaved state in {ERRORED}"
    for module, source, _ in pins.downloads(configuration, variables):
        if source.removeprefix("file::").startswith(("/", "file://")):
            return f"{show(Node(module))} has an absolute path, whose files kl does not compare"
    return find_full_plan_reason(configuration, variables, binary)


def _find_unproven_reason(
    configuration: Configuration, lookups: set[Node], settings: Settings
) -> str | None:
    """Describe a block whose plan can change although all hashed inputs are equal."""
    for node in configuration.nodes():
        if node.kind == "ephemeral":
            return f"{show(node)} is ephemeral"
        if node.kind == "resource" and node.type in _PLANNED_NIGHTLY:
            return f"the type of {show(node)} may read the clock or a file"
        calls = [name for item in configuration.items(node) for name in item.impure_calls]
        if calls and node.kind != "check":
            return f"{show(node)} calls {calls[0]}()"

    types = sorted({node.type for node in lookups})
    if unassumed := [name for name in types if not _is_listed(name, settings.assume_unchanged)]:
        return f"it has data sources that are not in assume_unchanged: {listed(unassumed)}"
    return None


def find_hidden_input(
    checkout: Checkout, of_checkout: Inputs, module: RootModule, of_initialized: Inputs, plan: Plan
) -> str | None:
    """Describe an input of a plan that a later run could not see without `init`.

    Such a plan must get no receipt. `of_checkout` has the inputs of `checkout`, and
    `of_initialized` has those of `module`, which includes the downloaded modules.
    """
    configuration = module.configuration
    local = [name for name in checkout.modules if name not in checkout.remote]
    if any(checkout.module(name).sources != configuration.module(name).sources for name in local):
        return f"{module.binary.name} reads different configuration files than kl expected"

    if reason := _find_hidden_file(of_checkout, module, of_initialized):
        return reason

    for node in configuration.nodes():
        if node.module in local:
            continue
        if node.key.startswith("data.terraform_remote_state."):
            return f"{show(node)} is in a downloaded module"
        if configuration.fact(node, "location") is not None:
            return f"{show(node)} depends on the path of the checkout"

    for node in configuration.nodes("data"):
        if node.type in of_initialized.lookups and _names_local_file(module.directory, node, plan):
            return f"{show(node)} may read a local file or a state"
    return None


def _find_hidden_file(
    of_checkout: Inputs, module: RootModule, of_initialized: Inputs
) -> str | None:
    """Describe a file outside the downloaded modules that only they read, or search for."""
    downloads = module.binary.data / "modules"
    for path in sorted(of_initialized.files - of_checkout.files):
        if not path.is_relative_to(downloads):
            # The name of a missing file may be a secret, as in `try(file(var.key), var.key)`.
            name = os.path.relpath(path, module.directory) if stamp(path) else "a missing file"
            return f"a downloaded module reads {name}"
    for pattern in of_initialized.patterns - of_checkout.patterns:
        if not pattern.is_relative_to(downloads):
            return "a downloaded module calls fileset() outside its own directory"
    return None


def _names_local_file(directory: Path, node: Node, plan: Plan) -> bool:
    """Return whether an attribute of a data source looks like a local path or a state file.

    This catches types that are missing from `_NEVER_ASSUMED`, which cannot be complete.
    """
    for attributes in plan.state.values(node):
        for name, value in attributes.items():
            if not isinstance(value, str) or not value.strip("/"):
                continue
            is_local = PATH_NAME.search(name) and os.path.exists(directory / value)  # noqa: PTH110
            if is_local or value.endswith(".tfstate") or value.startswith("file://"):
                return True
    return False


@cache
def _is_listed(name: str, patterns: tuple[str, ...]) -> bool:
    return any(fnmatchcase(name, pattern) for pattern in patterns)


def hash_values(*values: object) -> bytes:
    """Return a digest of plain values."""
    return blake2b(msgspec.msgpack.encode(values), digest_size=16).digest()
