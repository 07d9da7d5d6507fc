"""The CPU time of a query on typed views, beside the same query on `properties`."""

from statistics import median

import pytest

from tests.support.estates import real_aws
from tests.support.estates.measuring import cpu_milliseconds, settle, sizes
from tests.support.servers.typed_views import renew
from tests.support.servers.writing import put

pytestmark = pytest.mark.bench

_QUERIES = {
    "filter": (
        (
            "select address from types.aws_subnet"
            " where not map_public_ip_on_launch and availability_zone like '%a'"
        ),
        (
            "select address from inventory where type = 'aws_subnet'"
            " and properties ->> 'map_public_ip_on_launch' = 'false'"
            " and properties ->> 'availability_zone' like '%a'"
        ),
    ),
    "filter on a block": (
        "select address from types.aws_s3_bucket where versioning__enabled is not null",
        (
            "select address from inventory where type = 'aws_s3_bucket'"
            " and properties #>> '{versioning,0,enabled}' is not null"
        ),
    ),
    "join": (
        (
            "select subnet.address, vpc.cidr_block"
            " from types.aws_subnet as subnet join types.aws_vpc as vpc on vpc.id = subnet.vpc_id"
        ),
        (
            "select subnet.address, vpc.properties ->> 'cidr_block' from inventory as subnet"
            " join inventory as vpc on vpc.properties ->> 'id' = subnet.properties ->> 'vpc_id'"
            " where subnet.type = 'aws_subnet' and vpc.type = 'aws_vpc'"
        ),
    ),
}


def test_time_of_typed_views(quiet_cluster, results):
    objects = max(sizes(20_000, larger=[200_000]))
    with quiet_cluster.clone() as database:
        for number in range(objects // 500):
            put(database, f"s{number}", real_aws.document(500, f"s{number}"))
        renew(database)
        with database.connect("postgres") as conn:
            settle(conn)
        with database.connect("kl_query") as analyst:
            analyst.prepare_threshold = None  # planning counts, too
            analyst.execute("set max_parallel_workers_per_gather = 0")
            for name, (typed, plain) in _QUERIES.items():
                assert sorted(analyst.execute(typed)) == sorted(analyst.execute(plain)) != []
                ratio = median(
                    cpu_milliseconds(analyst, typed) / cpu_milliseconds(analyst, plain)
                    for _ in range(15)
                )
                results.limit(f"{name}: typed view / properties, {objects} objects", ratio, 1.5)
