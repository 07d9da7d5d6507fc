"""The two views, and the rule that only the violations that a plan adds count."""

import pickle
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from pyengine.client.policies.checking import check_plans
from pyengine.client.policies.plans import read_plan, removal_plan
from pyengine.settings import load
from tests.support.processes.waiting import wait_for
from tests.support.states.documents import ENCRYPTED, instance, resource, state
from tests.support.states.policies import TAKEN, change, plan, queues, stored

pytestmark = pytest.mark.slow

BAD = """
    select state_name, address, attributes ->> 'name' as message
    from planned_resources where attributes ->> 'name' like 'bad%'
"""
ADD_JOBS = plan(change("queue.new", "create", None, "jobs"))


@pytest.mark.variant
def test_a_plan_conflicts_with_another_state(server, kld, check):
    server.backend("shop").post(queues(a="jobs", b="old", c="old"))
    kld("policy", "add", "names", "-", sql=TAKEN)
    done = check({"app": ADD_JOBS})
    assert done.lines == [
        "policy names: queue.new in app: the name jobs is taken",
        "policy names: queue.a in shop: the name jobs is taken",
        "app is checked as a new state",
        "1 policy, 2 new violations.",
    ], done.err
    assert done.exit_code == 3


def test_without_a_plan_the_views_show_today(server, kl):
    server.backend("app").post(state(1, resource("a"), resource("b", mode="data")))
    query = "select address, (select count(*) from planned_changes) from planned_resources"
    assert kl("query", "-json", query).json["rows"] == [["terraform_data.a", 0]]


def test_plans_are_checked_together(found):
    assert [name for name, *_ in found(TAKEN, one=ADD_JOBS, two=ADD_JOBS)] == ["one", "two"]


@pytest.mark.parametrize(
    ("changes", "expected"),
    [
        ([], []),
        ([change("queue.a", "update", "bad", {"name": "bad", "size": 2})], []),
        ([change("queue.a", "delete create", "bad", "bad")], []),
        ([change("queue.z", "no-op", "bad", "bad", previous_address="queue.a")], []),
        ([change("queue.b", "update", "bad-by-hand", {"name": "bad-by-hand", "size": 2})], []),
        ([change("queue.a", "update", "bad", "bad-too")], ["queue.a"]),
        ([change("queue.a", "update", "fixed-by-hand", "bad")], ["queue.a"]),
        ([change("queue.z", "no-op", "bad", "bad", importing={"id": "z"})], ["queue.z"]),
        (
            [
                change("queue.z", "no-op", "bad", "bad", previous_address="queue.a"),
                change("queue.a", "create", None, "bad"),
            ],
            ["queue.a"],
        ),
    ],
    ids=["empty", "update", "replace", "move", "drift", "message", "revert", "import", "reuse"],
)
def test_only_added_rows_count(server, found, changes, expected):
    server.backend("app").post(queues(a="bad", b="good"))
    assert [address for _, address, _ in found(BAD, app=plan(*changes))] == expected


@pytest.mark.parametrize(
    "other",
    [
        plan(change("queue.a", "delete", "jobs")),
        plan(change("queue.a", "forget", "jobs", "jobs")),
        plan(change("queue.z", "update", "jobs", "mail", previous_address="queue.a")),
        plan(resource_drift=[change("queue.a", "update", "jobs", "mail")]),
        plan(resource_drift=[change("queue.a", "delete", "jobs")]),
    ],
    ids=["destroyed", "forgotten", "moved", "drifted", "gone"],
)
def test_another_plan_frees_the_name(server, found, other):
    server.backend("shop").post(queues(a="jobs"))
    assert found(TAKEN, app=ADD_JOBS, shop=other) == []


def test_destroying_a_deposed_object_keeps_the_current_one(server, found):
    objects = (instance({"name": "jobs"}), instance({"name": "jobs"}, deposed="00000001"))
    server.backend("shop").post(state(1, resource("a", *objects, type="queue")))
    cleanup = plan(change("queue.a", "delete", "jobs", deposed="00000001"))
    left = """
        select state_name, address, coalesce(deposed_key, 'current') as message
        from planned_resources where exists (table planned_changes)
    """
    assert found(left, shop=cleanup) == [("shop", "queue.a", "current")]


@pytest.mark.usefixtures("kl")
def test_a_reviewed_removal_frees_the_name_and_violates_nothing(invocation, server):
    server.backend("shop").post(queues(a="jobs"))
    plans = [read_plan(ADD_JOBS, "app"), removal_plan(["queue.a"], "shop")]
    removed = "select *, 'removed' as message from planned_changes where attributes is null"
    with stored(server, "names", TAKEN), stored(server, "removed", removed):
        report = check_plans(invocation, load(), pickle.loads(pickle.dumps(plans)))  # noqa: S301
    assert [result.has_passed for result in report.policies] == [True, True]


