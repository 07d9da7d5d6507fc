"""All items of one module directory.

Parsing 50,000 resources takes seconds, so the result is kept in `.terraform/kl/cache`. An index
maps each item to its file. Only the requested items are decoded.
"""

import hashlib
import os
from collections import defaultdict
from collections.abc import Iterator
from contextlib import suppress
from functools import cached_property, lru_cache
from pathlib import Path
from typing import Final

import msgspec
from msgspec import Struct

from pyengine.client.configuration.syntax.blocks import items_of
from pyengine.client.configuration.syntax.items import (
    UNKNOWN_BLOCKS,
    Item,
    UnreadableError,
    kind_of,
)
from pyengine.client.configuration.syntax.json_syntax import JsonFile
from pyengine.client.configuration.syntax.language import find_unknown
from pyengine.client.configuration.syntax.native_syntax import NativeFile, PathUse
from pyengine.hcl.module_directory import configuration_files

_FORMAT: Final = 9  # of the cache
_ITEMS: Final = msgspec.msgpack.Decoder(list[Item])


class File(Struct, frozen=True, array_like=True):
    """The result of parsing one file, as the cache stores it."""

    name: str
    # The SHA-256 of the file, which tells whether a cached entry is still valid.
    digest: bytes
    # The keys of the items, by kind.
    keys: dict[str, list[str]] = {}
    # The items by kind. Each list stays encoded as msgpack until `items` needs it.
    content: dict[str, bytes] = {}
    # The keys that the items refer to.
    mentions: list[str] = []
    # The keys of the resources that set `create_before_destroy`, to any value.
    create_before_destroy: list[str] = []
    # The expressions that must be rewritten in a copy of the file.
    path_uses: list[PathUse] = []
    # The item's key and the path pattern, for each call of a file function.
    read_files: list[tuple[str, str]] = []
    # The first syntax that kl does not know, as a pair of its line and a description.
    unknown: list[tuple[int, str]] = []
    # The line at which parsing failed. Such a file has no items.
    bad_line: int | None = None

    @property
    def is_json(self) -> bool:
        """Return whether the file has JSON syntax."""
        return self.name.endswith(".json")

    @property
    def all_keys(self) -> list[str]:
        """Return the keys of all the file's items."""
        return [key for keys in self.keys.values() for key in keys]

    def items(self, *kinds: str) -> Iterator[Item]:
        """Yield the file's items of the given kinds, or all of them."""
        for kind in kinds or self.content:
            if kind in self.content:
                yield from _ITEMS.decode(self.content[kind])


class ModuleDirectory:
    """The items of a directory by key. A block and its overrides have the same key."""

    def __init__(self, path: Path, cache: Path | None, *, tofu: bool) -> None:
        """Read the files, and parse those that the cache lacks. `tofu` includes .tofu files."""
        self.path, self._tofu = path, tofu
        self._stamps = self._read_stamps()
        # Later steps use these bytes, whatever an editor saves meanwhile.
        self.sources = {name: (path / name).read_bytes() for name in self._stamps}
        self.files = _index(self.sources, cache)
        self._declared: dict[str, tuple[File, ...]] = {}
        for file in self.files:
            here = dict.fromkeys(file.all_keys, (file,))
            again = here.keys() & self._declared.keys()
            self._declared |= here | {key: (*self._declared[key], file) for key in again}
        self._items: dict[str, list[Item]] = {}
        self._keys: dict[str, list[str]] = {}

    def __contains__(self, key: str) -> bool:
        return key in self._declared

    def items(self, key: str) -> list[Item]:
        """Return the item and then its overrides, or nothing."""
        if key not in self._items:
            files = self.files_of(key)
            found = defaultdict(list)
            for file in files:
                for item in file.items(kind_of(key)):
                    found[item.key].append(item)
            # Remember the other decoded items too, if exactly these files declare them.
            self._items |= {k: v for k, v in found.items() if self._declared[k] == files}
        return self._items.get(key, [])

    def keys(self, *kinds: str) -> list[str]:
        """Return the keys of some kinds, or all of them."""
        for kind in kinds:
            if kind not in self._keys:
                keys = (key for file in self.files for key in file.keys.get(kind, ()))
                self._keys[kind] = list(dict.fromkeys(keys))
        return [key for kind in kinds for key in self._keys[kind]] if kinds else [*self._declared]

    def files_of(self, key: str) -> tuple[File, ...]:
        """Return the files that declare or override an item."""
        return self._declared.get(key, ())

    def texts_of(self, key: str) -> list[tuple[File, bytes]]:
        """Return the text of an item and then of its overrides, each with its file."""
        files, items = self.files_of(key), self.items(key)
        if len(files) == len(items):
            found = list(zip(files, items, strict=True))
        else:  # a file has the key twice
            found = [(file, item) for file in files for item in file.items() if item.key == key]
        return [(file, self.sources[file.name][item.start : item.end]) for file, item in found]

    @cached_property
    def mentions(self) -> dict[str, list[File]]:
        """Return the files that refer to each key."""
        found: dict[str, list[File]] = {}
        for file in self.files:
            for key in file.mentions:
                found.setdefault(key, []).append(file)
        return found

    @cached_property
    def unknown_types(self) -> frozenset[str]:
        """Return the block types that kl does not know. A reference may start with one."""
        return frozenset(item.fact("unknown_type") or "" for item in self.items(UNKNOWN_BLOCKS))

    def was_edited(self) -> bool:
        """Return whether a file was saved, added or removed since it was read."""
        return self._stamps != self._read_stamps()

    def _read_stamps(self) -> dict[str, object]:
        return {path.name: stamp(path) for path in configuration_files(self.path, tofu=self._tofu)}


