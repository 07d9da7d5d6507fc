"""Plant secrets, run random sequences of every write, and search all that readers can see.

Each object has a password, which its provider calls sensitive, and a ticket, which is public until
a configuration marks it. From then on, no ticket that the object ever had may appear.

Objects also use the keys that a third state shares through its outputs. A key is public until the
state that has used it reads that state, and the output is sensitive.
"""

import itertools
import random
import re
from pathlib import Path

import pytest

from tests.support.servers.engine import begin, delta
from tests.support.servers.service import running_server
from tests.support.states.documents import (
    ENCRYPTED,
    instance,
    lock_info,
    output,
    remote_state,
    resource,
    state,
)
from tests.support.states.readers import marks, pages, query_results

pytestmark = pytest.mark.slow

_PLANTED = re.compile(r"planted-(pw|ticket)-(id-\d+)-")
_KEY = re.compile(r"shared-key-\w+-\d+-")
_WRITES = []


def write(method):
    _WRITES.append(method)
    return method


class Estate:
    """Two states. Each write acts on one resource of one of them, which `choose` picks."""

    def __init__(self, server, seed):
        self.server = server
        self.random = random.Random(seed)
        self.numbers = itertools.count(1)
        self.marked = set()  # the IDs of objects whose ticket is a secret
        self.responses = []
        self.vault = server.backend("vault")
        self.keys = {}  # the current value of each of its outputs
        self.hidden_keys = set()  # the outputs that are sensitive
        self.is_reading = False
        self.publish()
        self.backends = [server.backend("old"), server.backend("new")]
        for backend, release in zip(self.backends, ("1.5.7", "1.11.4"), strict=True):
            resources = [self.plant(release) for _ in range(3)]
            backend.post(state(1, *resources, terraform_version=release)).raise_for_status()

    def plant(self, release):
        planted = resource(self.new_name(), instance({"id": f"id-{next(self.numbers)}"}))
        self.rotate(planted, release)
        return planted

    def rotate(self, block, release="1.11.4"):
        [one] = block["instances"]
        suffix = f"{one['attributes']['id']}-{next(self.numbers)}"
        password, ticket = f"planted-pw-{suffix}", f"planted-ticket-{suffix}"
        one["attributes"] |= {"phrase": password, "url": f"pg://db/{password}"}
        one["attributes"] |= {"ticket": ticket, "copies": [{"header": f"Bearer {ticket}"}]}
        one["attributes"] |= {name: [f"-k {key}"] for name, key in self.keys.items()}
        one["sensitive_attributes"] = [] if release == "1.5.7" else marks("phrase")

    def publish(self):
        """Rotate the keys. One is a string, the other is in an object beside a public region."""
        serial = next(self.numbers)
        self.keys = {name: f"shared-key-{name}-{serial}-" for name in ("plain", "nested")}
        values = self.keys | {"nested": {"key": self.keys["nested"], "region": "planted-ticket-"}}
        outputs = {n: output(v, sensitive=n in self.hidden_keys) for n, v in values.items()}
        source = instance({"key": self.keys["nested"]}, sensitive_attributes=marks("key"))
        document = state(serial, resource("source", source), outputs=outputs)
        self.vault.post(document).raise_for_status()

    def new_name(self):
        return f"r{next(self.numbers)}"

    def load(self, backend):
        self.backend, self.document = backend, backend.get().json()
        blocks = self.document["resources"]
        blocks[:] = [block for block in blocks if block["mode"] == "managed"]  # after a rollback

    def choose(self):
        backend, self.other = self.random.sample(self.backends, 2)
        self.load(backend)
        if not self.document["resources"]:
            self.create()
        self.block = self.random.choice(self.document["resources"])
        self.address = f"terraform_data.{self.block['name']}"

    def save(self, release="1.11.4"):
        self.document |= {"serial": self.document["serial"] + 1, "terraform_version": release}
        lock = lock_info(self.new_name())
        self.backend.lock(lock).raise_for_status()
        self.backend.post(self.document, lock["ID"]).raise_for_status()
        self.backend.unlock(lock).raise_for_status()

    def call(self, function, **arguments):
        self.responses.append(self.server.call(function, state=self.backend.name, **arguments))
        return self.responses[-1]

    @write
    def create(self):
        release = self.random.choice(("1.5.7", "1.11.4"))
        self.document["resources"].append(self.plant(release))
        self.save(release)

    @write
    def apply(self):
        self.rotate(self.block)
        value = self.block["instances"][0]["attributes"]["url"]
        self.document["outputs"]["url"] = {"value": value, "type": "string", "sensitive": True}
        self.save()

    @write
    def mark(self):
        [one] = self.block["instances"]
        one["sensitive_attributes"] = marks("phrase", "ticket")
        self.marked.add(one["attributes"]["id"])
        self.save()

    @write
    def read_the_vault(self):
        """Terraform stores the data source, and a later save drops it, as a scoped apply does."""
        for backend in self.backends:
            self.load(backend)
            self.document["resources"].append(remote_state("vault"))
            self.save()
            self.document["resources"].pop()
            self.save()
        self.is_reading = True

    @write
    def rotate_keys(self):
        self.publish()
        self.apply()

    @write
    def hide_keys(self):
        self.hidden_keys.update(self.keys)
        self.publish()

    @write
    def rename_in_terraform(self):
        self.block["name"] = self.new_name()
        self.random.choice((self.save, self.apply, self.mark))()

    @write
    def taint(self):
        self.block["instances"][0]["status"] = "tainted"
        self.save()

    @write
    def save_slice(self):
        part = self.backend.slice(self.new_name(), self.address)
        document = part.get().json()
        self.rotate(document["resources"][0])
        document |= {"serial": document["serial"] + 1, "terraform_version": "1.11.4"}
        part.post(document).raise_for_status()
        self.call("delete_slice", slice=part.slice_name)

    @write
    def commit_delta(self):
        self.rotate(self.block)
        run = begin(self.backend, self.address)
        self.responses += [run.commit(delta(self.block), self.document["serial"]), run.end()]

    @write
    def commit_snapshot(self):
        self.rotate(self.block)
        run = begin(self.backend, self.address)
        serial = self.document["serial"]
        body = {"raw_state": self.document | {"serial": serial + 1}, "base_serial": serial}
        response = run.ask("state/commit", mode="snapshot", write_set=[self.address], **body)
        self.responses += [response, run.end()]

    @write
    def refresh(self):
        self.rotate(self.block)
        run = self.call("begin_refresh")["run_id"]
        self.call(
            "commit_refresh", run_id=run, gone=[], upgraded=[], checked=1, resources=[self.block]
        )
        if self.random.random() < 0.5:
            self.call("accept_drift", addresses=[self.address], reason="expected")

    @write
    def move(self, **target):
        moves = [
            {
                "address": f"terraform_data.{block['name']}",
                "to": f"terraform_data.{self.new_name()}",
            }
            for block in self.document["resources"]
            if block is self.block or self.random.random() < 0.7
        ]
        self.call("move_resources", moves=moves, apply=True, **target)

    @write
    def move_to_other_state(self):
        self.move(to_state=self.other.name)

    @write
    def remove(self):
        self.call("remove_resources", addresses=[self.address], apply=True)

    @write
    def roll_back(self):
        versions = self.backend.rows(
            "select 'v' || version_no from kl.state_versions"
            " where state_name = %(name)s and not pruned and not encrypted order by version_no"
        )
        intact = [no for (no,) in versions if "(scrubbed)" not in self.backend.get(no).text]
        self.call("rollback_state", to=self.random.choice(intact), apply=True)

    @write
    def scrub(self):
        password = self.block["instances"][0]["attributes"]["phrase"]
        for text in ("phrase", self.random.choice(("attributes", "sensitive", password))):
            self.call("scrub_state", text=text, apply=True)

    @write
    def prune(self):
        self.call("set_tag", tag=self.new_name())
        self.apply()
        self.call("prune_state", keep="0 seconds", apply=True)

    @write
    def delete_and_undelete(self):
        self.call("delete_state")
        self.call("undelete_state")

    @write
    def encrypt_and_import(self):
        serial = self.document["serial"]
        encrypted = ENCRYPTED.replace(b'"serial":3', b'"serial":%d' % (serial + 1))
        self.backend.post(encrypted).raise_for_status()
        self.backend.post(
            self.document | {"serial": serial + 2}, source="import"
        ).raise_for_status()

    @write
    def mark_while_the_cache_fills(self):
        self.move_to_other_state()
        self.choose()
        self.server.rows("select kl.reset_cache(state) from kl.states")
        with self.server.database.connect() as filler, filler.transaction():
            filler.execute("select kl.fill_cache()")
            self.mark()

    def check_cache(self):
        self.server.rows("select kl.fill_cache()")
        assert not self.server.rows("select v.* from kl.states, kl.verify_state(state) as v")

    def cache_schema(self):
        block = {"attributes": [{"name": "phrase", "sensitive": True}], "block_types": []}
        source = {"source": "terraform.io/builtin/terraform", "hash": "1", "provider": {}}
        self.server.call(
            "cache_provider_schema", **source, resources={"terraform_data": {"block": block}}
        )

    def search(self, places, after):
        """Fail if a place shows a secret. Return how many public tickets they show."""
        public = 0
        for place, text in places:
            plain = re.sub(r"</?(ins|del|span|wbr)[^>]*>", "", text)
            if self.is_reading and self.hidden_keys:
                assert not _KEY.search(plain), (place, after)
            for kind, owner in _PLANTED.findall(plain):
                assert kind == "ticket", (owner, place, after)
                assert owner not in self.marked, (place, after)
                public += 1
        return public