def test_existing_violations_do_not_use_up_the_row_limit(found):
    many = f"{BAD} union all select 'a', n::text, '' from generate_series(1, 11000) as n"
    added = plan(change("queue.a", "create", None, "bad"))
    assert found(many, z=added) == [("z", "queue.a", "bad")]


def test_both_runs_share_one_snapshot(server):
    """A violation that is fixed between the two runs would otherwise look new."""
    backend, admin = server.backend("shop"), server.superuser
    backend.post(queues(a="bad"))
    admin.execute(
        "create or replace function public.pause() returns boolean language sql security definer"
        " as 'select pg_advisory_xact_lock_shared(7); select true'; select pg_advisory_lock(7)"
    )
    policy = {"name": "slow", "statement": f"{BAD} and public.pause()"}
    request = {"plans": [{"state": "app"}], "policies": [policy]}
    with ThreadPoolExecutor() as pool:
        checking = pool.submit(server.client.post, "/v1/check", json=request)
        wait_for(lambda: server.rows("select from pg_locks where objid = 7 and not granted"))
        backend.post(queues(2, a="good"))
        admin.execute("select pg_advisory_unlock(7)")
    (result,) = checking.result().json()["policies"]
    assert (result["error"], result["violations"]) == (None, [])


def test_what_a_policy_cannot_read_is_named(server, check):
    marks = [[{"type": "get_attr", "value": "name"}]]
    hidden = resource("a", instance({"name": "x"}, sensitive_attributes=marks), type="queue")
    server.backend("app").post(state(1, hidden))
    server.backend("vault").post(ENCRYPTED)
    unknown = {"name": True, "id": True, "url": True}
    changes = [change(a, "create", None, {}, after_unknown=unknown) for a in ("queue.b", "topic.c")]
    handles_both = (
        TAKEN.replace("where type", "where unknown_paths = '{}' and type") + "and name <> 'url'"
    )
    done = check({"app": plan(*changes)}, policy=handles_both)
    assert done.lines == [
        (
            "policy draft could not check name of queue.b in app (unknown),"
            " name of queue.a in app (masked)"
        ),
        "policies cannot read encrypted states: vault",
        "1 policy, 0 new violations, 2 unchecked values.",
    ]
    assert done.exit_code == 0


def test_restoring_an_object_that_was_deleted_by_hand_adds_no_violation(server, found):
    server.backend("app").post(queues(a="jobs", b="jobs"))
    drift = [change("queue.b", "delete", "jobs")]
    restoring = plan(change("queue.b", "create", None, "jobs"), resource_drift=drift)
    assert found(TAKEN, app=restoring) == []


def test_a_lost_deposed_object_does_not_excuse_a_new_name(server, found):
    server.backend("app").post(queues(a="jobs", b="mail"))
    deposed = change("queue.b", "delete", "jobs") | {"deposed": "0000abcd"}
    drift = [change("queue.b", "delete", "mail"), deposed]
    renaming = plan(change("queue.b", "create", None, "jobs"), resource_drift=drift)
    assert "queue.b" in [address for _, address, _ in found(TAKEN, app=renaming)]


@pytest.mark.parametrize(("version", "name"), [("1.4.7", "(sensitive value)"), ("1.5.7", "jobs")])
def test_a_new_object_of_an_old_release_is_new(server, found, version, name):
    server.backend("app").post(queues(a="mail"))
    policy = "select state_name, address, attributes ->> 'name' as message from planned_resources"
    changes = change("queue.a", "delete", "mail"), change("queue.b", "create", None, "jobs")
    assert found(policy, app=plan(*changes, terraform_version=version)) == [
        ("app", "queue.b", name)
    ]


def test_a_new_object_gets_the_default_tags_of_its_stored_siblings(server, found):
    policy = (Path(__file__).parents[2] / "sql/policies/required_tags.sql").read_text()
    tagged = {"id": "a", "tags": None, "tags_all": {"owner": "me", "ticket": ""}}
    sibling = resource("a", instance(tagged), type="queue", provider='provider["a/b/c"]')
    server.backend("app").post(state(1, sibling))
    configuration = {
        "provider_config": {"c": {"full_name": "a/b/c"}},
        "root_module": {"resources": [{"address": "queue.b", "provider_config_key": "c"}]},
    }
    new = change("queue.b", "create", None, {"tags": None}, after_unknown={"tags_all": True})
    assert found(policy, app=plan(new, configuration=configuration)) == [
        ("app", "queue.b", "the tag environment is missing")
    ]
