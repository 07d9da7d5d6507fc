"""A client that works until SIGTERM, and notes what it did. Run it with python -m.

Each object of a state has a list. A client reads it, adds a number that nobody else uses, and
writes it back. So a lost update, a stale writer or a second write is seen in the lists. The last
numbers tell a reader which version it sees. tests/chaos/test_chaos.py reads the notes.

| kind | does |
|---|---|
| `terraform` | applies a resource with the real program, under a lock of the slice `rest` |
| `backend`, `slice` | the requests of Terraform, under a lock of the whole state or of a slice |
| `key` | the same under a lock of one key of a block, as in `kl apply -changed` |
| `protocol`, `sleeper` | changes an object over the state engine protocol; a sleeper may be late |
| `refresh` | the requests of `kl refresh`; its provider has changed an object |
| `reader` | reads the document, a view as analysts do, or a page |
"""

import itertools
import json
import os
import pwd
import random
import re
import signal
import socket
import sys
import time
from collections.abc import Callable
from dataclasses import dataclass, field
from functools import cached_property
from pathlib import Path
from typing import IO, Any

import httpx

from tests.support.modules.terraform import Terraform, programs
from tests.support.states.documents import LINEAGE, Json, instance, lock_info, resource, state

ALL = [f"x{number}" for number in range(6)]  # the objects of each state
SLICE = ALL[:2]  # those of its slice
KEYS = ["k0", "k1"]  # the instances of one more block
OWN = "own"  # another one, which only the real terraform changes
# How it signs its locks.
_TERRAFORM = f"{pwd.getpwuid(os.getuid()).pw_name}@{socket.gethostname()}"
IN_SLICE = ("slice", "key")
_LOCKS_ALL = ("terraform", "backend")
_LEASE_SECONDS = {"protocol": 6, "sleeper": 1}
_LATER = (502, 503, 507)
_HELD = """
    select h.lock_id from holders as h
    where h.state_name = '{state}' and h.who = '{who}' and not h.waits
"""
_LAST_NUMBERS = """
    select coalesce(substring(r.address from '"(.*)"'), r.name),
        r.attributes #> '{{input,value,-1}}'
    from resources as r
    where r.state_name = '{state}'
"""