def stamp(path: Path) -> object:
    """Return a value that changes whenever a file is written."""
    try:
        status = path.stat()
    except OSError:
        return None
    return status.st_ctime_ns, status.st_size, status.st_ino


# A run of many roots reads each one several times, and a fresh checkout has no cache on disk.
@lru_cache(maxsize=4096)
def read_file(name: str, source: bytes) -> File:
    """Parse a file. One that cannot be read has no items."""
    digest = hashlib.sha256(source).digest()
    by_kind: dict[str, list[Item]] = {}
    try:
        parsed = JsonFile(source) if name.endswith(".json") else NativeFile(source)
        blocks = parsed.elements()
        items = [item for block in blocks for item in items_of(name, block)]
        unknown = list(find_unknown(blocks, items))
    except (UnreadableError, msgspec.DecodeError) as exc:
        offset = exc.offset if isinstance(exc, UnreadableError) else 0
        return File(name, digest, bad_line=source.count(b"\n", 0, offset) + 1)
    mentions: set[str] = set()
    read_files: list[tuple[str, str]] = []
    for item in items:
        by_kind.setdefault(kind_of(item.key), []).append(item)
        for reference in item.needs + item.waits_for + item.guesses:
            mentions.add(reference.key)
        for _, pattern in item.files:
            read_files.append((item.key, pattern))
    return File(
        name,
        digest,
        keys={kind: list({item.key: None for item in found}) for kind, found in by_kind.items()},
        content={kind: msgspec.msgpack.encode(found) for kind, found in by_kind.items()},
        mentions=list(mentions),
        create_before_destroy=[item.key for item in items if item.fact("create_before_destroy")],
        path_uses=list(parsed.path_uses()),
        read_files=read_files,
        unknown=[(source.count(b"\n", 0, offset) + 1, found) for offset, found in unknown[:1]],
    )


def _index(sources: dict[str, bytes], cache: Path | None) -> list[File]:
    """Return the parsed files, from the cache where their content has not changed."""
    known = _read_cache(cache) if cache else {}
    stale = [
        name
        for name, source in sources.items()
        if name not in known or known[name].digest != hashlib.sha256(source).digest()
    ]
    known |= {name: read_file(name, sources[name]) for name in stale}
    files = [known[name] for name in sources]
    if stale and cache:
        _write_cache(cache, files)
    return files


def _read_cache(path: Path) -> dict[str, File]:
    with suppress(OSError, msgspec.DecodeError):
        version, files = msgspec.msgpack.decode(path.read_bytes(), type=tuple[int, msgspec.Raw])
        if version == _FORMAT:
            return {file.name: file for file in msgspec.msgpack.decode(files, type=list[File])}
    return {}


def _write_cache(path: Path, files: list[File]) -> None:
    """Replace the cache atomically, since two runs may write it."""
    path.parent.mkdir(parents=True, exist_ok=True)
    new = path.with_name(f"{path.name}.{os.getpid()}")
    new.write_bytes(msgspec.msgpack.encode((_FORMAT, files)))
    new.replace(path)
