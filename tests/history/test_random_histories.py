"""inventory_at agrees with the documents that the backend served at each moment."""

import itertools
import json
import random
from contextlib import ExitStack

import pytest

from tests.support.servers.placing import move_environment, run_kld
from tests.support.servers.service import running_server
from tests.support.states.documents import ENCRYPTED
from tests.support.states.histories import History, queue

pytestmark = pytest.mark.costly

_OBJECTS = "select state_name, name, attributes, account, first_seen_at from {}"


class Estate:
    """Changes three states at random, and keeps what each had after every step."""

    def __init__(self, server, environment, seed):
        self.server = server
        self.random = random.Random(seed)
        self.numbers = itertools.count()
        self.states = {name: History(server.backend(f"{environment}/{name}")) for name in "xyz"}
        # Each moment with the objects of each state, or the reason why they cannot be read.
        self.moments = {}
        # For each ID, the first moment that had it.
        self.births = {}

    def step(self):
        name = self.random.choice("xyz")
        history, objects = self.states[name], self.read(name)
        roll = self.random.random()
        if not isinstance(objects, dict):
            if objects is None and history.serial and roll < 0.5:
                self.server.call("undelete_state", state=history.name)
            else:
                self.apply(history, {})
        elif roll < 0.12:
            history.delete()
        elif roll < 0.18:
            history.serial += 100
            document = json.loads(ENCRYPTED) | {
                "serial": history.serial,
                "lineage": history.lineage,
            }
            history.backend.post(document).raise_for_status()
        elif roll < 0.24:
            self.apply(history, objects)
            self.prune(name)
        elif roll < 0.45 and objects:
            self.move(history, self.random.choice(sorted(objects)))
        else:
            self.apply(history, objects)
        now = history.now()
        self.moments[now] = {name: self.read(name) for name in self.states}
        for _, _, attributes, _ in _expected(self.moments[now]):
            self.births.setdefault(attributes["id"], now)

    def read(self, name):
        response = self.states[name].backend.get()
        if response.status_code != 200:
            return None
        document = response.json()
        if "encrypted_data" in document:
            return "encrypted"
        return {each["name"]: each["instances"][0]["attributes"] for each in document["resources"]}

    def apply(self, history, objects):
        for name in list(objects):
            match self.random.choice(["keep", "keep", "edit", "rename", "replace", "destroy"]):
                case "edit":
                    objects[name]["size"] = next(self.numbers)
                case "rename":
                    objects[f"n{next(self.numbers)}"] = objects.pop(name)
                case "replace":
                    objects[name] = self.create()
                case "destroy":
                    del objects[name]
        objects[f"n{next(self.numbers)}"] = self.create()
        history.apply([queue(name, values["id"], **values) for name, values in objects.items()])

    def create(self):
        attributes = {"id": f"q{next(self.numbers)}"}
        if digit := self.random.choice(["", "", "1", "1", "2"]):
            attributes["arn"] = f"arn:aws:sqs:eu-west-1:{digit * 12}:{attributes['id']}"
        return attributes

    def move(self, history, name):
        targets = [each for key, each in self.states.items() if isinstance(self.read(key), dict)]
        move = {"address": f"aws_sqs_queue.{name}", "to": f"aws_sqs_queue.n{next(self.numbers)}"}
        target = self.random.choice(targets).name
        self.server.call(
            "move_resources", state=history.name, moves=[move], to_state=target, apply=True
        )

    def prune(self, name):
        self.server.call("prune_state", state=self.states[name].name, keep="0s", apply=True)
        for states in self.moments.values():
            if states[name] is not None:
                states[name] = "pruned"


def _expected(states):
    for state, objects in states.items():
        if not isinstance(objects, dict):
            continue
        named = {name: each["arn"].split(":")[4] for name, each in objects.items() if "arn" in each}
        accounts = set(named.values())
        agreed = accounts.pop() if len(accounts) == 1 else None
        for name in sorted(objects):
            yield state, name, objects[name], named.get(name, agreed)


def _compare(estate, analyst):
    warnings = []
    analyst.add_notice_handler(lambda notice: warnings.append(notice.message_primary))
    for moment, states in estate.moments.items():
        warnings.clear()
        found = sorted(analyst.execute(_OBJECTS.format("inventory_at(%s)"), [moment]))
        assert [row[:4] for row in found] == list(_expected(states))
        for _, _, attributes, _, first_seen_at in found:
            birth = min(each for each in estate.moments if each >= first_seen_at)
            assert birth == estate.births[attributes["id"]]
        for name, objects in states.items():
            if isinstance(objects, str):
                assert any(f"{name} ({objects})" in line for line in warnings)
            elif objects is not None:
                assert f"{name} (" not in "".join(warnings)
    whole = "select * from {} order by state_name, path"
    present = analyst.execute(whole.format("inventory")).fetchall()
    assert analyst.execute(whole.format("inventory_at(now())")).fetchall() == present


@pytest.mark.parametrize(("seed", "is_placed"), [(1, False), (2, True), (3, False)])
def test_every_moment_of_a_random_history(database, seed, is_placed):
    run_kld(database, "workspace", "create", "team")
    environment = run_kld(database, "environment", "create", "team", "prod").strip()
    with ExitStack() as stack:
        home = stack.enter_context(database.cluster.empty_database()) if is_placed else database
        estate = Estate(stack.enter_context(running_server(database)), environment, seed)
        for _ in range(20):
            estate.step()
        if is_placed:
            move_environment(database, "team/prod", home)
            assert estate.server.rows("select from kl_internal.objects") == []
        with home.connect("postgres") as root:
            while root.execute("select kl.fill_cache()").fetchone() != (0,):
                pass
        for _ in range(15):  # the index lacks most of these
            estate.step()
        _compare(estate, stack.enter_context(database.connect("kl_query")))
