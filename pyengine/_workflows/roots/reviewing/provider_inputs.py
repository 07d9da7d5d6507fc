"""Tell the settings of a provider, which a review binds, from its credentials, which may differ.

A *credential* is the result of a data source in an argument for logging in, such as a token from
EKS or Vault. Terraform's own marks cannot tell: an address from a secret store is sensitive, too,
and many providers do not mark their `token`. So the argument's name decides.
"""

import re
from collections.abc import Iterable, Iterator, Sequence
from typing import TYPE_CHECKING, Final, NamedTuple

from pyengine import hcl
from pyengine._secret_names import SECRET, secrecy
from pyengine._workflows.configuration.addresses import Node
from pyengine._workflows.configuration.graph import Configuration
from pyengine._workflows.configuration.provider_graph import without_default_host
from pyengine._workflows.configuration.remote_states import without_comments
from pyengine._workflows.configuration.value_flow import Read, Reads, ValueFlow, native_texts
from pyengine._workflows.configuration.value_leaves import members_of, name_of
from pyengine._workflows.configuration.value_parts import Part
from pyengine.provider.lockfile import read_lock_file

if TYPE_CHECKING:
    from tree_sitter import Node as Syntax

# The parts of a login that are not named like a secret, but change with each lease.
_LOGIN: Final = re.compile(
    r"(?i)user(?:name)?|(?:aws_)?access_key(?:_id)?|client_(?:id|key|certificate)|secret_id|jwt"
    r"|credentials|authorization"
)
# The entry tags.Team of unbound_attributes also covers that tag among a provider's defaults.
_DEFAULTS: Final = {"tags": "default_tags.tags", "labels": "default_labels"}


class ProviderReads(NamedTuple):
    """What one provider block reads."""

    settings: Reads
    credentials: Reads


def read_provider(
    configuration: Configuration, flow: ValueFlow, provider: Node, unbound: Sequence[str]
) -> ProviderReads:
    """Return the reads of a provider block. One that is also a setting is not a credential."""
    omitted = set()
    for entry in unbound:
        name, dot, below = entry.partition(".")
        if name in _DEFAULTS:
            omitted.add(_DEFAULTS[name] + dot + below)

    logins: set[str] = set()
    for text in native_texts(configuration, provider):
        (block,) = members_of(hcl.syntax_tree(without_comments(text + b"\n")))
        logins.update(_login_paths(block))

    every = _reads_without(flow, provider, omitted)
    only_logins = every - _reads_without(flow, provider, omitted | logins)
    credentials: Reads = {
        read for read in only_logins if isinstance(read, Read) and read.node.kind == "data"
    }
    return ProviderReads(every - credentials, credentials)


def provider_versions(configuration: Configuration) -> dict[str, str]:
    """Return the version of each provider that `init` has selected, by its source."""
    locked = read_lock_file(configuration.directory) or {}
    return {without_default_host(source): entry.version for source, entry in locked.items()}


def _login_paths(outer: "Syntax") -> Iterator[str]:
    """Yield paths such as "token" and "registries.password". A path has no list indexes."""
    for inner in outer.named_children:
        is_member = inner.type in ("attribute", "block", "object_elem")
        name = name_of(inner) if is_member else ""
        if not is_member or (inner.type == "block" and name == "content"):  # of a dynamic block
            yield from _login_paths(inner)
        elif inner.type != "block" and (secrecy(name) >= SECRET or _LOGIN.fullmatch(name)):
            yield name
        else:
            yield from (f"{name}.{path}" for path in _login_paths(inner))


def _reads_without(flow: ValueFlow, provider: Node, omitted: Iterable[str]) -> Reads:
    reads: Reads = set()
    whole = Part((), frozenset(omitted))
    for name in flow.arguments(provider):
        if part := whole.below(name):
            reads |= flow.reads(provider, Part((name,), part.omitted))
    return reads
