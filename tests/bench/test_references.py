"""The users of objects, and the cost of their index. KL_BENCH_STATES=2000,20000 sets other sizes.

One account of 20 states is uploaded and indexed. The other accounts are copies of its cached rows
with other identifiers; neither query reads anything else.
"""

from collections import defaultdict
from functools import partial
from itertools import product
from operator import truediv
from statistics import median

import pytest

from tests.bench.table import SizeTable, Table
from tests.support import aws_like
from tests.support.clusters import running_cluster
from tests.support.documents import encoded
from tests.support.measuring import Clock, milliseconds, request, settle, sizes
from tests.support.service import running_server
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


def document(no, serial=1):
    """Return 100 objects for a network, else 75."""
    return aws_like.document(no, 75 if no else 100, serial)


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
            if size == SIZES[0]:
                with cluster.clone(database) as indexed, cluster.clone(database) as plain:
                    show_uploads(indexed, plain)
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


def show_uploads(indexed, plain):
    """Compare uploads with those to a database whose writes leave identifier_cache alone."""
    with plain.connect("postgres") as root:
        ((text,),) = root.execute("select pg_get_functiondef('kl_internal.fill_state'::regproc)")
        for old, new in (
            ("continue when not found;", "continue;"),
            ("from cached as c;", "from cached as c where false;"),
        ):
            assert old in text
            text = text.replace(old, new)
        root.execute(text)
    taken, table, uploads = defaultdict(list), Table(), range(PER_ACCOUNT, PER_ACCOUNT + 51)
    with running_server(indexed) as first, running_server(plain) as second:
        servers = {"indexed": first, "plain": second}
        for no, serial in product(uploads, (1, 2)):
            body = encoded(document(no, serial))
            for name in sorted(servers, reverse=no % 2 == 1):
                upload = partial(request, servers[name], "POST", f"new/{no}", body)
                taken[name, serial].append(milliseconds(upload))
    for serial, name in ((1, "first upload"), (2, "upload with one change")):
        table.note(f"{name}, ms", median(taken["indexed", serial]))
        # The two uploads of a pair run back to back, so a slow phase of the machine affects both.
        ratio = median(map(truediv, taken["indexed", serial], taken["plain", serial]))
        table.ratio(f"{name} / without the index", ratio, 1.05)
    table.show()
