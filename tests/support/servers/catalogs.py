"""A small catalog of provider schemas, for the installations and upgrades in the test process.

Storing the catalog's 9,000 types is most of an installation. The small one keeps each type whose
name appears in a file below tests/, so the objects of a test are masked as with the whole catalog.
A `kld` in another process always installs the whole one.
"""

import atexit
import gzip
import json
import re
import tempfile
from contextlib import contextmanager
from functools import cache
from pathlib import Path
from unittest.mock import patch

from pyengine.install import provider_catalog

_TESTS = Path(__file__).parents[2]
_WHOLE_CATALOG = provider_catalog.path
# The rows of a dump's two large tables. Each starts with the name of a type.
_DUMPED_TYPES = re.compile(
    rb"^(COPY kl_internal\.(?:type_shapes|attribute_types) \(type, [^\n]*\n)(.*?)(?=^\\\.$)",
    re.MULTILINE | re.DOTALL,
)


def select(*, is_whole):
    """Choose the catalog of the following installations."""
    provider_catalog.path = _WHOLE_CATALOG if is_whole else _small_catalog


@contextmanager
def whole_catalog():
    """Install the whole catalog inside the block, whatever the current test has selected."""
    with patch.object(provider_catalog, "path", _WHOLE_CATALOG):
        yield


def with_small_catalog(dump):
    """Return the script of `pg_dump` without the types that the small catalog lacks."""

    def shortened(table):
        header, rows = table[1], table[2].splitlines(keepends=True)
        kept = [row for row in rows if row.partition(b"\t")[0].decode() in _names_in_tests()]
        return b"".join([header, *kept])

    return _DUMPED_TYPES.sub(shortened, dump)


@cache
def _small_catalog():
    types = json.loads(gzip.decompress(_WHOLE_CATALOG().read_bytes()))
    kept = [each for each in types if each["type"] in _names_in_tests()]
    with tempfile.NamedTemporaryFile(prefix="kl-catalog-", dir="/tmp", delete=False) as file:
        file.write(gzip.compress(json.dumps(kept).encode(), compresslevel=1))
    atexit.register(Path(file.name).unlink)
    return Path(file.name)


@cache
def _names_in_tests():
    names = set()
    for path in _TESTS.rglob("*"):
        if path.suffix in (".py", ".json", ".tf") and "node_modules" not in path.parts:
            text = path.read_text(encoding="utf-8", errors="replace")  # some cases are corrupt
            names.update(re.findall(r"\w+", text))
    return names
