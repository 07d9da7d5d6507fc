"""Tell the settings of a provider, which a review binds, from its credentials, which may differ.

A *credential* is the result of a data source in an argument for logging in, such as a token from
EKS or Vault. The mark of the value cannot tell: an address from a secret store is sensitive, too.
So the argument decides: by its flag in the provider's schema, or by its name, because many
providers do not flag their `token`.

Only the plan needs the schema. The apply compares no more inputs than the review has recorded.
"""

import logging
import re
from collections.abc import Iterable, Iterator, Sequence
from typing import Final, NamedTuple

from pyengine.client.configuration.graph.bodies import read_body
from pyengine.client.configuration.graph.demands import Part
from pyengine.client.configuration.graph.dependencies import Configuration
from pyengine.client.configuration.graph.provider_graph import without_default_host
from pyengine.client.configuration.graph.value_flow import (
    AnyRead,
    Read,
    Reads,
    ValueFlow,
)
from pyengine.client.configuration.syntax import terms
from pyengine.client.configuration.syntax.addresses import Node
from pyengine.client.terraform.binary import TerraformBinary
from pyengine.codec.schema import SchemaBlock
from pyengine.errors import KilolockError
from pyengine.facts.secret_names import SECRET, secrecy
from pyengine.provider.lockfile import read_lock_file

_LOG: Final = logging.getLogger("kilolock.review")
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
    configuration: Configuration,
    flow: ValueFlow,
    provider: Node,
    unbound: Sequence[str],
    binary: TerraformBinary | None = None,
) -> ProviderReads:
    """Return the reads of a provider block. One that is also a setting is not a credential.

    With a `binary`, the schema of its installed provider counts, too.
    """
    omitted = set()
    for entry in unbound:
        name, dot, below = entry.partition(".")
        if name in _DEFAULTS:
            omitted.add(_DEFAULTS[name] + dot + below)

    logins = set(_login_paths(read_body(configuration, provider).whole))

    every = _reads_without(flow, provider, omitted)
    others = _reads_without(flow, provider, omitted | logins)
    if binary and any(map(_is_result, others)):
        logins |= _find_sensitive(binary, configuration, provider)
        others = _reads_without(flow, provider, omitted | logins)
    credentials = set(filter(_is_result, every - others))
    return ProviderReads(every - credentials, credentials)


def provider_versions(configuration: Configuration) -> dict[str, str]:
    """Return the version of each provider that `init` has selected, by its source."""
    locked = read_lock_file(configuration.directory) or {}
    return {without_default_host(source): entry.version for source, entry in locked.items()}


def _is_result(read: AnyRead) -> bool:
    return isinstance(read, Read) and read.node.kind == "data"


def _find_sensitive(
    binary: TerraformBinary, configuration: Configuration, provider: Node
) -> set[str]:
    """Return the paths that a provider's schema flags as sensitive, if kl can read that schema."""
    from pyengine.client.terraform.relay import schemas  # gRPC takes time to import

    source = configuration.providers.source_of(provider)
    try:
        installed = schemas.read_installed(binary, configuration, {source})
        return {path for _, each in installed for path in _sensitive_paths(each.provider_block())}
    except (KilolockError, OSError, ValueError) as exc:  # the review then binds more
        _LOG.info("no schema: %s", exc)
        return set()


def _sensitive_paths(block: SchemaBlock) -> Iterator[str]:
    inner = {nested.type_name: nested.block for nested in block.block_types}
    for attribute in block.attributes:
        if attribute.sensitive:
            yield attribute.name
        elif attribute.nested_type:
            inner[attribute.name] = SchemaBlock(attribute.nested_type.attributes)
    for name, nested in inner.items():
        yield from (f"{name}.{path}" for path in _sensitive_paths(nested))


def _login_paths(term: terms.Term) -> Iterator[str]:
    """Yield paths such as "token" and "registries.password". A path has no list indexes."""
    match term:
        case terms.Object(fields):
            for name, inner in fields.items():
                if secrecy(name) >= SECRET or _LOGIN.fullmatch(name):
                    yield name
                yield from (f"{name}.{path}" for path in _login_paths(inner))
        case terms.Tuple(items) | terms.Call(_, items):
            for item in items:
                yield from _login_paths(item)
        case terms.For(value=inner) | terms.Step(inner):
            yield from _login_paths(inner)


def _reads_without(flow: ValueFlow, provider: Node, omitted: Iterable[str]) -> Reads:
    reads: Reads = set()
    whole = Part((), frozenset(omitted))
    for name in flow.arguments(provider):
        if part := whole.below(name):
            reads |= flow.reads(provider, Part((name,), part.omitted))
    return reads
