"""An undo in a random history with concurrent runs agrees with a model of the state."""

import random
from dataclasses import dataclass, field
from itertools import count

import pytest

from tests.support.states.documents import instance, lock_info, resource, state

pytestmark = pytest.mark.slow

# Each slice has these resources, so its runs interleave with those of the other.
SLICES = {side: [f"{side}{number}" for number in range(7)] for side in ("left", "right")}


@dataclass
class Change:
    before: dict
    after: dict = field(default_factory=dict)
    versions: list = field(default_factory=list)
    written: set = field(default_factory=set)


class Model:
    """The attributes of each resource by its name, and the changes that led to them."""

    def __init__(self, backend, seed):
        self.backend, self.random, self.numbers = backend, random.Random(seed), count(1)
        self.changes = []
        self.objects = {name: self.create() for names in SLICES.values() for name in names[:4]}
        backend.post(state(1, *self.resources(self.objects))).raise_for_status()
        self.slices = {
            side: backend.slice(side, *(f"terraform_data.{name}" for name in names))
            for side, names in SLICES.items()
        }

    def create(self):
        return {"id": f"id-{next(self.numbers)}", "size": 0}

    def resources(self, names):
        return [
            resource(name, instance(self.objects[name])) for name in names if name in self.objects
        ]

    def part(self, side):
        return {name: self.objects.get(name) for name in SLICES[side]}

    def mutate(self, side):
        """Change one object, and return the names that this writes."""
        name = self.random.choice(SLICES[side])
        vacant = [each for each in SLICES[side] if each not in self.objects]
        action = self.random.choice(["create", "edit", "remove", "move", "move"])
        if name in vacant or action == "create":
            self.objects[name] = self.create()
        elif action == "edit":
            self.objects[name] = self.objects[name] | {"size": next(self.numbers)}
        elif action == "move" and vacant:
            target = self.random.choice(vacant)
            self.objects[target] = self.objects.pop(name)
            return {name, target}
        else:
            del self.objects[name]
        return {name}

    def run_concurrently(self):
        locks = {side: lock_info(f"lock-{next(self.numbers)}") for side in SLICES}
        changes = {side: Change(self.part(side)) for side in SLICES}
        for side, lock in locks.items():
            self.slices[side].lock(lock).raise_for_status()
        for side in self.random.sample([*SLICES] * 3, 4):
            changes[side].written |= self.mutate(side)
            document = self.slices[side].get().json()
            document |= {
                "serial": document["serial"] + 1,
                "resources": self.resources(SLICES[side]),
            }
            self.slices[side].post(document, locks[side]["ID"]).raise_for_status()
            changes[side].versions.append(self.backend.versions())
            changes[side].after = self.part(side)
        for side, lock in locks.items():
            self.slices[side].unlock(lock).raise_for_status()
        self.changes += changes.values()

    def refresh(self):
        self.objects = {name: each | {"size": -1} for name, each in self.objects.items()}
        document = state(1000, *self.resources(self.objects))
        self.backend.post(document, source="refresh").raise_for_status()

    def undo(self, change, names):
        current = {each["id"]: each for each in self.objects.values()}
        for name in names:
            old = change.before[name]
            if old is None:
                del self.objects[name]
            else:
                was_only_moved = old in change.after.values()
                self.objects[name] = current[old["id"]] if was_only_moved else old

    def stored(self):
        blocks = self.backend.get().json()["resources"]
        return {block["name"]: block["instances"][0]["attributes"] for block in blocks}


@pytest.mark.parametrize("seed", range(10))
def test_an_undo_agrees_with_the_model(backend, seed):
    model = Model(backend, seed)
    for _ in range(3):
        model.run_concurrently()
    if seed % 2:
        model.refresh()

    for position, change in enumerate(model.changes):
        names = {name for name in change.before if change.before[name] != change.after[name]}
        overlap = {
            name for later in model.changes[position + 1 :] for name in later.written & names
        }
        reference = f"v{model.random.choice(change.versions)}"
        arguments = {"state": backend.name, "change": reference, "apply": True}
        response = backend.request("POST", "/v1/call/undo_change", json=arguments)
        assert response.status_code == (409 if overlap else 200), response.text
        for name in overlap:
            assert name in response.text
        if not overlap:
            model.undo(change, names)
        assert model.stored() == model.objects
    assert backend.server.call("verify_state", state=backend.name) == []