@dataclass
class Client:
    """One client of one state. A new process with the same name goes on where the last one died."""

    url: str
    state: str
    kind: str
    name: str
    notes: IO[str]
    stopped: bool = False
    _http: httpx.Client = field(default_factory=lambda: httpx.Client(timeout=60))
    _numbers: Any = field(default_factory=lambda: itertools.count(time.time_ns() % 10**15))

    def run(self) -> None:
        """Work until somebody says stop."""
        kinds: dict[str, Callable[[], None]] = {
            "terraform": self._with_terraform,
            "backend": self._with_a_lock,
            "slice": self._with_a_lock,
            "key": self._with_a_lock,
            "refresh": self._with_a_refresh,
            "reader": self._read,
        }
        work = kinds.get(self.kind, self._with_a_lease)
        while not self.stopped:
            began = time.monotonic()
            work()
            if self.kind in _LOCKS_ALL:  # let others work, for twice the time
                took = time.monotonic() - began
                while not self.stopped and time.monotonic() < began + 3 * took:
                    time.sleep(0.05)

    def note(self, event: str, **members: Any) -> None:  # noqa: ANN401
        """Write down what happens, before or after it does."""
        now = time.monotonic()
        line = {"event": event, "at": now, "who": self.name, "state": self.state, **members}
        self.notes.write(json.dumps(line) + "\n")
        self.notes.flush()

    def send(self, method: str, path: str, body: Json | None = None, **parameters: str) -> Any:  # noqa: ANN401
        """Send a request until there is an answer that is not "later"."""
        content = None if body is None else json.dumps(body)
        began = time.monotonic()
        for attempt in itertools.count():
            try:
                answer = self._http.request(
                    method, f"{self.url}{path}", params=parameters, content=content
                )
            except httpx.TransportError:
                answer = None
            if answer is not None and answer.status_code not in _LATER:
                self.note("answer", method=method, status=answer.status_code, attempts=attempt + 1,
                          seconds=time.monotonic() - began)  # fmt: skip
                assert answer.status_code < 500, answer.text
                return answer
            time.sleep(0.05)
        raise AssertionError

    def _with_a_lock(self) -> None:
        """Send what Terraform sends."""
        path, number = f"/v1/states/{self.state}", next(self._numbers)
        part = {"slice": self.name} if self.kind in IN_SLICE else {}
        # The whole of a sliced state takes repairs, but no apply.
        operation = "OperationTypeApply" if self.kind in IN_SLICE else "state-mv"
        info = lock_info(f"{self.name}-{number}", operation, Who=self.name)
        self.note("hold", scope=scope_of(self.kind, self.name), lock=info["ID"])
        while (answer := self.send("LOCK", path, info, **part)).status_code != 200:
            self.note("refused", holder=answer.json()["Who"])
            time.sleep(0.05)
        document = self.send("GET", path, **part).json()
        lists = lists_of(document["resources"])
        name = random.choice(scope_of(self.kind, self.name))
        lists[name].append(number)
        document["serial"] += 1
        since = time.monotonic()
        answer = self.send("POST", path, document, ID=info["ID"], **part)
        assert answer.status_code == 200, answer.text
        self.note("written", since=since, seen={name: number})
        assert self.send("UNLOCK", path, info, **part).status_code == 200
        self.note("free")

    def _with_a_lease(self) -> None:
        """Change one object over the protocol. A sleeper sleeps until its lease may have ended."""
        path, number = "/v1/state-engine", next(self._numbers)
        of = {"state": self.state, "actor": self.name}
        name = random.choice(ALL)
        address = f"terraform_data.{name}"
        run = of | {"apply_id": self.send("POST", f"{path}/apply-runs/begin", of).json()["id"]}
        self.note("hold", scope=[name])
        lease = _LEASE_SECONDS[self.kind]
        want = {
            "want": [{"address_glob": address, "mode": "write"}],
            "lease_seconds": lease,
            "wait_seconds": 5,
        }
        lease_ends = time.monotonic() + lease
        answer = self.send("POST", f"{path}/reservations/acquire", run | want)
        if answer.status_code != 200:
            problem = answer.json()
            if problem["error"] == "run_not_running":  # the first answer was lost for too long
                assert time.monotonic() > lease_ends, answer.text
            else:
                self.note("refused", holder=problem["conflicts"][0]["holder"])
            self._finish(run, "failed")
            return
        seen = self.send("POST", f"{path}/state/slice", of | {"addresses": [address]}).json()
        (old,) = seen["slice"]["resources"]
        if self.kind == "sleeper":
            time.sleep(random.random() * 2 * lease)
        block = new_object(name, [*old["attributes_json"]["input"]["value"], number])
        delta = {"lineage": LINEAGE, "write_set": [address], "resources": [block]}
        since = time.monotonic()
        answer = self.send(
            "POST", f"{path}/state/commit", run | {"base_serial": seen["serial"], "delta": delta}
        )
        if answer.status_code == 200:
            self.note("written", since=since, seen={name: number})
        else:
            assert time.monotonic() > lease_ends, answer.text
            lost = ("reservation_lost", "reservation_conflict")  # nobody has it, or another one
            assert answer.json()["error"] in lost, answer.text
            self.note("lost", number=number)
        self._finish(run, "committed")

    def _finish(self, run: Json, status: str) -> None:
        path = f"/v1/state-engine/apply-runs/{run['apply_id']}/finish"
        self.send("POST", path, run | {"status": status})
        self.note("free")

    def _with_terraform(self) -> None:
        """Apply a resource with a longer list."""
        number = next(self._numbers)
        document = self.send("GET", f"/v1/states/{self.state}").json()
        numbers = lists_of(document["resources"])[OWN]
        text = f'resource "terraform_data" "{OWN}" {{\n  input = {[*numbers, number]}\n}}\n'
        since = time.monotonic()
        self.note("hold", scope=sorted({*ALL, *KEYS, OWN} - {*SLICE}), who=_TERRAFORM)
        self.terraform.apply(text, f"-target=terraform_data.{OWN}", "-lock-timeout=10m")
        self.note("written", since=since, seen={OWN: number})
        self.note("free")

    @cached_property
    def terraform(self) -> Terraform:
        """Terraform in a folder of its own. It waits for a server that is down."""
        made = Terraform(Path(self.notes.name).with_suffix(""), next(iter(programs().values())))
        made.point_at(f"{self.url}/v1/states/{self.state}?slice=rest")
        made.variables.update(TF_HTTP_RETRY_MAX="1000", TF_HTTP_RETRY_WAIT_MIN="1")
        made.variables.update(TF_HTTP_RETRY_WAIT_MAX="1")
        made("init")
        return made

    def _with_a_refresh(self) -> None:
        """Send what `kl refresh` sends when a provider returns an object with a longer list."""
        number = next(self._numbers)
        run = self._call("begin_refresh", folder="/").json()
        [provider] = self._call("required_providers", version=f"v{run['version_no']}").json()
        page = self._call("refresh_page", objects=provider["objects"]).json()
        changed = random.choice([row["resource"] for row in page if row["resource"]["name"] in ALL])
        name = changed["name"]
        lists_of([changed])[name].append(number)
        found = {"resources": [changed], "gone": [], "upgraded": [], "checked": len(page)}
        since = time.monotonic()
        self.note("hold", scope=[name])
        while True:
            answer = self._call("commit_refresh", run_id=run["run_id"], **found)
            if answer.status_code == 200:
                [written] = answer.json()
                if written["superseded"]:  # somebody else has changed it since
                    self.note("lost", number=number)
                else:
                    self.note("written", since=since, seen={name: number})
                break
            problem = answer.json()
            if problem["error"] == "run_not_running":  # the answer to the first request was lost
                break
            self.note("refused", holder=problem["conflicts"][0]["holder"])
            time.sleep(0.05)
        self.note("free")

    def _call(self, function: str, **arguments: Any) -> Any:  # noqa: ANN401
        return self.send("POST", f"/v1/call/{function}", {"state": self.state} | arguments)

    def query(self, sql: str) -> list[Any]:
        """Return the rows of a query that an analyst may ask."""
        sql = sql.format(state=self.state, who=_TERRAFORM)
        rows: list[Any] = self.send("POST", "/v1/query", {"sql": sql}).json()["rows"]
        return rows

    def _read(self) -> None:
        """Read the last numbers of the state in one of three ways."""
        since = time.monotonic()
        match random.randrange(3):
            case 0:
                document = self.send("GET", f"/v1/states/{self.state}").json()
                seen = {name: each[-1] for name, each in lists_of(document["resources"]).items()}
            case 1:
                seen = dict(self.query(_LAST_NUMBERS))
            case _:
                name = random.choice(ALL)
                place = {"state": self.state, "address": f"terraform_data.{name}"}
                page = self.send("GET", "/ui/resource", **place).text
                text = re.sub(r"<[^>]+>", "", page)  # each element of the list has a row
                rows = re.findall(r"(?m)^input\.value\[(\d+)\]\n(\d+)$", text)
                _, last = max((int(index), int(number)) for index, number in rows)
                seen = {name: last}
        self.note("read", since=since, seen=seen)


