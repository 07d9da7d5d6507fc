"""What counts as drift, and what ends it. The refreshes here need no provider programs."""

import asyncio
import copy
import json
import random
from collections.abc import Callable, Coroutine
from typing import Any

import msgspec
import pytest

from pyengine import db, statefile
from pyengine.errors import KilolockError
from pyengine.store import states
from pyengine.store.places import Places
from tests.support.clouds.refreshing import PROVIDER, SOURCE, Refreshing
from tests.support.states.documents import Json, encoded, instance, lock_info, state

pytestmark = pytest.mark.variant

Drift = dict[str, tuple[str, bool]]


class Drifting:
    """A state whose objects change as a test says."""

    def __init__(self, pool: db.Database, name: str) -> None:
        self.pool = pool
        self.name = name
        self.serial = 0

    async def apply(self, *resources: Json, **options: Any) -> None:  # noqa: ANN401
        """Write a document as Terraform does, with the lock of an apply unless options say else."""
        self.serial += 1000
        body = encoded(state(self.serial, *resources))
        await self.fetch("select kl.lock_state(%s, %s)", json.dumps(lock_info("apply")))
        options = {"lock_id": "apply"} | options
        await states.write_state(
            Places(self.pool), db.Caller(), self.name, statefile.split(body), **options
        )
        await self.fetch("select kl.force_unlock(%s)")

    async def refresh(
        self, found: dict[str, Json | None], *, accept_deletions: bool = True
    ) -> dict[str, str]:
        """Refresh: the answers have new members of instances by address; None is a deletion."""
        [(run_id, version_no, _)] = await self.fetch("select * from kl.begin_refresh(%s)")
        ids = await self.fetch(
            "select unnest(r.objects) from kl.required_providers(%s, %s) as r", f"v{version_no}"
        )
        rows = await self.fetch(
            "select r.* from kl.refresh_page(%s, %s) as r", [row[0] for row in ids]
        )
        changed, gone = statefile.Objects(), []
        for object_id, address, _, resource in rows:
            answer = found.get(address, {})
            if answer is None:
                gone.append(object_id)
            elif answer:
                resource["instances"][0] |= answer
                changed.add_resources([msgspec.Raw(msgspec.json.encode(resource))])
        async with self.pool.transaction(db.Caller()) as conn:
            await states.stage_objects(conn, changed)
            changes = await db.fetch_value(
                conn,
                "select r.changes from kl.commit_refresh(%s, %s, %s, '{}', %s,"
                " p_accept_deletions => %s, p_configured => %s) as r",
                (self.name, run_id, gone, len(rows), accept_deletions, [PROVIDER]),
            )
        return {change["address"]: change["kind"] for change in changes}

    async def drift(self) -> Drift:
        """Return the kind of all drift by address, and whether an apply has left it alone."""
        rows = await self.fetch("select d.* from kl.list_drift(%s, true) as d")
        return {row[1]: (row[4], row[5]) for row in rows}

    async def fetch(self, query: str, *values: Any) -> list[Any]:  # noqa: ANN401
        """Return the rows of a query whose first value is the name of the state."""
        async with self.pool.transaction(db.Caller()) as conn:
            return await (await conn.execute(query.encode(), (self.name, *values))).fetchall()


def thing(name: str, attributes: Json, **members: Any) -> Json:  # noqa: ANN401
    """Return a resource with one instance."""
    block = {"mode": "managed", "type": "widget_thing", "name": name, "provider": PROVIDER}
    return block | {"instances": [instance(attributes, **members)]}


def play(at: Refreshing, steps: Callable[[Drifting], Coroutine[Any, Any, None]]) -> None:
    """Run the steps of a test on its state."""

    async def run() -> None:
        async with db.Database(at.database.conninfo()) as pool:
            await steps(Drifting(pool, at.name))

    asyncio.run(run())


