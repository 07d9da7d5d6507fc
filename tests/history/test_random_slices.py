"""Random applies and repairs on three slices: no object changes its slice without a message.

The oracle is the document that each team's Terraform downloads.
"""

import os
import re
from collections import Counter
from random import Random

import pytest

from tests.support.states.sliced_state import SLICES, SlicedState, new_resource, places

FIRST_SEED = int(os.environ.get("KL_TEST_SEED", "1000"))
MODULES = ("", "", "", "module.net", "module.app", "module.rest", "module.free")
REPAIRS = ("mv", "mv module", "rm", "undo", "undo address", "rollback", "rollback address")
HANDOVER = re.compile(r"these pass from the slice (\w+) to the slice (\w+), .*: (.*)")


class Simulation:
    def __init__(self, backend, seed):
        self.teams, self.random = SlicedState(backend), Random(seed)
        for team, name in zip(SLICES, "pqr", strict=True):
            self.teams.apply(team, new_resource(name))
        self.documents = self.teams.read_all()
        self.present = places(self.documents)
        # The last place of every object, including the removed ones.
        self.known = dict(self.present)
        self.done = Counter()

    def step(self):
        kind = self.random.choice((*REPAIRS, "mv", "create", "create", "create", "destroy"))
        if kind in REPAIRS:
            announced = self._repair(kind)
        else:
            announced = set()
            self._apply(kind)

        before, self.documents = self.documents, self.teams.read_all()
        self.present = places(self.documents)
        handovers = {
            (address, self.known[identifier][1], owner)
            for identifier, (address, owner) in self.present.items()
            if identifier in self.known and self.known[identifier][1] != owner
        }
        assert handovers == announced, kind
        self.known |= self.present
        self.done["handover"] += len(handovers)

        for name, old in before.items():
            new = self.documents[name]
            if new["resources"] != old["resources"]:
                assert new["serial"] > old["serial"], f"{kind} leaves a plan of {name} valid"

    def _apply(self, kind):
        team, name = self.random.choice(SLICES), self.random.choice("pqrstu")
        if kind == "destroy":
            assert self.teams.apply(team, destroyed=name) == 200
        elif not any(f"data.{name}" in address for address, _ in self.present.values()):
            assert self.teams.apply(team, new_resource(name)) == 200

    def _repair(self, kind):
        """Preview a repair, and make it. Return the changes of a slice that it has named."""
        function, arguments = self._choose(kind)
        server = self.teams.backend.server
        slices = server.call("list_slices", state=self.teams.name)
        preview = server.client.post(f"/v1/call/{function}", json=arguments)
        assert preview.status_code < 500, preview.text
        assert server.call("list_slices", state=self.teams.name) == slices
        if not preview.is_success:
            return set()
        announced = _handovers(server.call(function, apply=True, **arguments))
        assert announced == _handovers(preview.json())
        self.done[kind] += 1
        return announced

    def _choose(self, kind):
        choice = self.random.choice
        address, owner = choice(sorted((self.present or self.known).values()))
        arguments = {"state": self.teams.name, "slice": choice((owner, owner, "", choice(SLICES)))}
        if kind == "mv":
            target = (
                f"{choice(MODULES)}.terraform_data.{choice('pqrstu')}{choice(('', '[0]', '[1]'))}"
            )
            move = {"address": address, "to": target.lstrip(".")}
            return "move_resources", arguments | {"moves": [move]}
        if kind == "mv module":
            source = address.partition(".terraform_data")[0]
            move = {"address": source, "to": choice((*MODULES[3:], "module.x", "module.y"))}
            return "move_resources", arguments | {"moves": [move]}
        if kind == "rm":
            return "remove_resources", arguments | {"addresses": [address]}

        version = f"v{max(1, self.teams.backend.versions() - self.random.randrange(5))}"
        if kind.endswith("address"):
            arguments["addresses"] = [address]
        if kind.startswith("undo"):
            return "undo_change", arguments | {"change": version}
        return "rollback_state", arguments | {"to": version}


def _handovers(result):
    matches = filter(None, map(HANDOVER.fullmatch, result["preview"]["warnings"]))
    return {(address, each[1], each[2]) for each in matches for address in each[3].split(", ")}


@pytest.mark.costly
@pytest.mark.parametrize("seed", range(FIRST_SEED, FIRST_SEED + 2))
def test_no_object_changes_its_slice_silently(backend, seed):
    simulation = Simulation(backend, seed)
    for _ in range(2000):
        simulation.step()
        if all(simulation.done[kind] >= 2 for kind in (*REPAIRS, "handover")):
            return
    pytest.fail(f"some repairs were hardly tried: {simulation.done}")