def scope_of(kind: str, name: str) -> list[str]:
    """Return the objects that a client with Terraform's requests locks."""
    if kind == "key":
        return [KEYS[int(name.rpartition("-")[2]) % len(KEYS)]]
    return SLICE if kind == "slice" else [*ALL, *KEYS]


def address_of(name: str) -> str:
    return f'terraform_data.keyed["{name}"]' if name in KEYS else f"terraform_data.{name}"


def _new_instance(name: str, numbers: list[int]) -> Json:
    return instance({"id": name, "input": {"value": numbers, "type": ["list", "number"]}})


def new_object(name: str, numbers: list[int]) -> Json:
    """Return a resource with a list."""
    return resource(name, _new_instance(name, numbers))


def lists_of(blocks: list[Json]) -> dict[str, list[int]]:
    """Return the list in each object of some resources, by its key or its resource's name."""
    return {
        each.get("index_key", block["name"]): each["attributes"]["input"]["value"]
        for block in blocks
        for each in block["instances"]
    }


def new_state() -> Json:
    """Return the state that clients begin with."""
    keyed = resource("keyed", *({"index_key": key} | _new_instance(key, [0]) for key in KEYS))
    return state(1, keyed, *(new_object(name, [0]) for name in (*ALL, OWN)))


def main() -> None:
    """Run a client. What the last process of this name has locked is freed first."""
    url, name_of_state, kind, name, file, seed = sys.argv[1:]
    random.seed(seed)
    path = Path(file)
    earlier = [json.loads(line) for line in path.read_text("utf-8").splitlines(keepends=True)
               if line.startswith("{") and line.endswith("\n")]  # fmt: skip
    with path.open("a", encoding="utf-8") as notes:
        client = Client(url, name_of_state, kind, name, notes)

        def stop(*_: object) -> None:
            client.stopped = True

        signal.signal(signal.SIGTERM, stop)
        if earlier:
            notes.write("\n")  # the last line may be a half one
        client.note("started", pid=os.getpid())
        locks = [line["lock"] for line in earlier if "lock" in line]
        if kind == "terraform":
            locks = [lock_id for (lock_id,) in client.query(_HELD)]
        if locks:
            part = {"slice": name} if kind in IN_SLICE else {}
            client.send("UNLOCK", f"/v1/states/{name_of_state}", {"ID": locks[-1]}, **part)
            client.note("free")
        client.run()


if __name__ == "__main__":
    main()
