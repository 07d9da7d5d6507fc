"""The catalog: what every database gets from the schemas of the common providers.

Their shapes serve masking, and their types the typed views. Their computed attributes tell an edit
from what a provider reports. `make catalog` writes both files with generate_catalog.py.
"""

import gzip
from pathlib import Path

from pyengine import db
from pyengine.install import tree


def path() -> Path:
    """Return the catalog's file: the argument of kl.import_provider_schemas, compressed."""
    return tree.directory() / "catalog.json.gz"


def computed_path() -> Path:
    """Return the file with the rows of kl_internal.computed_attributes, compressed."""
    return tree.directory() / "catalog_computed.json.gz"


async def install_computed(conn: db.Connection) -> None:
    """Replace the computed attributes with those of this release."""
    types = gzip.decompress(computed_path().read_bytes()).decode()
    await conn.execute("delete from kl_internal.computed_attributes")
    await conn.execute(
        "insert into kl_internal.computed_attributes"
        " select * from json_populate_recordset(null::kl_internal.computed_attributes, %s)",
        (types,),
    )


async def install(conn: db.Connection) -> None:
    """Add the types that the database does not have in this form yet."""
    types = gzip.decompress(path().read_bytes()).decode()
    await conn.execute("select kl_internal.add_shapes(%s, p_is_imported => false)", (types,))
