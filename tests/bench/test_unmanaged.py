"""The counts of listing a cloud account, and of `kl unmanaged`."""

import pytest

from tests.bench.results import CLOUD_REQUESTS, CONSTANT
from tests.support.clouds.cloud import PROVIDER, find_mirror, running_cloud
from tests.support.clouds.hand_made import REGION, Hands
from tests.support.clouds.listing import LOGS, Listing, found, log_group, remove_everything
from tests.support.clouds.live_cloud import LiveCloud
from tests.support.estates.measuring import settle
from tests.support.modules.company import cloud_variables
from tests.support.modules.terraform import Terraform
from tests.support.processes.forking import KL
from tests.support.states.findings import Team

pytestmark = pytest.mark.bench


@pytest.fixture
def database(quiet_cluster):
    """A database without other states, since a listing is about all of them."""
    with quiet_cluster.clone() as empty:
        yield empty


def test_requests_of_a_listing(server, results, tmp_path):
    """Two states share one pass over the lists. Each further one would start the AWS provider."""
    mirror = find_mirror() or pytest.skip("KL_TEST_PROVIDER_MIRROR lacks hashicorp/aws")
    variables = {"KL_STATE_URL": server.url, "KL_PROVIDER_PATH": str(mirror)}
    with running_cloud() as url:
        cloud, hands = LiveCloud(url), Hands(url)
        hands.create_everything()
        kl = Terraform(tmp_path, (KL,), variables | cloud_variables(url))

        def requests(*flags):
            before = cloud.requests()
            kl("refresh", "-all", *flags)
            return cloud.requests() - before

        states = 2
        for number in range(states):
            add_state(server, hands, f"managed{number}")
        without = requests()
        added = requests("-unmanaged") - without
    assert len(server.call("list_unmanaged")) == 29
    results.add("kl refresh -all", CLOUD_REQUESTS, states, without)
    results.add("added by -unmanaged", CLOUD_REQUESTS, states, added)


def add_state(server, hands, name):
    hands.client("logs").create_log_group(logGroupName=name)
    team = Team(server.backend(name))
    team.apply(log_group(name, account="123456789012"))
    config = {"region": REGION, "s3_use_path_style": True}
    team.call("configure_provider", provider=PROVIDER, config=config)


def test_kl_unmanaged(meter, tmp_path):
    """The size is the number of managed objects. A hundred others are unmanaged."""
    server = meter.server
    kl = Terraform(tmp_path, (KL,), {"KL_STATE_URL": server.url})
    for size in (200, 2000):
        remove_everything(server)
        names = [f"group{number}" for number in range(size)]
        team = Team(server.backend())
        team.apply(*map(log_group, names))
        settle(server.superuser)
        with meter.counting("storing a listing", size):
            listing = Listing(team.backend).begin()
            listing.record(found(LOGS, *names, *(f"hand{number}" for number in range(100))))

        Team(server.backend()).apply(log_group("hand0"))
        settle(server.superuser)
        with meter.counting("kl unmanaged", size, growth=CONSTANT):
            kl("unmanaged")
        assert len(server.call("list_unmanaged")) == 99
