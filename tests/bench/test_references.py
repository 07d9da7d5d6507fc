"""The users of objects, and the size of their index. KL_BENCH_STATES=2000,20000 sets other sizes.

One account of 20 states is uploaded and indexed. The other accounts are copies of its cached rows
with other identifiers; neither query reads anything else.
"""

from functools import partial
from itertools import product

import pytest

from tests.bench.table import SizeTable
from tests.support import aws_like
from tests.support.clusters import running_cluster
from tests.support.measuring import Clock, settle, sizes
from tests.support.writing import put

pytestmark = pytest.mark.bench

SIZES = sizes(200, larger=[2000], setting="KL_BENCH_STATES")
PER_ACCOUNT = 20
_COPY = """
    with copies as materialized (
        select s.id as original, gen_random_uuid() as id, lpad(n::text, 5, '0') as mark
        from kl_internal.states as s, generate_series(%(first)s::int, %(last)s::int) as n
        where s.name like 'original/%%'
    ), states as (
        insert into kl_internal.states (id, environment_id, name, version_no)
        select c.id, s.environment_id, replace(s.name, 'original', c.mark), s.version_no
        from copies as c join kl_internal.states as s on s.id = c.original
    ), versions as (
        insert into kl_internal.state_versions
        select (jsonb_populate_record(v, jsonb_build_object('state_id', c.id))).*
        from copies as c join kl_internal.state_versions as v on v.state_id = c.original
    ), resources as (
        insert into kl_internal.resource_cache (
            state_id, id, opened_no, address, mode, type, name, config_path, path, provider,
            resource_id, arn, attributes
        )
        select c.id, r.id, r.opened_no, r.address, r.mode, r.type, r.name, r.config_path, r.path,
            r.provider, replace(r.resource_id, %(mark)s, c.mark), replace(r.arn, %(mark)s, c.mark),
            r.attributes
        from copies as c join kl_internal.resource_cache as r on r.state_id = c.original
    )
    insert into kl_internal.identifier_cache
    select c.id, i.id, replace(i.identifier, %(mark)s, c.mark), i.attribute, i.role
    from copies as c join kl_internal.identifier_cache as i on i.state_id = c.original
    order by c.id, i.id
"""
_STORAGE = """
    select name || ', MiB', pg_total_relation_size('kl_internal.' || name) / 2.0^20::float
    from unnest(array['resource_cache', 'identifier_cache']) as name
"""
QUERIES = {
    "filter": """select state_name, address from resources where attributes @> '{"ami": "x"}'""",
    "users": """
        select * from object_users(
            'original/0', array(select 'aws_subnet.r' || generate_series(0, 99))
        )
    """,
    "unsearched states": "select * from unsearched_states('original/0')",
}


def document(no):
    """Return 100 objects for a network, else 75."""
    return aws_like.document(no, 75 if no else 100)


def test_references():
    table = SizeTable()
    with (
        running_cluster(durable=True) as cluster,
        cluster.clone() as database,
    ):
        for no in range(PER_ACCOUNT):
            put(database, f"original/{no}", document(no))
        accounts = 1
        for size in SIZES:
            with database.connect("postgres") as root:
                settle(root)
                last = size // PER_ACCOUNT - 1
                root.execute(_COPY, {"first": accounts, "last": last, "mark": aws_like.MARK})
                accounts = last + 1
                root.execute("vacuum analyze")
                table.add(size, dict(root.execute(_STORAGE).fetchall()))
            table.add(size, time_queries(database))
    table.show()


def time_queries(database):
    clock = Clock()
    with database.connect("kl_query") as analyst:
        found = len(analyst.execute(QUERIES["users"]).fetchall())
        for _, name in product(range(9), QUERIES):
            clock.time(name, partial(analyst.execute, QUERIES[name]))
    taken = clock.medians
    return {f"{name}, ms": 1000 * seconds for name, seconds in taken.items()} | {
        "users found": found,
        "users / filter": taken["users"] / taken["filter"],
    }
