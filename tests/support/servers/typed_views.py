"""Run `kld views`, and compare the views with the stored documents."""

import json
import re
from collections import defaultdict
from decimal import Decimal
from functools import partial

import msgspec
from psycopg import sql
from psycopg.rows import dict_row
from psycopg.types.json import set_json_loads

from pyengine.provider.shapes import read_shapes
from tests.support.servers.placing import run_kld
from tests.support.states.masked_readers import MASK, rows

ACME = "example.com/acme/acme"
OUR_COLUMNS = 9
_COLUMNS = """
    select attname, format_type(atttypid, null), col_description(attrelid, attnum)
    from pg_attribute
    where attrelid = %s::regclass and attnum > %s
    order by attnum
"""
_KINDS = {"boolean": bool, "numeric": (int, Decimal), "text": str, "text[]": list, "jsonb": object}


def renew(database, *patterns):
    # A clone lacks the privileges on the database itself.
    database.cluster.execute(f"grant create on database {database.name} to kl_owner")
    return run_kld(database, "views", *patterns)


def attributes(**types):
    return {"attributes": {name: {"type": kind} for name, kind in types.items()}}


def import_schemas(database, blocks, *, with_types=True):
    """Import a block of `terraform providers schema -json` for each type."""
    schemas = {name: {"block": block} for name, block in blocks.items()}
    document = {"format_version": "1.0", "provider_schemas": {ACME: {"resource_schemas": schemas}}}
    types = read_shapes(json.dumps(document), "schemas.json")
    if not with_types:
        types = [msgspec.structs.replace(each, attribute_types=[]) for each in types]
    rows(database, "select kl.import_provider_schemas(%s)", msgspec.json.encode(types).decode())


def columns_of(database, view):
    """Return the types of a view's attribute columns, by name."""
    found = rows(database, _COLUMNS, f"types.{view}", OUR_COLUMNS, role="kl_query")
    return {name: kind for name, kind, _ in found}


def compare_with_documents(server):
    """Check each cell of each view against a downloaded state. Return the number of set cells."""
    stored = _stored_objects(server)
    set_cells = 0
    with server.database.connect("kl_query") as conn:
        set_json_loads(partial(json.loads, parse_float=Decimal), conn)
        for resource_type, objects in stored.items():
            [(view,)] = conn.execute("select typed_view(%s)", (resource_type,))
            columns = conn.execute(_COLUMNS, (view, OUR_COLUMNS)).fetchall()
            paths = {name: _path_of(name, comment) for name, _, comment in columns}
            query = sql.SQL("select * from {} where _type = %s").format(sql.SQL(view))
            found = conn.cursor(row_factory=dict_row).execute(query, (resource_type,)).fetchall()
            assert sorted((row["state_name"], row["address"]) for row in found) == sorted(objects)
            for row in found:
                values = objects[row["state_name"], row["address"]]
                assert values.keys() <= {path[0] for path in paths.values()}, view
                for name, kind, _ in columns:
                    _compare_cell(row, name, kind, _expected(values, paths[name]))
                    set_cells += row[name] is not None
    return set_cells


def _compare_cell(row, name, kind, expected):
    place = f"{row['address']}: {name}"
    is_masked = MASK in str(row[name])
    assert (name in row["_unreadable"]) == is_masked, place
    if not is_masked:
        assert row[name] == expected, place
    assert row[name] is None or isinstance(row[name], _KINDS[kind]), place


def _path_of(column, comment):
    if named := re.match(r"The attribute (\S+)\.", comment or ""):
        return named[1].split(".")
    return column.split("__")


def _expected(value, path):
    for key in path:
        if value and isinstance(value, list):
            (value,) = value
        value = value.get(key) if value else None
    value = _without_unset(value)
    return None if value in ([], {}) else value


def _without_unset(value):
    if isinstance(value, dict):
        return {key: _without_unset(part) for key, part in value.items() if part not in (None, "")}
    if isinstance(value, list):
        return [_without_unset(element) for element in value]
    return None if value == "" else value


def _stored_objects(server):
    stored = defaultdict(dict)
    for (name,) in server.rows("select state_name from kl.states"):
        document = json.loads(server.backend(name).get().content, parse_float=Decimal)
        for resource in document["resources"]:
            parts = (resource.get("module"), resource["type"], resource["name"])
            block = ".".join(filter(None, parts))
            for instance in resource["instances"] if resource["mode"] == "managed" else ():
                key = f"[{json.dumps(instance['index_key'])}]" if "index_key" in instance else ""
                stored[resource["type"]][name, block + key] = instance["attributes"]
    return stored
