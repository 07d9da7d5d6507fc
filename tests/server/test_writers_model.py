"""Plain and native writers share states. A small model says what each may do, and what stands then.

No update is lost. Nobody writes without a live reservation, or acts on what another changes.
"""

import json
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Final

import pytest
from hypothesis import HealthCheck, Phase, settings
from hypothesis import strategies as st
from hypothesis.stateful import (
    RuleBasedStateMachine,
    invariant,
    precondition,
    rule,
    run_state_machine_as_test,
)

from tests.support.servers.engine import PREFIX, Run, begin, delta
from tests.support.servers.service import Backend, Server
from tests.support.states.documents import Json, instance, lock_info, resource, state

pytestmark = pytest.mark.slow

A, B, X, Y = ADDRESSES = (
    "terraform_data.a",
    "terraform_data.b[0]",
    'module.m["x"].terraform_data.c',
    'module.m["x.y"].terraform_data.c',
)
C = "module.m.terraform_data.c"
SCOPES: Final[Mapping[str, frozenset[str]]] = {
    address: frozenset({address}) for address in ADDRESSES
} | {
    "terraform_data.b": frozenset({B}),
    C: frozenset({X, Y}),
    "module.m": frozenset({X, Y}),
    "*": frozenset(ADDRESSES),
}
# What a list of dependencies can name.
NODES: Final = ("terraform_data.a", "terraform_data.b", C)

Thing = tuple[int, tuple[str, ...]]  # a value that no other has, and what it depends on


@dataclass
class World:
    """A state as the model knows it."""

    backend: Backend
    things: list[dict[str, Thing]] = field(default_factory=lambda: [{}])
    # The run that wrote each version, or None if a plain client did.
    writers: list[str | None] = field(default_factory=lambda: [None])
    plain: Json | None = None

    def write(self, things: dict[str, Thing], writer: str | None = None) -> None:
        """Add a version."""
        self.things.append(things)
        self.writers.append(writer)

    def changed(self, number: int) -> set[str]:
        """Return the addresses that a version changed."""
        before, after = self.things[number - 1], self.things[number]
        return {address for address in ADDRESSES if before.get(address) != after.get(address)}


@dataclass
class Writer:
    """A run as the model knows it."""

    run: Run
    base: int
    writes: frozenset[str] = frozenset()
    reads: frozenset[str] = frozenset()
    answers: dict[str, Json] = field(default_factory=dict)  # by request

    @property
    def held(self) -> frozenset[str]:
        """All that it has reserved."""
        return self.writes | self.reads


