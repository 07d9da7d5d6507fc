"""What the warnings add to a query, in CPU time of a new session, as with `kl query`."""

import gzip
import json
from statistics import median

import msgspec
import pglast
import pytest

from pyengine.install import provider_catalog
from pyengine.queries.user_sql.reads import find_reads
from tests.figures.table import Table
from tests.support.estates.measuring import cpu_milliseconds, settle, sizes
from tests.support.servers.writing import put
from tests.support.states.documents import instance
from tests.support.states.old_states import block, filled, old_state

pytestmark = pytest.mark.bench

SERVERS = "select address from inventory where type = 'aws_instance' and "
JOIN = """
    select attachment.properties ->> 'instance_id', volume.resource_id
    from inventory as volume
    join inventory as attachment on attachment.properties ->> 'volume_id' = volume.resource_id
    where volume.type = 'aws_ebs_volume' and attachment.type = 'aws_volume_attachment'
        and volume.resource_id <> '(sensitive value)'
"""
# Each query, with a word of the warning that it must get on current states.
QUERIES = {
    "count by type": ("select type, count(*) from inventory group by 1", None),
    "one ID": ("select properties ->> 'arn' from inventory where resource_id = 'value 7'", None),
    "one type": (SERVERS + "properties ->> 'instance_type' = 'value 7'", None),
    "all types": ("select address from inventory where properties ->> 'vpc_id' = 'value 7'", None),
    "join of two types": (JOIN, None),
    "join with states": (
        "select serial, count(*) from inventory join states using (state_id) group by 1",
        None,
    ),
    "masked attribute": (SERVERS + "properties ->> 'ami' = 'value 7'", "masked"),
    "mistyped attribute": (SERVERS + "properties ->> 'instance_typ' = 'a'", "instance_type"),
    "mistyped, all types": ("select from inventory where properties ? 'vpc_idd'", "vpc_id"),
    "mistyped type": ("select from inventory where type = 'aws_ec2_instance'", "aws_instance"),
}
_TYPES = (
    *("aws_instance", "aws_security_group", "aws_subnet", "aws_iam_role", "aws_s3_bucket"),
    *("aws_ebs_volume", "aws_volume_attachment", "aws_route", "aws_sqs_queue", "aws_sns_topic"),
)
_STATE_SIZE = 200
_ROUNDS = 5


def document(number, shapes, *, is_old):
    """Return a state. No schema knows the provider of an old one, so its strings are hidden."""
    each = _STATE_SIZE // len(_TYPES)
    blocks = []
    for kind in _TYPES:
        instances = [
            instance(filled(shapes[kind], f"value {number * each + key}"), index_key=key)
            for key in range(each)
        ]
        if kind == "aws_instance":
            for server in instances:  # a copy of a masked value would be masked, too
                server["attributes"]["ami"] = "ami-0a1b2c3d"
            instances[0]["sensitive_attributes"] = [[{"type": "get_attr", "value": "ami"}]]
        source = "example.com/fork/aws" if is_old else None
        blocks.append(block(kind, {}, source=source) | {"instances": instances})
    return old_state(1, *blocks, version="1.5.7" if is_old else "1.15.5")


def measure(database, query):
    """Return the median milliseconds of a query and of its warnings, and those warnings."""
    reads = msgspec.json.encode(find_reads(pglast.parse_sql(query)[0].stmt)).decode()
    notices = f"select kl.query_notices(null, '{reads}')"
    own, added = [], []
    for _ in range(_ROUNDS):
        with database.connect("kl_query") as conn, conn.transaction():
            conn.execute("set max_parallel_workers_per_gather = 0; set statement_timeout = 0")
            if "join" in query:  # as kl query does, to avoid a quadratic plan
                conn.execute("set local enable_nestloop = off")
            own.append(cpu_milliseconds(conn, query))
            added.append(cpu_milliseconds(conn, notices))
    with database.connect("kl_query") as conn, conn.transaction():
        conn.execute(f"explain {query}")
        warnings = " ".join(line for (line,) in conn.execute(notices))
    return median(own), median(added), warnings


@pytest.mark.parametrize("release", ["1.15", "1.5"])
@pytest.mark.parametrize("size", sizes(20_000, larger=[200_000]))
def test_warnings(newest_cluster, size, release):
    catalog = json.loads(gzip.decompress(provider_catalog.path().read_bytes()))
    shapes = {each["type"]: each["shapes"][0] for each in catalog if each["mode"] == "managed"}
    is_old = release == "1.5"
    table = Table()
    with newest_cluster.clone() as database:
        for number in range(size // _STATE_SIZE):
            put(database, f"state-{number}", document(number, shapes, is_old=is_old))
        with database.connect("postgres") as root:
            settle(root)
        for name, (query, word) in QUERIES.items():
            own, added, warnings = measure(database, query)
            if is_old:
                assert "no schema" in warnings or query != JOIN
            else:
                assert word in warnings if word else not warnings
            label = f"{name}, Terraform {release}, {size:,} objects"
            table.note(f"{label}: query, CPU ms", own)
            table.note(f"{label}: warnings, CPU ms", added)
    table.show()