@pytest.mark.parametrize(
    ("seed", "rounds"),
    [(0, 1), *(pytest.param(seed, 2, marks=pytest.mark.costly) for seed in range(1, 4))],
)
def test_no_sequence_of_writes_shows_a_secret(newest_cluster, capfd, seed, rounds):
    with (
        newest_cluster.clone() as database,
        running_server(database) as server,
        database.connect("kl_query") as analyst,
    ):
        estate = Estate(server, seed)
        done = []
        assert estate.search(query_results(analyst), done), "the search finds what is public"
        assert estate.search(pages(server), done)
        assert server.rows("select from kl.resources where attributes -> 'plain' ->> 0 ~ 'shared'")
        for step in estate.random.sample(_WRITES * rounds, len(_WRITES) * rounds):
            if step is Estate.prune:
                estate.search(pages(server), done)
            estate.choose()
            done.append(f"{step.__name__} {estate.backend.name} {estate.address}")
            step(estate)
            estate.search([*query_results(analyst), ("response", str(estate.responses))], done)
            estate.responses.clear()
            estate.check_cache()
        estate.search(pages(server), done)
        estate.choose()
        estate.document["resources"].append(resource("z", instance({"id": "planted-ticket-id-0-"})))
        estate.save()
        public = "select from kl.resources where resource_id = 'planted-ticket-id-0-'"
        assert server.rows(public), "the leaf beside a key is no secret"
        estate.cache_schema()  # last, since it masks every password whatever the writes did
        estate.search(query_results(analyst), done)
        estate.check_cache()
        ((directory,),) = server.rows("show data_directory")
    log = "".join(capfd.readouterr())
    assert "POST /v1/call/scrub_state 200" in log
    log += (Path(directory).parent / "server.log").read_text(encoding="utf-8")
    assert not _PLANTED.search(log)
    assert not _KEY.search(log)
