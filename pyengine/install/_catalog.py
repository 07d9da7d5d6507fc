"""The catalog: the shapes of the common providers, which every database gets for masking.

`make catalog` writes the file with _generate_catalog.py.
"""

import gzip
from pathlib import Path

from pyengine import db
from pyengine.install import tree


def path() -> Path:
    """Return the catalog's file: the argument of kl.import_provider_schemas, compressed."""
    return tree.directory() / "catalog.json.gz"


async def install(conn: db.Connection) -> None:
    """Add the types that the database does not have in this form yet."""
    types = gzip.decompress(path().read_bytes()).decode()
    await conn.execute("select kl_internal.add_shapes(%s, p_is_imported => false)", (types,))