def test_an_apply_with_target(at: Refreshing) -> None:
    """What the apply left alone stays drift until somebody accepts it."""

    async def steps(state: Drifting) -> None:
        await state.apply(thing("a", {"id": "a"}), thing("b", {"id": "b"}))
        await state.refresh({"widget_thing.a": None, "widget_thing.b": None})
        await state.apply(thing("a", {"id": "new"}))
        left = {"widget_thing.b": ("deleted", True)}
        assert await state.drift() == left
        await state.refresh({})
        assert await state.drift() == left
        assert await state.fetch("select d.address from kl.current_resource_drift as d"
                                 " where d.state_name = %s") == []  # fmt: skip
        with pytest.raises(KilolockError, match="needs a reason"):
            await state.fetch("select kl.accept_drift(%s, '{widget_thing.b}', ' ')")
        await state.fetch("select kl.accept_drift(%s, '{widget_thing.b}', 'not needed')")
        assert await state.drift() == {}
        rows = await state.fetch(
            "select d.address, d.settled_by, d.reason from kl.drift_history as d"
            " where d.state_name = %s order by d.path"
        )
        assert rows == [
            ("widget_thing.a", "apply", None),
            ("widget_thing.b", "accepted", "not needed"),
        ]

    play(at, steps)


def test_a_deletion_that_nothing_confirms(at: Refreshing) -> None:
    """The object stays in the state, and its drift is what it was if it is found again."""

    async def steps(state: Drifting) -> None:
        a, b = "widget_thing.a", "widget_thing.b"
        await state.apply(thing("a", {"id": "a", "size": 1}), thing("b", {"id": "b"}))
        larger: dict[str, Json | None] = {a: {"attributes": {"id": "a", "size": 2}}}
        await state.refresh(larger, accept_deletions=False)
        changed = {a: ("changed", False)}
        assert await state.drift() == changed
        for _ in range(2):
            found = await state.refresh({a: None, b: None}, accept_deletions=False)
            assert found == {a: "deleted", b: "deleted"}
            assert await state.drift() == {a: ("deleted", False), b: ("deleted", False)}
        assert await state.refresh({}, accept_deletions=False) == {a: "changed", b: "settled"}
        assert await state.drift() == changed
        assert await state.fetch("select v.serial from kl.states as v where v.state_name = %s") == [
            (1001,)  # only the change of widget_thing.a raised it
        ]

        await state.refresh({a: None, b: None}, accept_deletions=False)
        await state.apply(thing("a", {"id": "new", "size": 1}), thing("b", {"id": "b"}))
        assert await state.drift() == {b: ("deleted", False)}  # it may have been created again
        assert await state.refresh({b: None}, accept_deletions=False) == {b: "deleted"}
        assert await state.fetch("select r.address from kl.list_resources(%s) as r") == [(a,)]

    play(at, steps)


@pytest.mark.parametrize(
    ("found", "kind"),
    [
        ({"size": 2}, "changed"),
        ({"port": [{"no": 2, "id": "p"}]}, "changed"),
        ({"port": []}, "changed"),
        ({"id": "b"}, "computed"),
        ({"port": [{"no": 1, "id": "q"}]}, "computed"),
        ({"id": "b", "zone": "y"}, "changed"),
        ({"names": None, "tags": {}}, None),
    ],
)
def test_kinds(at: Refreshing, found: Json, kind: str | None) -> None:
    computed = {"name": "id", "type": "string", "computed": True}
    port = {"attributes": [{"name": "no", "type": "number", "required": True}, computed]}
    zone = {"name": "zone", "type": "string", "computed": True, "optional": True}
    schema = {"version": 0, "block": {
        "attributes": [computed, zone, {"name": "size", "type": "number", "optional": True}],
        "block_types": [{"type_name": "port", "nesting": "LIST", "block": port}],
    }}  # fmt: skip
    attributes = {"id": "a", "size": 1, "zone": "x", "port": [{"no": 1, "id": "p"}], "names": []}

    async def steps(state: Drifting) -> None:
        await state.apply(thing("a", attributes))
        async with state.pool.transaction(db.Caller()) as conn:
            await conn.execute(
                "select kl.cache_provider_schema(%s, '1', '{}', %s)",
                # The program may come from the other registry.
                (
                    SOURCE.replace("terraform.io", "opentofu.org"),
                    json.dumps({"widget_thing": schema}),
                ),
            )
        changes = await state.refresh({"widget_thing.a": {"attributes": attributes | found}})
        assert changes == ({"widget_thing.a": kind} if kind else {})

    play(at, steps)


