"""Hash the values that a plan's changed instances read, for sql/functions/plans/changed_source.sql.

configuration/values/tracing finds the sources, such as `acl` in cfg.yml. Two plans may read one
value through different paths: one takes `acl`, and the other the whole file. So a plan also records
the sources around those that it reads. They count only if the other plan reads them.

A module counts as a loop that combines its calls with its blocks. A retag (concurrency/retags.py)
reads only the default tags, and the value of an unbound tag is never read.

Names and contents may be secret, so both are HMACs. Only a caller who may read the root module's
state gets the key, so no other token can test a guess against a colleague's run.
"""

import hmac
import logging
import os
import traceback
from collections import Counter, defaultdict
from collections.abc import Callable, Container, Iterable, Iterator, Sequence
from functools import cache, partial
from pathlib import Path
from typing import Any, Final, NamedTuple

from msgspec import Struct
from msgspec.structs import replace

from pyengine.client.configuration.cutting.side_effects import runs_code, writes_files
from pyengine.client.configuration.files.file_reads import FileReads
from pyengine.client.configuration.graph.block_texts import hash_texts
from pyengine.client.configuration.graph.dependencies import Configuration
from pyengine.client.configuration.syntax.addresses import Node, node_of, show
from pyengine.client.configuration.syntax.items import FallbackError
from pyengine.client.configuration.syntax.terms import Literal
from pyengine.client.configuration.values.tracing.data_sources import (
    DataSources,
    data_source_of,
    has_type,
)
from pyengine.client.configuration.values.tracing.instances import Trace
from pyengine.client.configuration.values.tracing.loop_inputs import group_inputs
from pyengine.client.configuration.values.tracing.sources import (
    ABSENT,
    Aspect,
    Source,
    digest_of,
    unbundle,
)
from pyengine.client.configuration.values.tracing.traced import Collection
from pyengine.client.configuration.values.variables import Variables
from pyengine.client.planning.concurrency.retags import find_retags, list_unbound_tags
from pyengine.client.planning.preparing.root_module import RootModule
from pyengine.client.planning.reverts.last_runs import is_encrypted
from pyengine.client.planning.reverts.new_blocks import find_new_blocks
from pyengine.client.terraform.plan import Plan

_LOG: Final = logging.getLogger("kilolock.tracing")
# Change this with the names or the contents of sources. The server then compares no such runs.
_PURPOSE: Final = "shared values 5"
# A plan that reads more elements of one collection records that collection whole.
_MAX_ELEMENTS: Final = 1000


class HashedValue(Struct, frozen=True, omit_defaults=True):
    """The content of one source."""

    hash: str
    # Its name in messages.
    label: str
    # False if the plan reads only a part of it.
    is_read: bool = False
    # It comes from a data source that reads no file of the checkout, so the later value is right.
    is_live: bool = False


class HashedLoop(Struct, frozen=True):
    """A group of inputs that a loop combines."""

    # The address of the block or the module call.
    label: str
    # The hash of each input, by the hash of its name.
    inputs: dict[str, str]


class SharedValues(Struct, frozen=True):
    """What a plan has read from the source code and the data files, by the hash of each name."""

    # Runs are comparable only if this is the same.
    key_id: str
    values: dict[str, HashedValue]
    loops: dict[str, HashedLoop]
    # For the labels of some values, the default tags that read them.
    tags: dict[str, list[str]] = {}
    # The apply is compared with the runs after this version, even if the plan's slice is newer.
    seen_no: int | None = None

    def find_tags(self, labels: Iterable[str]) -> set[str]:
        """Return the default tags that read some values."""
        return {tag for label in labels for tag in self.tags.get(label, ())}

    def without_labels(self) -> "SharedValues":
        """Return the same hashes, with nothing that describes the configuration."""
        values = {name: replace(each, label="an input") for name, each in self.values.items()}
        loops = {name: replace(each, label="a block") for name, each in self.loops.items()}
        return replace(self, values=values, loops=loops, tags={})


class SourceHashes(NamedTuple):
    """What a plan relies on. Both are None without changes, and for an encrypted state."""

    # The hash of the text of each changed block, and of each module call around one.
    block_texts: dict[str, str] | None = None
    shared_values: SharedValues | None = None


