"""The requests that `kl refresh -unmanaged` adds, and the growth of `kl unmanaged`."""

import asyncio
import os
import statistics
import subprocess
import time
from unittest import mock

import pytest

from pyengine.codec import ProviderConfig
from pyengine.provider.client import Provider
from pyengine.provider.discovery import SearchPath
from pyengine.refresh._aws import GLOBAL, Aws, Claim
from tests.bench.table import Table
from tests.support.client import start
from tests.support.cloud import PROVIDER, find_mirror, running_cloud
from tests.support.company import cloud_variables
from tests.support.findings import Team, aws
from tests.support.hand_made import REGION, Hands
from tests.support.listing import LOGS, Listing, found, log_group, remove_everything
from tests.support.live_cloud import LiveCloud
from tests.support.measuring import settle
from tests.support.service import running_server

pytestmark = pytest.mark.bench

STATES = 5
ROUNDS = 11
ARGUMENTS = b'{"region": "eu-west-1", "s3_use_path_style": true}'
SIZES = (2000, 20_000, 200_000) if os.environ.get("KL_BENCH_LARGE") else (2000, 20_000)


@pytest.fixture
def server(newest_cluster):
    """A server without other states, since a listing is about all of them."""
    with newest_cluster.clone() as database, running_server(database) as running:
        yield running


def run_kl(server, *words, **variables):
    env = {"KL_STATE_URL": server.url} | variables
    process = start(*words, env=env, stdout=subprocess.PIPE, stderr=subprocess.PIPE)
    _, err = process.communicate()
    assert process.returncode == 0, err


def test_requests_of_a_listing(server):
    mirror = find_mirror() or pytest.skip("KL_TEST_PROVIDER_MIRROR lacks hashicorp/aws")
    with running_cloud() as url:
        cloud, hands = LiveCloud(url), Hands(url)
        hands.create_everything()
        for number in range(STATES):
            name = f"managed{number}"
            hands.client("logs").create_log_group(logGroupName=name)
            team = Team(server.backend(name))
            team.apply(log_group(name, account="123456789012"))
            config = {"region": REGION, "s3_use_path_style": True}
            team.call("configure_provider", provider=PROVIDER, config=config)

        def requests(*words):
            cloud.actions()
            variables = cloud_variables(url) | {"KL_PROVIDER_PATH": str(mirror)}
            run_kl(server, "refresh", "-all", *words, **variables)
            return cloud.actions()

        without, with_lists = requests(), requests("-unmanaged")
        assert len(server.call("list_unmanaged")) == 29
        with mock.patch.dict(os.environ, cloud_variables(url)):
            asyncio.run(_list_once(server, mirror))
        bare = cloud.actions()

    table = Table()
    table.note("requests of one bare pass over the lists", len(bare))
    added = len(with_lists) - len(without)
    table.ratio(f"requests that -unmanaged adds for {STATES} states", added / len(bare), 1.5)
    others = [
        action for action in without if not action.startswith(("logs:", "sts:", "iam:GetUser"))
    ]
    table.limit("requests of lists without the flag", len(others), 0)
    table.show()


async def _list_once(server, mirror):
    """Start a provider, and call each list once."""
    plugin = SearchPath.from_environment([mirror]).find("hashicorp/aws").executable
    async with await Provider.start(plugin) as provider:
        schema = ProviderConfig((await provider.get_schema()).provider)
        await provider.configure(schema.build(ARGUMENTS, {}), validate=False)
        cloud = await Aws.open(provider)
        query = "select is_global, type, field, arn_prefix, config from kl_internal.listed_types"
        for is_global, *columns in server.rows(query):
            await cloud.list_objects(Claim(GLOBAL if is_global else REGION, *columns))


def test_growth_of_kl_unmanaged(server):
    table, seconds = Table(), {}
    for size in SIZES:
        remove_everything(server)
        names = [f"group{number}" for number in range(size)]
        for first in range(0, size, 200):
            team = Team(server.backend())
            team.apply(*map(log_group, names[first : first + 200]), aws("aws_db_instance.main"))
        while server.call("fill_cache"):
            pass
        settle(server.superuser)
        listing = Listing(team.backend).begin()
        started = time.monotonic()
        listing.record(found(LOGS, *names, *(f"hand{number}" for number in range(100))))
        table.note(f"storing a listing beside {size:,} objects, s", time.monotonic() - started)
        team.apply(log_group("hand0"))

        times = []
        for _ in range(ROUNDS):
            started = time.monotonic()
            run_kl(server, "unmanaged")
            times.append(time.monotonic() - started)
        seconds[size] = statistics.median(times)
        table.note(f"kl unmanaged beside {size:,} objects, s", seconds[size])
        assert len(server.call("list_unmanaged")) == 99
    table.ratio("kl unmanaged, 20,000 / 2,000", seconds[20_000] / seconds[2000], 1.5)
    table.show()