def test_secrets_are_masked(at: Refreshing) -> None:
    marks = [[{"type": "get_attr", "value": "password"}]]

    async def steps(state: Drifting) -> None:
        await state.apply(thing("a", {"password": "hunter2"}, sensitive_attributes=marks))
        await state.refresh({"widget_thing.a": {"attributes": {"password": "hunter3"}}})
        with at.database.connect("kl_query") as analyst:
            [(text, changes)] = analyst.execute(
                "select d::text, d.changes from kl.drift as d where d.state_name = %s", (at.name,)
            ).fetchall()
        assert "hunter" not in text
        assert [change["path"] for change in changes] == ["password"]

    play(at, steps)


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(8))
def test_drift_follows_each_object(at: Refreshing, seed: int) -> None:
    """Random refreshes and applies that change, make, remove, rename and swap objects."""

    async def steps(state: Drifting) -> None:
        world = World(random.Random(seed))
        await state.apply(*world.resources())
        for _ in range(12):
            if world.chance(0.5):
                await state.refresh(world.change_outside())
            else:
                world.apply()
                await state.apply(*world.resources())
            listed = (await state.drift()).items()
            assert {at: row for at, row in listed if row[0] != "normalized"} == world.expected()

    play(at, steps)


NAMES = "abcdefg"


class World:
    """Objects by name, and the drift that each of them should have, by its `id`."""

    def __init__(self, numbers: random.Random) -> None:
        self.random = numbers
        self.made = 0
        self.objects = {name: self._new() for name in NAMES[:5]}
        self.drift: dict[str, Json] = {}

    def chance(self, probability: float) -> bool:
        """Return True with this probability."""
        return self.random.random() < probability

    def _new(self) -> Json:
        self.made += 1
        return {"id": f"i{self.made}", "size": 0, "private": "", "needs": 0, "tags": None}

    def resources(self) -> list[Json]:
        """Return what Terraform writes."""
        return [
            thing(
                name,
                {key: item[key] for key in ("id", "size", "tags")},
                private=item["private"],
                dependencies=[f"widget_thing.x{item['needs']}"],
            )
            for name, item in self.objects.items()
        ]

    def expected(self) -> Drift:
        """Return the drift that there should be."""
        return {f"widget_thing.{d['at']}": (d["kind"], d["left"]) for d in self.drift.values()}

    def change_outside(self) -> dict[str, Json | None]:
        """Let things change outside of Terraform; return the answers of the provider."""
        answers: dict[str, Json | None] = {}
        for name, item in list(self.objects.items()):
            address, known = f"widget_thing.{name}", self.drift.get(item["id"])
            match self.random.randrange(8):
                case 0:
                    del self.objects[name]
                    answers[address] = None
                    self.drift[item["id"]] = {"at": name, "kind": "deleted", "left": False}
                case 1:
                    item["private"] += "AAAA"
                case 2 | 3:
                    size = item["size"]
                    item["size"] = (size + self.random.randint(1, 2)) % 3
                    before = known["size"] if known else size
                    changed = {"at": name, "kind": "changed", "left": False, "size": before}
                    self.drift[item["id"]] = changed
                    if item["size"] == before:
                        del self.drift[item["id"]]
                case _:
                    continue
            if name in self.objects:
                attributes = {key: item[key] for key in ("id", "size", "tags")}
                answers[address] = {"attributes": attributes, "private": item["private"]}
        return answers

    def apply(self) -> None:
        """Let Terraform change, make, remove, rename and swap objects."""
        before = copy.deepcopy(self.objects)
        for name, item in list(self.objects.items()):
            match self.random.randrange(12):
                case 0:
                    item["size"] += 3
                case 1:
                    del self.objects[name]
                case 2:
                    item["private"] += "BBBB"
                case 3:
                    item["needs"] += 1
                case 4:
                    item["tags"] = {} if item["tags"] is None else None
        same = [name for name, item in self.objects.items() if item == before[name]]
        moved = self.random.sample(same, min(len(same), 3)) if self.chance(0.5) else []
        free = [name for name in NAMES if name not in before]  # Terraform moves onto no others
        places = self.random.sample(moved + free, len(moved))
        items = [self.objects.pop(name) for name in moved]
        self.objects |= dict(zip(places, items, strict=True))
        for name in NAMES:
            if name not in self.objects and self.chance(0.2):
                self.objects[name] = self._new()
        self._settle(before)

    def _settle(self, before: dict[str, Json]) -> None:
        old = {item["id"]: item for item in before.values()}
        new = {item["id"]: (name, item) for name, item in self.objects.items()}
        for key, drift in list(self.drift.items()):
            if drift["kind"] == "deleted":
                ended = drift["at"] in self.objects
            else:
                ended = key not in new or new[key][1]["size"] != old[key]["size"]
            if ended:
                del self.drift[key]
            else:
                drift["at"] = new[key][0] if key in new else drift["at"]
                drift["left"] = True
