"""CPU time beside a peer. Counts cannot show slower code, such as a worse regular expression."""

from functools import partial
from itertools import count

import pytest

from tests.bench.cpu_time import cpu_ratio
from tests.bench.results import TIMING
from tests.support.clouds.rest_cloud import running_rest_cloud
from tests.support.estates import real_aws
from tests.support.estates.measuring import (
    fill_cache,
    insert_jsonb,
    large_body,
    request,
    select_jsonb,
)
from tests.support.modules import big_state, rest_root
from tests.support.modules.scoped_plans import kl
from tests.support.modules.terraform import Folders, programs

pytestmark = pytest.mark.bench

_OBJECTS = 1000


@pytest.fixture
def compare(server, results):
    def add_ratio(name, size, operation, peer, rounds):
        results.add(name, TIMING, size, round(cpu_ratio(server, operation, peer, rounds), 2))

    return add_ratio


def test_time_of_an_upload(server, compare):
    body, numbers = large_body(_OBJECTS), count()

    def upload():
        request(server, "POST", f"large{next(numbers)}", body)

    insert = partial(insert_jsonb, server.superuser, body)
    compare("first upload / jsonb insert", _OBJECTS, upload, insert, rounds=15)


def test_time_of_a_read(server, compare):
    body = large_body(_OBJECTS)
    request(server, "POST", "large", body)
    insert_jsonb(server.superuser, body)
    read = partial(request, server, "GET", "large")
    select = partial(select_jsonb, server.superuser)
    compare("read / jsonb read", _OBJECTS, read, select, rounds=31)


def test_time_of_a_cache_fill(server, compare):
    server.backend("real").post(real_aws.document(_OBJECTS, "real")).raise_for_status()

    def fill():
        server.rows("select kl.reset_cache('real')")
        fill_cache(server.superuser)

    parse = partial(server.rows, "select count(body::jsonb) from kl_internal.objects")
    compare("cache fill / parsing all stored objects", _OBJECTS, fill, parse, rounds=5)


def test_time_of_a_query(server, compare):
    query = """select state_name, address from {} where attributes @> '{{"ami": "ami-3"}}'"""
    copy = "create table plain as select state_name, address, attributes from kl.resources"
    objects = server.superuser.execute(copy).rowcount
    server.superuser.execute("grant select on plain to kl_analyst")
    with server.database.connect("kl_query") as analyst:
        on_view = partial(analyst.execute, query.format("resources"), prepare=False)
        on_table = partial(analyst.execute, query.format("plain"), prepare=False)
        compare("filter on resources / on a plain table", objects, on_view, on_table, rounds=31)


def test_time_of_a_scoped_plan(server, compare, tmp_path):
    terraform = Folders(tmp_path, programs()["terraform"])()
    big_state.create(terraform, server.backend(), files=10, resources_per_file=50)
    kl(terraform)("plan", "-changed")
    big_state.edit(terraform, *big_state.ONE_BLOCK)
    scoped = partial(kl(terraform), "plan", "-changed")
    full = partial(terraform, "plan", "-refresh=false")
    compare("kl plan -changed / terraform plan", 500, scoped, full, rounds=3)


def test_time_of_a_refresh(server, compare, tmp_path):
    terraform = Folders(tmp_path, programs()["terraform"])(server.backend())
    with running_rest_cloud() as cloud:
        rest_root.create(terraform, cloud, keys=100)
        refresh = partial(kl(terraform), "refresh")
        apply = partial(terraform, "apply", "-refresh-only", "-auto-approve")
        compare("kl refresh / terraform apply -refresh-only", 100, refresh, apply, rounds=3)
