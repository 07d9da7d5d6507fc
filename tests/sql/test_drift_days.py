"""Ten days of a team: the list has exactly what was changed by hand, and the chat hears it once.

One state has a security group and a queue, and another one has the group's rules.
"""

import random
from uuid import uuid4

import pytest

from tests.support.states.findings import ANYWHERE, Team, aws, port


class Company:
    """The cloud, the configuration, and the two states."""

    def __init__(self, service):
        self.network, self.app = Team(service.backend()), Team(service.backend())
        self.network.blocks["aws_sqs_queue.jobs"] = ["delay", "note"]
        self.group_id, self.note = f"sg-{uuid4().hex[:8]}", 0
        self.managed_ports, self.manual_ports, self.delay = {443}, set(), 5
        self.apply_rules()
        self.apply_network()

    def live(self):
        rules = [port(number) for number in sorted(self.managed_ports | self.manual_ports)]
        return [
            aws("aws_security_group.web", id=self.group_id, ingress=rules),
            aws("aws_sqs_queue.jobs", delay=self.delay, note=str(self.note)),
        ]

    def apply_rules(self):
        fields = {"security_group_id": self.group_id, "ip_protocol": "tcp", "cidr_ipv4": ANYWHERE}
        rules = [
            aws(f"aws_vpc_security_group_ingress_rule.p{no}", from_port=no, to_port=no, **fields)
            for no in sorted(self.managed_ports)
        ]
        self.app.apply(*rules)

    def apply_network(self):
        """Edit one argument. The apply stores all that it has read, too."""
        self.note += 1
        self.network.apply(*self.live())

    def changes_by_hand(self):
        rules = {f"ingress + tcp {number} {ANYWHERE}" for number in self.manual_ports}
        return rules | ({f"delay 5 -> {self.delay}"} if self.delay != 5 else set())


@pytest.mark.slow
@pytest.mark.parametrize("seed", [1, 2])
def test_ten_days(service, seed):
    dice, company = random.Random(seed), Company(service)
    company.network.refresh()
    for _ in range(10):
        earlier = company.changes_by_hand()
        company.managed_ports ^= {dice.choice([80, 443, 8080])}
        company.apply_rules()
        company.manual_ports ^= {dice.choice([22, 3389, 5432])}
        if dice.random() < 0.5:
            company.apply_network()
        company.delay = dice.choice([5, company.delay, 60])

        company.network.refresh(*company.live())
        assert set(company.network.findings()) == company.changes_by_hand()
        news = {change.replace("→", "->") for change in company.network.news()}
        assert news == company.changes_by_hand() - earlier