class Hasher:
    """Computes the keyed hashes of one root module."""

    def __init__(self, key: bytes) -> None:
        self._key = key
        self.names = cache(self._hash_names)

    @classmethod
    def of(cls, root: RootModule) -> "Hasher":
        """Fetch the key for the state and the slice of a root module."""
        state = root.state
        (row,) = state.call_server(
            "review_keys", review_id=_PURPOSE, states=[state.name], slices=[state.slice_name]
        )
        return cls(bytes.fromhex(row["key"]))

    def hash(self, content: object) -> str:
        """Return the hash of a content."""
        return hmac.digest(self._key, digest_of(content), "sha256")[:12].hex()

    def name(self, source: Source) -> str:
        """Return the hash of a source's own path."""
        return self.names(source)[0]

    def content(self, source: Source) -> str:
        """Return the hash of a source's content. It does not show that two sources are equal."""
        return self.hash([self.name(source), source.content])

    def _hash_names(self, source: Source) -> list[str]:
        """Hash the path of a source, and then its path below the alias of its root."""
        if source.parent is None:
            return [self.hash([None, step]) for step in (source.step, source.alias) if step]
        step = [source.step.name] if isinstance(source.step, Aspect) else source.step
        return [self.hash([above, step]) for above in self.names(source.parent)]


def hash_source(
    root: RootModule, plan: Plan, flags: Sequence[str], seen_no: int | None
) -> SourceHashes:
    """Return the hashes of the texts of a plan's blocks, and of the values that they read."""
    if not plan.managed or is_encrypted(root):
        return SourceHashes()
    configuration, hasher = root.configuration, Hasher.of(root)
    retags = find_retags(root, plan)
    edits = [change for change in plan.managed if change.address not in retags]
    blocks = {change.node for change in edits}
    blocks.update(node_of(change.moved_from) for change in edits if change.moved_from)
    texts = {} if configuration.unreadable else hash_texts(configuration, blocks)

    current = [change for change in edits if not change.deposed]
    values = hash_values(
        configuration,
        _read_variables(root, flags),
        hasher,
        written=[change.address for change in current if not change.is_removal],
        removed=[change.address for change in current if change.is_removal],
        retagged=retags,
        new_blocks=find_new_blocks(root, plan, blocks),
        unbound_tags=list_unbound_tags(root),
        started_in=root.binary.started_in,
        data=DataSources(partial(_read_data_source, plan)),
    )
    hashed = {address: hasher.hash([address, text]) for address, text in texts.items()}
    return SourceHashes(hashed, replace(values, seen_no=seen_no))


def _read_data_source(plan: Plan, block: Node) -> Iterator[tuple[str, dict[str, Any]]]:
    """Yield the instances that a plan has read, in one form for plan files and `show -json`."""
    is_typed = plan.state.has_stored_values
    for address, attributes in plan.state.instances(block):
        yield (
            address,
            {
                name: value["value"] if is_typed and has_type(value) else value
                for name, value in attributes.items()
            },
        )


def _read_variables(root: RootModule, flags: Sequence[str]) -> Variables:
    """Return the variables of a plan, with the answers to kl's prompts."""
    variables = Variables(root.directory, flags)
    for name, value in root.binary.variables.items():
        if name.startswith("TF_VAR_") and value is not None:
            variables.assign(name.removeprefix("TF_VAR_"), value)
    return variables


def hash_values(
    configuration: Configuration,
    variables: Variables,
    hasher: Hasher,
    *,
    written: Sequence[str],
    removed: Iterable[str] = (),
    retagged: Iterable[str] = (),
    new_blocks: Container[Node] = (),
    unbound_tags: Container[str] = (),
    started_in: Path | None = None,
    data: DataSources | None = None,
) -> SharedValues:
    """Return the hashes for the addresses of the instances that a plan changes.

    `started_in` is the value of `path.cwd`, if that is not the root module's directory.
    """
    # This source differs between any two plans. One that kl cannot trace reads it.
    everything = Source("everything", os.urandom(16), "source code that kl cannot trace")
    key_id = hasher.hash(_PURPOSE)
    trace = Trace(configuration, variables, started_in or configuration.directory, data)
    try:
        for address in written:
            trace.add(address, is_new=node_of(address) in new_blocks)
        for address in removed:
            trace.add(address, is_removed=True)
        tags = trace.add_default_tags(map(node_of, [*written, *retagged]), unbound_tags)
        if configuration.unreadable:
            trace.reads.add(everything)
        is_live = cache(partial(_is_live, FileReads(configuration, variables)))
        values = _hash_sources(_condense(unbundle(trace.reads)), everything, hasher, is_live)
        modules = _hash_modules(configuration, trace.modules, hasher)
        return SharedValues(key_id, values, _hash_loops(trace.loops, hasher) | modules, tags)
    except Exception as exc:  # noqa: BLE001 - Terraform has accepted the source, so its plan goes on
        _LOG.warning("cannot trace %s: %s", trace.block, _describe(exc))
    everything.label += f" ({trace.block})"
    value = HashedValue(hasher.content(everything), everything.label, is_read=True)
    return SharedValues(key_id, {hasher.name(everything): value}, {})