class Clients(RuleBasedStateMachine):
    """What clients do, each step checked against the model."""

    server: Server

    def __init__(self) -> None:
        super().__init__()
        self.one, self.two = (World(self.server.backend()) for _ in range(2))
        self.next_value = 0
        for world in (self.one, self.two):
            world.things = [{}]
            if world is self.one:
                world.things = [{a: self._thing(NODES[:1] if a == B else ()) for a in ADDRESSES}]
            document = self._document(world.things[0], 1)
            assert world.backend.post(document).status_code == 200
        self.runs: list[Writer] = []

    def _thing(self, needs: tuple[str, ...]) -> Thing:
        self.next_value += 1
        return self.next_value, needs

    def _document(self, things: Mapping[str, Thing], serial: int) -> Json:
        return state(serial, *(self._block(a, things[a]) for a in sorted(things)))

    def _block(self, address: str, thing: Thing) -> Json:
        module, _, name = address.rpartition("terraform_data.")
        members: Json = {"module": module[:-1]} if module else {}
        key: Json = {"index_key": 0} if name == "b[0]" else {}
        value, needs = thing
        return resource(
            name[0], instance({"id": value}, dependencies=list(needs), **key), **members
        )

    def _others(self, writer: Writer | None, writes: frozenset[str], reads: frozenset[str]) -> bool:
        """Tell whether somebody else stands against reserving or writing."""
        return bool(self.one.plain and (writes | reads)) or any(
            other.writes & (writes | reads) or other.reads & writes
            for other in self.runs
            if other is not writer
        )

    @precondition(lambda self: len(self.runs) < 3)
    @rule(
        wanted=st.dictionaries(
            st.sampled_from([*ADDRESSES, *sorted(SCOPES)]), st.booleans(), min_size=1, max_size=2
        ),
        age=st.sampled_from([0, 0, 0, 1, 2]),
        needs=st.sampled_from([None, (), *((node,) for node in NODES)]),
    )
    def set_out(self, wanted: dict[str, bool], age: int, needs: tuple[str, ...] | None) -> None:
        """Begin a run that works on a recent version, and reserve the scopes in `wanted`.

        A scope that maps to True is reserved for writing, any other for reading. If `needs` is
        given, the run at once commits objects that depend on those addresses.
        """
        writer = Writer(begin(self.one.backend), max(len(self.one.things) - age, 1))
        writes, reads = (
            frozenset().union(*(SCOPES[scope] for scope, mode in wanted.items() if mode is wish))
            for wish in (True, False)
        )
        refused = self._others(writer, writes, reads)
        scopes = [scope if mode else f"read {scope}" for scope, mode in wanted.items()]
        writer.run.acquire(*scopes, expected=409 if refused else 200)
        if refused:
            writer.run.end("failed")
        else:
            writer.writes, writer.reads = writes, reads
            self.runs.append(writer)
            if needs is not None:
                self._commit(writer, {a: self._thing(needs) for a in sorted(writes)}, frozenset())

    @precondition(lambda self: self.runs)
    @rule(number=st.integers(0, 2), committed=st.booleans())
    def end(self, number: int, committed: bool) -> None:
        """Finish a run, or let its lease end: then it cannot write any more."""
        writer = self.runs.pop(number % len(self.runs))
        if committed:
            writer.run.end()
            return
        writer.run.expire()
        writer.writes = writer.reads = frozenset()
        self._commit(writer, {A: self._thing(())}, frozenset())

    @precondition(lambda self: self.runs)
    @rule(
        number=st.integers(0, 2),
        addresses=st.sets(st.sampled_from(ADDRESSES), max_size=2),
        gone=st.sampled_from([None, None, *ADDRESSES]),
        needs=st.sampled_from([(), *((node,) for node in NODES)]),
        orderly=st.sampled_from([True, True, True, False]),
    )
    def commit(
        self,
        number: int,
        addresses: set[str],
        gone: str | None,
        needs: tuple[str, ...],
        orderly: bool,
    ) -> None:
        """Commit a delta: what the run may write, if orderly."""
        writer = self.runs[number % len(self.runs)]
        chosen = frozenset(addresses | ({gone} if gone else set()))
        if orderly:
            chosen = chosen & writer.writes or writer.writes
        deleted = chosen & {gone}
        self._commit(writer, {a: self._thing(needs) for a in sorted(chosen - deleted)}, deleted)

    def _commit(self, writer: Writer, new: dict[str, Thing], gone: frozenset[str]) -> None:
        world = self.one
        change = delta(
            *(self._block(address, thing) for address, thing in new.items()),
            write=sorted(new),
            delete_set=sorted(gone),
        )
        request = json.dumps(change)
        if request in writer.answers:
            assert writer.run.commit(change, writer.base) == writer.answers[request], "a retry"
            return
        error = self._expected(writer, new, gone)
        answer = writer.run.commit(change, writer.base, 409 if error else 200)
        assert answer.get("error") == error
        if error is None:
            writer.answers[request] = answer
            kept = {a: t for a, t in world.things[-1].items() if a not in gone}
            world.write(kept | new, writer.run.id)

    def _expected(
        self, writer: Writer, new: Mapping[str, Thing], gone: frozenset[str]
    ) -> str | None:
        world = self.one
        missing = (frozenset(new) | gone) - writer.writes
        if missing or not writer.held:
            taken = self._others(writer, missing, frozenset())
            return "reservation_conflict" if taken else "reservation_lost"
        since = [
            n for n in range(writer.base, len(world.things)) if world.writers[n] != writer.run.id
        ]
        if not since:
            return None
        old = [world.things[-1][a] for a in frozenset(new) | gone if a in world.things[-1]]
        needed = {node for _, needs in (*new.values(), *old) for node in needs}
        # Everything that was there at some time since the base counts.
        there = set(new).union(*(things for things in world.things[writer.base - 1 :]))
        depends = set().union(*(SCOPES[node] for node in needed)) & there if needed else set()
        moved = set().union(*(world.changed(n) for n in since))
        return "state_serial_conflict" if moved & writer.held or depends - writer.held else None

    @rule(
        address=st.sampled_from(ADDRESSES),
        gone=st.sampled_from([None, None, *ADDRESSES]),
        locked=st.booleans(),
        keep=st.sampled_from([False, False, True]),
    )
    def plain_apply(self, address: str, gone: str | None, locked: bool, keep: bool) -> None:
        """Lock, write and unlock as Terraform does, or write without a lock.

        With `keep`, the lock is left for a later step to release.
        """
        world, info = self.one, lock_info(f"plain{self.next_value}")
        taken = any(writer.writes for writer in self.runs) or world.plain is not None
        if locked and world.plain is None:
            assert world.backend.lock(info).status_code == (423 if taken else 200)
            if taken:
                world.backend.unlock(info)  # it does not wait
                return
            world.plain = info
        things = world.things[-1] | {address: self._thing(())}
        things = {a: thing for a, thing in things.items() if a != gone}
        lock_id = world.plain["ID"] if world.plain and locked else None
        document = self._document(things, len(world.things) + 1)
        # A run that only reads does not lock Terraform out.
        may_write = lock_id is not None or not taken
        answer = world.backend.post(document, lock_id)
        assert answer.status_code == (200 if may_write else 423), answer.text
        if may_write:
            world.write(things)
        if world.plain is not None and not keep:
            world.backend.unlock(world.plain)
            world.plain = None

    @rule(address=st.sampled_from(ADDRESSES))
    def move(self, address: str) -> None:
        """Move an object to the other state, or back."""
        back = address in self.two.things[-1]
        source, target = (self.two, self.one) if back else (self.one, self.two)
        there, taken = address in source.things[-1], address in target.things[-1]
        held = self._others(None, frozenset({address}), frozenset())
        expected = {404} if not there else {400} if taken else {409, 423} if held else {200}
        body = {"state": source.backend.name, "to_state": target.backend.name}
        body |= {"address": address, "to": address}
        answer = source.backend.request("POST", f"{PREFIX}/resource-move/apply", json=body)
        assert answer.status_code in expected, answer.text
        if expected == {200}:
            left = dict(source.things[-1])
            target.write(target.things[-1] | {address: left.pop(address)})
            source.write(left)

    @invariant()
    def the_states_are_as_the_model_says(self) -> None:
        """Compare the current documents."""
        for world in (self.one, self.two):
            self._compare(world, len(world.things))

    def _compare(self, world: World, number: int) -> None:
        document = world.backend.get(f"v{number}").json()
        found = {}
        for of in document["resources"]:
            [one] = of["instances"]
            module = f"{of['module']}." if "module" in of else ""
            key = "[0]" if "index_key" in one else ""
            value = one["attributes"]["id"], tuple(one.get("dependencies", ()))
            found[f"{module}terraform_data.{of['name']}{key}"] = value
        assert (document["serial"], found) == (number, world.things[number - 1])

    def teardown(self) -> None:
        """Compare the whole history, and free the state."""
        for world in (self.one, self.two):
            for number in range(1, len(world.things) + 1):
                self._compare(world, number)


@pytest.mark.costly
def test_writers_do_what_the_model_says(service: Server) -> None:
    machine = type("Served", (Clients,), {"server": service})
    run_state_machine_as_test(  # type: ignore[no-untyped-call]
        machine,
        settings=settings(
            max_examples=6,
            stateful_step_count=20,
            deadline=None,
            derandomize=True,
            phases=[Phase.generate],  # to make a failing example smaller takes many minutes
            suppress_health_check=list(HealthCheck),
        ),
    )
