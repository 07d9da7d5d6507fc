"""The counts of a refresh, by the number of objects."""

import pytest

from tests.bench.results import CONSTANT
from tests.support.estates import large
from tests.support.estates.measuring import settle
from tests.support.modules import rest_root
from tests.support.modules.scoped_plans import kl
from tests.support.states.findings import ANYWHERE, Team, aws, port

pytestmark = pytest.mark.bench


def test_kl_refresh(meter):
    for size in (10, 100):
        terraform = meter.folder(meter.server.backend())
        rest_root.create(terraform, meter.cloud, size)
        kl(terraform)("refresh")  # it stores the provider's schema
        settle(meter.server.superuser)
        with meter.counting("no change", size):
            kl(terraform)("refresh")


def test_commit_of_a_refresh(meter):
    """A fifth of the objects are queues, which could have a policy."""
    for size in (300, 3000):
        team, document = Team(meter.server.backend()), large.document(size)
        team.backend.post(document).raise_for_status()
        settle(meter.server.superuser)
        team.refresh(in_root=False)  # the first one indexes the owners in all states
        with meter.counting("no change", size):
            assert team.refresh(in_root=False) == {}

        changed = document["resources"][large.FIRST_BLOCK :][:10]
        for block in changed:
            for instance in block["instances"]:
                instance["attributes"]["size"] += 1
        with meter.counting("100 changed objects", size):
            assert len(team.refresh(*changed, in_root=False)) == 100


def test_owners_of_rules(meter):
    """Ten security groups are refreshed. The size is the number of rules in another state."""
    team, others = Team(meter.server.backend()), Team(meter.server.backend())
    groups = [aws(f"aws_security_group.g{no}", ingress=[port(443)]) for no in range(10)]
    team.apply(*groups, *(rule_of(f"g{no}") for no in range(10)))
    team.refresh()
    for size in (200, 2000):
        others.apply(*(rule_of(f"other{no}") for no in range(size)))
        settle(meter.server.superuser)
        with meter.counting("the first refresh after new rules", size):
            team.refresh()
        with meter.counting("a later refresh", size, sql_growth=CONSTANT):
            team.refresh()
        assert team.findings() == []


def rule_of(group):
    fields = {"ip_protocol": "tcp", "from_port": 443, "to_port": 443, "cidr_ipv4": ANYWHERE}
    address = f"aws_vpc_security_group_ingress_rule.of_{group}"
    return aws(address, security_group_id=group, **fields)