def _is_live(files: FileReads, block: Node | None) -> bool:
    """Return whether a block is a data source that reads no file of the checkout."""
    if block is None or runs_code(block) or writes_files(block):
        return False
    return not any(files.of_provider(block))


def _describe(error: Exception) -> str:
    """Return the cause of a failed trace. The message of a bug may quote a secret."""
    if isinstance(error, FallbackError):
        return str(error)
    place = traceback.extract_tb(error.__traceback__)[-1]
    return f"{type(error).__name__} at {Path(place.filename).name}:{place.lineno}, a bug in kl"


def _hash_sources(
    reads: set[Source], everything: Source, hasher: Hasher, is_live: Callable[[Node | None], bool]
) -> dict[str, HashedValue]:
    # Another plan may read nothing but the key of an element that this one lacks.
    reads = reads | {each.presence for each in reads if each.parent and each.content == ABSENT}
    values = {}
    for source in _with_surroundings(reads) | {everything}:
        for name in hasher.names(source):
            if source in reads or name not in values:  # two calls of a module share its names
                values[name] = HashedValue(
                    hasher.hash([name, source.content]),
                    source.describe(),
                    source in reads,
                    is_live(data_source_of(source)),
                )
    return values


def _condense(reads: set[Source]) -> set[Source]:
    """Return fewer sources that cover the same: large collections, and no part of another one."""
    touched = {each for source in reads for each in source.lineage()}
    elements = Counter(source.parent for source in touched if source.parent)
    whole = reads | {source for source, count in elements.items() if count > _MAX_ELEMENTS}
    return {source for source in whole if len(whole.intersection(source.lineage())) == 1}


def _with_surroundings(reads: set[Source]) -> set[Source]:
    """Return some sources with the collections around them, and with the keys of those."""
    around = {each for source in reads for each in _compared_sources(source)}
    holders = (source for source in around if Aspect.KEYS in source.children)
    return around | {source.children[Aspect.KEYS] for source in holders}


def _compared_sources(source: Source) -> list[Source]:
    """Return the sources whose edit may change a source.

    The key of an element does not change with a plain value, as `a` in `{a: old}`. But the presence
    of a collection also says that it is one, as for `!= null`, so all of its content counts.
    """
    lineage = list(source.lineage())
    if source.step is not Aspect.PRESENCE:
        return lineage
    *around, element, presence = lineage
    if element.content == ABSENT or isinstance(element.content, str | int | float | Literal):
        return [*around, presence]
    return [*around, element]


def _hash_loops(
    loops: dict[tuple[Node, tuple[object, ...]], Collection], hasher: Hasher
) -> dict[str, HashedLoop]:
    hashed = {}
    content = cache(hasher.content)
    for (block, keys), collection in loops.items():
        for number, shape in enumerate(collection.combinations):
            for element, inputs in group_inputs(shape).items():
                name = hasher.hash([show(block), keys, number, element and hasher.name(element)])
                hashes = {
                    hasher.name(source): hasher.hash(sorted(map(content, [source, *files])))
                    for source, files in inputs.items()
                }
                hashed[name] = HashedLoop(show(block), hashes)
    return hashed


def _hash_modules(
    configuration: Configuration, modules: Iterable[str], hasher: Hasher
) -> dict[str, HashedLoop]:
    """Return the calls and the blocks of each module's directory, as the two inputs of a loop."""
    calls = defaultdict(list)
    for module in sorted(configuration.modules):
        calls[configuration.module_path(module)].append(module)
    hashed = {}
    for path in set(map(configuration.module_path, modules)):
        blocks = sorted(configuration.module(calls[path][0]).keys("resource", "module"))
        inputs = {"calls": hasher.hash(calls[path]), "blocks": hasher.hash(blocks)}
        hashed[hasher.hash(["module", path])] = HashedLoop(f"the calls of {path}", inputs)
    return hashed
