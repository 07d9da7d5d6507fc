"""The history tells edits, moves and replacements apart, and dates each object."""

import pytest

from tests.support.states.documents import instance, resource
from tests.support.states.histories import AWS, History, day, queue, queues
from tests.support.states.readers import marks

pytestmark = pytest.mark.variant

MASK = "(sensitive value)"
_OLD, _NEW = instance({"id": "1"}), instance({"id": "2"})
_DEPOSED = _OLD | {"deposed": "00c0ffee"}


def test_one_apply_with_every_action(history):
    first = [queue("a", "1"), queue("b", "2"), queue("c", "3", size=1), queue("d", "4")]
    between = history.apply(first)
    history.apply([queue("z", "1"), queue("b", "5"), queue("c", "3", size=2), queue("e", "6")])
    assert history.actions("action, resource_id, previous_address") == [
        ("added", "6", None),
        ("moved", "1", "aws_sqs_queue.a"),
        ("removed", "4", None),
        ("replaced", "5", None),
        ("updated", "3", None),
    ]
    for view in ("inventory", "resources"):
        older = history.select("name", view, "first_seen_at < %(time)s", time=between)
        assert older == [("c",), ("z",)]
    assert history.select("name", "inventory", "changed_at < %(time)s", time=between) == []


@pytest.mark.parametrize(
    "saves",
    [
        [[], [_NEW]],
        [[_NEW, _DEPOSED], [_NEW]],
        [[_DEPOSED], [_NEW, _DEPOSED], [_NEW]],
        [[_DEPOSED], [_NEW]],
    ],
)
def test_a_replacement_in_several_saves_counts_once(history, saves):
    history.apply([queues("a", _OLD)])
    history.apply(*([queues("a", *objects)] if objects else [] for objects in saves))
    assert history.actions() == [("replaced", "2")]
    difference = {"path": "id", "old": "1", "new": "2"}
    assert history.actions("previous_resource_id, changes") == [("1", [difference])]


@pytest.mark.parametrize(
    ("kind", "name", "text"),
    [
        ("local_file", "filename", "keys/treetops"),
        ("random_password", "result", "a-treetops-z"),
        ("aws_thing", "created_at", "2024-01-01T00:treetops"),
    ],
)
def test_correcting_a_scrubbed_value_replaces_nothing(history, kind, name, text):
    objects = [resource("a", instance({"id": "1", name: text}), type=kind)]
    history.apply(objects)
    history.delete()
    history.server.rows("select kl.scrub_state(%(name)s, 'treetops', true)", name=history.name)
    history.server.call("undelete_state", state=history.name)
    history.apply(objects)
    assert history.actions("action") == [("updated",)]


def test_an_indexed_removal_becomes_half_of_a_replacement(history):
    history.import_version(1, day(1), [queue("a", "1")])
    history.import_version(2, day(2), [])
    assert history.actions() == [("removed", "1")]
    history.import_version(3, day(2.01), [queue("a", "2")])
    assert history.actions() == [("replaced", "2")]


def test_a_later_apply_creates_another_object_of_the_same_name(history):
    history.apply([queue("a", "jobs")])
    gone = history.apply([])
    history.apply([queue("a", "jobs")])
    assert history.actions() == [("added", "jobs"), ("removed", "jobs")]
    assert history.select("first_seen_at > %(time)s", "inventory", time=gone) == [(True,)]


def test_an_object_that_is_forgotten_and_imported_is_not_replaced(history):
    server = _one("aws_instance", {"id": "i-0123456789abcdef0"})
    for serial, resources in enumerate((server, [], server)):
        history.import_version(serial, day(serial / 100), resources)
    assert history.actions("action") == [("added",), ("removed",)]
    assert history.select("first_seen_at", "inventory") == [(day(0),)]


def test_a_move_shows_the_edit_of_the_same_version(history):
    history.apply([queue("a", "1", size=1)])
    history.apply([queue("b", "1", size=2)])
    assert history.actions("action, changes") == [("moved", [{"path": "size", "old": 1, "new": 2}])]


def _one(kind, attributes, name="a", **fields):
    return [resource(name, instance(attributes, **fields), type=kind, provider=AWS)]


def _counted(*ids):
    return [queues("a", *(instance({"id": id_}, index_key=n) for n, id_ in enumerate(ids)))]


