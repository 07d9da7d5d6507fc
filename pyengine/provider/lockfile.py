"""Check installed providers against `.terraform.lock.hcl`."""

import base64
import hashlib
import os
import re
from contextlib import suppress
from pathlib import Path
from typing import Final

from msgspec import Struct

from pyengine.errors import KilolockError
from pyengine.hcl import literals
from pyengine.provider.errors import ProviderError
from pyengine.provider.turns import taking_turns
from pyengine.text.textfile import read_text

LOCK_FILE: Final = ".terraform.lock.hcl"
_MOST_HASHES: Final = 1000


class LockedProvider(Struct, frozen=True):
    """The version that must run. One of the hashes must match."""

    version: str
    hashes: frozenset[str]


def read_lock_file(folder: Path) -> dict[str, LockedProvider] | None:
    """Return the locked providers of a root module by source; None without a lock file."""
    try:
        file = literals.parse(read_text(folder / LOCK_FILE), LOCK_FILE)
    except FileNotFoundError:
        return None
    except KilolockError as exc:
        raise ProviderError(exc.code, exc.message) from exc
    except OSError as exc:
        raise ProviderError("invalid_configuration", f"cannot read {LOCK_FILE}: {exc}") from exc
    locked = {}
    for source, body in (entry for block in file.blocks("provider") for entry in block.entries):
        versions = body.strings("version") if isinstance(body, literals.Body) else []
        if len(versions) != 1:
            raise ProviderError(
                "invalid_configuration", f"{LOCK_FILE} must have one version for {source}"
            )
        locked[source] = LockedProvider(versions[0], frozenset(body.strings("hashes")))
    return locked


def package_hash(folder: Path, cache: Path) -> str:
    """Return the `h1:` hash of an unpacked provider, as lock files record it.

    Hashing a large provider takes a second. The result is kept in `cache` until a file changes.
    """
    kept = cache / "hashes" / package_stamp(folder)
    if cached := _read_hash(kept):
        return cached
    with taking_turns(kept.parent):
        if cached := _read_hash(kept):
            return cached
        lines = "".join(f"{file_hash(folder / name)}  {name}\n" for name in _file_names(folder))
        found = "h1:" + base64.b64encode(hashlib.sha256(lines.encode()).digest()).decode()
        write_cache_file(kept, found.encode(), _MOST_HASHES)
    return found


def record_package_hash(folder: Path, cache: Path, digest: str) -> None:
    """Spare `package_hash` from reading a new copy of a package whose hash is known."""
    write_cache_file(cache / "hashes" / package_stamp(folder), digest.encode(), _MOST_HASHES)


def _read_hash(path: Path) -> str | None:
    with suppress(OSError):
        if re.fullmatch(rb"h1:[\w+/]{43}=", cached := path.read_bytes()):
            return cached.decode()
    return None


def package_stamp(folder: Path) -> str:
    """Return a name that changes whenever a file of an unpacked provider does. Reads no file."""
    root, names = folder.resolve(), _file_names(folder)
    stats = [(root / name).stat() for name in names]
    # Unlike the other times, the change time of a file cannot be set.
    key = [(s.st_size, s.st_ino, s.st_mtime_ns, s.st_ctime_ns) for s in stats]
    return hashlib.sha256(repr((root, names, key)).encode()).hexdigest()


def _file_names(folder: Path) -> list[str]:
    return sorted(p.relative_to(folder).as_posix() for p in folder.rglob("*") if p.is_file())


def write_cache_file(path: Path, content: bytes, most_files: int) -> None:
    """Write a file atomically, and evict the oldest files of its directory. Ignores failures."""
    with suppress(OSError):
        path.parent.mkdir(parents=True, exist_ok=True, mode=0o700)
        unfinished = path.with_suffix(f".{os.getpid()}")
        unfinished.write_bytes(content)
        unfinished.replace(path)
        files = sorted(path.parent.iterdir(), key=lambda file: file.stat().st_mtime_ns)
        for file in files[:-most_files]:
            file.unlink()


def file_hash(path: Path) -> str:
    """Return the SHA-256 of a file in hexadecimal."""
    with path.open("rb") as file:
        return hashlib.file_digest(file, "sha256").hexdigest()
