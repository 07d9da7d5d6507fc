"""Parse a user's statement, together with the user's own views that it reads."""

from typing import Any, Final

import pglast
import psycopg
from pglast import ast

from pyengine import db
from pyengine.queries.user_sql.columns import Key, Relation, Relations, relation_key
from pyengine.queries.user_sql.flattening import TooComplexError, flatten
from pyengine.queries.user_sql.tree import walk

LONGEST_PARSED: Final = 10_000  # characters; the parser could run out of stack on longer input
# The columns of the given relations, and the text of those that are a user's own views. Any role
# may read these catalogs. A typed view has the column _unreadable.
_RELATIONS: Final = """
    with named as (
        select given.schema, given.name, function.proargnames, function.pronargs, result.typname
        from unnest(%s::name[], %s::name[]) as given (schema, name)
        left join pg_catalog.pg_proc as function on given.name like '%%()'
            and function.proname = rtrim(given.name, '()')::name
            and function.pronamespace = 'kl'::regnamespace and function.proretset
        left join pg_catalog.pg_type as result on result.oid = function.prorettype
    )
    -- A function of schema kl lists its columns after its arguments, or returns a view's rows.
    select named.schema, named.name, named.proargnames[named.pronargs + 1:], null
    from named
    where named.typname = 'record'
    union all
    select named.schema, named.name, listed.columns, case
        when relation.relkind = 'v'
            and schema.nspname not in ('kl', 'kl_internal', 'pg_catalog', 'information_schema')
            and not (schema.nspname = 'types' and '_unreadable' = any (listed.columns))
        then pg_catalog.pg_get_viewdef(relation.oid)
    end
    from named
    join pg_catalog.pg_class as relation on relation.relname = coalesce(named.typname, named.name)
    join pg_catalog.pg_namespace as schema on schema.oid = relation.relnamespace
    cross join lateral (
        select array_agg(attribute.attname::text order by attribute.attnum)
        from pg_catalog.pg_attribute as attribute
        where attribute.attrelid = relation.oid and attribute.attnum > 0
            and not attribute.attisdropped
    ) as listed (columns)
    where coalesce(schema.nspname = named.schema, pg_catalog.pg_table_is_visible(relation.oid))
"""


def parse(text: str) -> Any:  # noqa: ANN401 - the nodes of pglast
    """Return the statements of a text, or None if it cannot be parsed."""
    if len(text) > LONGEST_PARSED:
        return None
    try:
        return pglast.parse_sql(text)
    except (pglast.parser.ParseError, RecursionError):
        return None


async def read_statement(conn: db.Connection, text: str) -> ast.Node | None:
    """Return the flattened tree of a valid query, or None if it cannot be read."""
    try:
        statement = _parse_query(text)
        flatten(statement, await _find_relations(conn, statement))
    except (TooComplexError, RecursionError, psycopg.Error):
        return None
    return statement


def _parse_query(text: str) -> ast.Node:
    statements = parse(text)
    if not statements:
        raise TooComplexError
    query: ast.Node = statements[0].stmt
    return query


async def _find_relations(conn: db.Connection, statement: ast.Node) -> Relations:
    """Look up the relations that a query names, and those that its own views name."""
    relations: dict[Key | None, Relation] = {}
    queries = [statement]
    while queries:
        keys = {relation_key(node) for node, _ in walk(tuple(queries))}
        names = [key for key in keys if key and key not in relations]
        if not names:
            break
        async with conn.transaction(force_rollback=True):
            cursor = await conn.execute(
                _RELATIONS, [list(each) for each in zip(*names, strict=True)]
            )
        queries = []
        for schema, name, columns, definition in await cursor.fetchall():
            query = _parse_query(definition) if definition else None
            relations[schema, name] = Relation(columns or [], query)
            queries += [query] if query else []
    return relations
