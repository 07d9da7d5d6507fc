"""The users of objects, and the cost of their index. KL_BENCH_STATES=2000,20000 sets other sizes.

One account of 20 states is uploaded and indexed. The other accounts are copies of its cached rows
with other identifiers; neither query reads anything else.
"""

import json
import os
from collections import defaultdict
from functools import partial
from itertools import product
from operator import truediv
from statistics import median

import pytest

from tests.bench.table import SizeTable, Table
from tests.support.clusters import running_cluster
from tests.support.documents import encoded, instance, resource, state
from tests.support.measuring import Clock, milliseconds, request
from tests.support.service import running_server
from tests.support.writing import put

pytestmark = pytest.mark.bench

SIZES = [int(size) for size in os.environ.get("KL_BENCH_STATES", "2000").split(",")]
PER_ACCOUNT = 20
MARK = "90909"  # is in every identifier, and becomes the number of the copy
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


def cloud_id(no, index):
    return f"subnet-{MARK}a{no:05}a{index:05}"


def document(no, serial=1):
    """Return 100 objects for a network, else 75. Each has 1 kB, and uses two other objects."""
    resources = []
    for index in range(75 if no else 100):
        own = cloud_id(no, index)
        tags = {"Name": f"service-{no}-{index}", "team": "payments", "stage": "prod"}
        arn = f"arn:aws:ec2:eu-west-1:1111111{MARK}:subnet"
        statement = {"Effect": "Allow", "Resource": f"{arn}/{cloud_id(no, 0)}"}
        attributes = {
            "id": own,
            "arn": f"{arn}/{own}",
            "ami": f"ami-{serial if index == 0 else 1}",
            "subnet_id": cloud_id(0, (no + index) % 100),
            "tags": tags,
            "tags_all": tags,
            "ingress": [{"cidr_blocks": ["10.0.0.0/8"], "ipv6_cidr_blocks": [], "from_port": 443}],
            "policy": json.dumps([statement] * 2),
            **{f"optional_setting_{k}": (False, "", [], None)[k % 4] for k in range(14)},
        }
        resources.append(resource(f"r{index}", instance(attributes), type="aws_subnet"))
    return state(serial, *resources)


def test_references():
    table = SizeTable("", {"users / filter": 1})
    with (
        running_cluster(durable=True) as cluster,
        cluster.clone() as database,
    ):
        for no in range(PER_ACCOUNT):
            put(database, f"original/{no}", document(no))
        accounts = 1
        for size in SIZES:
            with database.connect("postgres") as root:
                fill_cache(root)
                last = size // PER_ACCOUNT - 1
                root.execute(_COPY, {"first": accounts, "last": last, "mark": MARK})
                accounts = last + 1
                root.execute("vacuum analyze")
                table.add(size, dict(root.execute(_STORAGE).fetchall()))
            table.add(size, time_queries(database))
            if size == SIZES[0]:
                with cluster.clone(database) as indexed, cluster.clone(database) as plain:
                    show_uploads(indexed, plain)
    table.show()


def fill_cache(conn):
    while conn.execute("select kl.fill_cache()").fetchone() != (0,):
        pass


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
    taken, table, uploads = defaultdict(list), Table(), range(PER_ACCOUNT, PER_ACCOUNT + 201)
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
