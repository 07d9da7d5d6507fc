"""kl.plan_conflicts decides which destroyed objects are needed after the other plans."""

from functools import partial

import pytest

from tests.support.states.documents import instance, resource, state

SERVER = {"state_name": "app", "address": "aws_instance.a"}
MANAGES = SERVER | {"used_address": "aws_subnet.a", "relation": "manages"}
USES = MANAGES | {"relation": "uses", "attribute": "network[0].subnet"}


@pytest.fixture
def decide(backend):
    backend.post(state())
    return partial(backend.server.call, "plan_conflicts", state=backend.name)


@pytest.mark.parametrize(
    ("change", "remaining"),
    [
        ({"action": "delete"}, []),
        ({"action": "forget"}, ["uses"]),
        ({"action": "read"}, ["manages"]),
        ({"action": "update", "mentions": {"network": []}}, ["manages"]),
        ({"action": "update", "mentions": {"network": ["aws_subnet.b"]}}, ["manages"]),
        ({"action": "update", "mentions": {"network": ["aws_subnet.a"]}}, ["uses", "manages"]),
        ({"action": "update", "mentions": {"tags": []}}, ["uses", "manages"]),
        ({"action": "update"}, ["uses", "manages"]),
        ({"action": "unheard-of"}, ["uses", "manages"]),
        ({"action": "delete", "state_name": "other"}, ["uses", "manages"]),
        ({"action": "delete", "address": "aws_instance.b"}, ["uses", "manages"]),
    ],
)
def test_the_conflicts_that_a_change_leaves(decide, change, remaining):
    rows = decide(users=[USES, MANAGES], changes=[SERVER | change])
    assert [row["relation"] for row in rows] == remaining


def test_an_import_is_a_conflict_beside_the_users(decide):
    jobs, mail = ({"type": "queue", "attributes": {"id": name}} for name in ("jobs", "mail"))
    assert decide(users=[USES], destroyed=[mail, jobs], imported=[jobs]) == [
        {"relation": "imports", "user_no": None, "destroyed_no": 2, "imported_no": 1},
        {"relation": "uses", "user_no": 1, "destroyed_no": None, "imported_no": None},
    ]


def test_it_takes_the_rows_of_object_users(backend, decide):
    vpc = "vpc-0c0f11c75a1b2c3d4"
    backend.post(state(2, resource("a", instance({"id": vpc}), type="aws_vpc")))
    app = backend.server.backend(f"{backend.name}-app")
    app.post(state(1, *(resource(name, instance({"vpc": vpc}), type="aws_lb") for name in "ab")))
    users = backend.server.call("object_users", state=backend.name)
    changes = [{"state_name": app.name, "address": "aws_lb.a", "action": "delete"}]
    (row,) = decide(users=users, changes=changes)
    assert users[row["user_no"] - 1]["address"] == "aws_lb.b"


@pytest.mark.variant
def test_ten_thousand_users(decide):
    users = [USES | {"address": f"aws_instance.a[{number}]"} for number in range(10_000)]
    changes = [user | {"action": "delete"} for user in users[:-1]]
    assert [row["user_no"] for row in decide(users=users, changes=changes)] == [10_000]
