"""Several people change objects with Terraform, and a model says who has set each value."""

import json
import random
from dataclasses import dataclass

import pytest

from tests.support.modules.scoped_plans import kl

pytestmark = pytest.mark.costly

PEOPLE = ("ann", "bob", "carol", "dave")


@dataclass
class Value:
    content: int
    author: str


class Model:
    """Firewalls by name. Each has a size, and a set of rules with a port and a limit each."""

    def __init__(self, seed):
        self.random = random.Random(seed)
        self.numbers = iter(self.random.sample(range(1, 9999), 500))  # no value repeats
        self.firewalls = {}
        self.moved = ""

    def value(self, who):
        return Value(next(self.numbers), who)

    def rule(self, who):
        return {"port": self.value(who), "limit": self.value(who), "zone": self.value(who)}

    def create(self, name, who):
        self.firewalls[name] = {"size": self.value(who), "rules": [self.rule(who), self.rule(who)]}

    def values(self, name):
        """Return the values of a firewall. Each is known by its content."""
        firewall = self.firewalls[name]
        return [firewall["size"], *(value for rule in firewall["rules"] for value in rule.values())]

    def take_over(self, name, who):
        for value in self.values(name):
            value.author = who

    def rename(self, name):
        new_name = f"wall_{next(self.numbers)}"
        self.firewalls[new_name] = self.firewalls.pop(name)
        return new_name

    def configuration(self):
        blocks = []
        for name, firewall in self.firewalls.items():
            rules = [
                {key: each.content for key, each in rule.items()} for rule in firewall["rules"]
            ]
            given = f"{{ size = {firewall['size'].content}, rules = toset({json.dumps(rules)}) }}"
            blocks.append(f'resource "terraform_data" "{name}" {{\n  input = {given}\n}}\n')
        return "".join(blocks) + self.moved


def address(name):
    return f"terraform_data.{name}"


def perform(step, model, terraform, who):
    """Make one change in the model, and with Terraform."""

    def run(*words, actor=who):
        terraform.variables["KL_ACTOR"] = actor
        terraform.write(model.configuration())
        kl(terraform)(*words)

    name = model.random.choice(sorted(model.firewalls))
    rules, flags, model.moved = model.firewalls[name]["rules"], [], ""
    if step == "edit":
        model.firewalls[name]["size"] = model.value(who)
        model.random.choice(rules)["limit"] = model.value(who)  # the set gets another order
    elif step == "insert":
        rules.append(model.rule(who))
    elif step == "exchange":
        rules[0]["zone"] = model.value(who)
        rules.extend([model.rule(who), model.rule(who)])
        del rules[1]
    elif step == "moved block":
        model.moved = f"moved {{\nfrom = {address(name)}\nto = {address(model.rename(name))}\n}}\n"
        rules.append(model.rule(who))
    elif step == "state mv":
        run("state", "mv", address(name), address(model.rename(name)))
        return
    elif step == "replace":
        flags = [f"-replace={address(name)}"]
        model.take_over(name, who)
    elif step == "destroy":
        target = f"-target={address(name)}"
        run("apply", "-destroy", "-auto-approve", target, actor="destroyer")
        model.take_over(name, who)
    run("apply", "-auto-approve", *flags)


@pytest.mark.parametrize("seed", [0, 1])
def test_each_value_has_the_author_of_the_model(terraform, backend, seed):
    model = Model(seed)
    model.create("one", "founder")
    model.create("two", "founder")
    perform("create", model, terraform, "founder")
    steps = ["edit", "insert", "exchange", "moved block", "state mv", "replace", "destroy"]
    steps += ["edit", "insert"]
    model.random.shuffle(steps)
    for number, step in enumerate(steps):
        perform(step, model, terraform, PEOPLE[number % len(PEOPLE)])
        for name in model.firewalls:
            rows = backend.server.call("value_authors", state=backend.name, address=address(name))
            found = {
                row["value"]: row["author"]
                for row in rows
                if row["attribute"].startswith("input.value.")
            }
            expected = {value.content: value.author for value in model.values(name)}
            assert found == expected, steps[: number + 1]
