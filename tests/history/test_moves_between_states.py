"""The history follows an object into the state that it has left, if the caller may view it."""

import pytest

from tests.support.servers.guarded import Guarded
from tests.support.servers.service import running_server
from tests.support.states.histories import AuthoredHistory, queue

pytestmark = pytest.mark.variant

A, B = "aws_sqs_queue.a", "aws_sqs_queue.b"


def move(source, address, target, to):
    moves = [{"address": address, "to": to}]
    options = {"to_state": target.name, "create": True, "apply": True}
    source.call("move_resources", "mover", moves=moves, **options)


def split(server):
    """Return two states, after an object has moved from the first to the second."""
    source, target = AuthoredHistory(server.backend()), AuthoredHistory(server.backend())
    source.write("ann", [queue("a", "1", size=1, delay=1)])
    source.write("alice", [queue("a", "1", size=2, delay=1)])
    target.write("bob", [queue("c", "3")])
    move(source, A, target, B)
    return source, target


def timeline(story, address, *columns):
    rows = story.call("resource_timeline", address=address)
    return [tuple(row[column] for column in columns) for row in rows]


def test_the_earlier_history_and_authors_come_along(each_service):
    source, target = split(each_service)
    source.write("dave", [queue("a", "2", size=2, delay=1)])  # another object takes the address
    target.write("carol", [queue("b", "1", size=2, delay=5), queue("c", "3")])

    assert timeline(target, B, "action", "author", "earlier_state", "create_version_no") == [
        ("added", "ann", source.name, 1),
        ("updated", "alice", source.name, 2),
        ("moved", "mover", None, 2),
        ("updated", "carol", None, 3),
    ]
    assert timeline(target, B, "moved_from", "moved_from_state")[2] == (A, source.name)
    assert timeline(source, A, "moved_to", "moved_to_state")[1] == (B, target.name)
    values = target.call("value_authors", address=B)
    assert [(row["attribute"], row["author"], row["earlier_state"]) for row in values] == [
        ("delay", "carol", None),
        ("id", "ann", source.name),
        ("size", "alice", source.name),
    ]


def test_a_move_back_and_forth(service):
    source, target = split(service)
    move(target, B, source, A)
    move(source, A, target, B)
    assert timeline(target, B, "action", "earlier_state")[2:] == [
        ("moved", None),
        ("moved", source.name),
        ("moved", None),
    ]
    assert target.authors(B) == {"delay": "ann", "id": "ann", "size": "alice"}


def test_a_new_state_with_the_old_name_lends_no_history(service):
    source, target = split(service)
    source.delete()
    source.write("dave", [queue("a", "2")])
    move(source, A, AuthoredHistory(service.backend()), B)
    assert timeline(target, B, "action") == [("moved",)]
    assert set(target.authors(B).values()) == {None}


def test_a_hidden_state_lends_no_history(newest_cluster):
    with newest_cluster.clone() as database, running_server(database, KL_AUTH="database") as server:
        guarded = Guarded(server)
        server.client.headers["Authorization"] = f"Bearer {guarded.token('admin')}"
        _, target = split(server)
        assert target.authors(B)["size"] == "alice"
        limited = guarded.token("state:view", state_prefix=target.name)
        server.client.headers["Authorization"] = f"Bearer {limited}"
        assert timeline(target, B, "action", "moved_from_state") == [("moved", "")]
        assert set(target.authors(B).values()) == {None}