_SITUATIONS = {
    "a role of the same name": (
        _one("aws_iam_role", {"id": "ci", "unique_id": "A"}),
        _one("aws_iam_role", {"id": "ci", "unique_id": "B"}),
        ["replaced"],
    ),
    "a renamed user": (
        _one("aws_iam_user", {"id": "ci", "unique_id": "A"}),
        _one("aws_iam_user", {"id": "cd", "unique_id": "A"}),
        ["updated"],
    ),
    "a new format of the ID": (
        _one("aws_db_instance", {"id": "shop"}, schema_version=1),
        _one("aws_db_instance", {"id": "db-ABC"}, schema_version=2),
        [],
    ),
    "a tainted bucket": (
        _one("aws_s3_bucket", {"id": "logs"}, status="tainted"),
        _one("aws_s3_bucket", {"id": "logs"}),
        ["replaced"],
    ),
    "two passwords": (
        _one("random_password", {"id": "none", "result": "x"}),
        _one("random_password", {"id": "none", "result": "y"}, "b"),
        ["added", "removed"],
    ),
    "a moved password beside a new one": (
        _one("random_password", {"id": "none", "result": "y"}),
        _one("random_password", {"id": "none", "result": "y"}, "b")
        + _one("random_password", {"id": "none", "result": "x"}, "c"),
        ["added", "moved"],
    ),
    "a cluster of the same name": (
        _one("aws_eks_cluster", {"id": "ci", "created_at": "2024-01-01T10:00:00Z"}),
        _one("aws_eks_cluster", {"id": "ci", "created_at": "2025-01-01T10:00:00Z"}),
        ["replaced"],
    ),
    "a new format of the time": (
        _one("aws_eks_cluster", {"id": "ci", "created_at": "2024-01-01 10:00:00.5 +0000 UTC"}),
        _one("aws_eks_cluster", {"id": "ci", "created_at": "2024-01-01T10:00:00Z"}),
        [],
    ),
    "a new version of a secret": (
        _one("azurerm_key_vault_secret", {"id": "pin/1", "versionless_id": "pin"}),
        _one("azurerm_key_vault_secret", {"id": "pin/2", "versionless_id": "pin"}),
        ["updated"],
    ),
    "the same key in another bucket": (
        _one("aws_s3_object", {"id": "index.html", "bucket": "a"}),
        _one("aws_s3_object", {"id": "index.html", "bucket": "b"}, "b"),
        ["added", "removed"],
    ),
    "an ID that contains an argument": (
        _one("aws_s3_bucket_acl", {"id": "logs,private", "bucket": "logs"}),
        _one("aws_s3_bucket_acl", {"id": "logs,public-read", "bucket": "logs"}),
        ["updated"],
    ),
    "two settings of a bucket": (
        _one("aws_s3_bucket_acl", {"id": "logs"}),
        _one("aws_s3_bucket_policy", {"id": "logs"}),
        ["added", "removed"],
    ),
    "a move to another type": (
        _one("null_resource", {"id": "1"}),
        _one("terraform_data", {"id": "1"}),
        ["moved"],
    ),
    "a new count": ([queue("a", "1")], _counted("1", "2"), ["added", "moved"]),
    "a shorter list": (_counted(*"xyz"), _counted(*"yz"), ["removed", "replaced", "replaced"]),
    "a reused address": ([queue("a", "1")], [queue("a", "2"), queue("b", "1")], ["added", "moved"]),
    "a dependency": ([queues("a", _OLD)], [queues("a", _OLD | {"dependencies": ["x.y"]})], []),
    "a data source": ([resource("a", mode="data")], [], []),
}


@pytest.mark.slow
@pytest.mark.parametrize("situation", _SITUATIONS)
def test_an_id_alone_would_mislead(history, situation):
    before, after, expected = _SITUATIONS[situation]
    history.apply(before)
    history.apply(after)
    assert [action for action, _ in history.actions()] == expected


def test_first_seen_survives_operations_and_a_prune(history):
    server, other = history.server, History(history.server.backend())
    history.apply([queue("a", "1")])
    born = history.select("first_seen_at", "inventory")
    history.apply([queue("a", "1", size=2)])
    server.call("remove_resources", state=history.name, addresses=["aws_sqs_queue.a"], apply=True)
    server.call("rollback_state", state=history.name, to="v2", apply=True)
    moves = [{"address": "aws_sqs_queue.a", "to": "aws_sqs_queue.b"}]
    other.apply([])
    server.call("move_resources", state=history.name, moves=moves, to_state=other.name, apply=True)
    assert history.actions("version_no, action")[-1] == (5, "moved")
    assert other.actions("action, previous_address") == [("moved", "aws_sqs_queue.a")]

    links = "select * from kl_internal.predecessors where state_id = kl.state_id(%(name)s)"
    recorded = server.rows(links, name=other.name)
    with server.superuser.transaction(force_rollback=True):
        server.rows("select kl_internal.record_stored_predecessors()")  # as in an upgrade
        assert server.rows(links, name=other.name) == recorded

    other.apply([queue("b", "1", size=3)])
    for name in (history.name, other.name):
        server.call("prune_state", state=name, keep="0s", apply=True)
    assert other.select("first_seen_at", "inventory") == born


def test_a_later_mark_hides_the_indexed_id_and_account(history):
    arn = "arn:aws:sqs:eu-west-1:111111111111:jobs"
    then = history.apply([queue("a", "first", arn=arn), queue("b", "b")])
    history.apply([queue("a", "second"), queue("b", "b")])
    assert history.at(then, "account") == [("111111111111",)] * 2
    marked = instance({"id": "third"}, sensitive_attributes=marks("id", "arn"))
    history.apply([queues("a", marked), queue("b", "b")])
    assert history.actions() == [("replaced", MASK)] * 2
    assert set(history.at(then, "resource_id, account")) == {(MASK, None), ("b", None)}


@pytest.mark.parametrize(
    "removal", ["scrub_state(%(name)s, 'treetops', true)", "prune_state(%(name)s, '0s', true)"]
)
def test_scrub_and_prune_leave_no_id_in_the_index(history, removal):
    history.apply([queue("a", "treetops")])
    history.apply([])
    assert history.actions() == [("removed", "treetops")]
    copies = (
        "select from kl_internal.change_index as row"
        f" where state_name = '{history.name}' and row::text ~ 'treetops'"
    )
    assert history.server.rows(copies)
    with history.server.superuser.transaction():
        history.server.rows(f"select kl.{removal}", name=history.name)
        assert not history.server.rows(copies)
