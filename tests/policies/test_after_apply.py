"""The second check of a plan, with the values that its apply has stored."""

import pytest

from pyengine.client.policies.after_apply import name_added_violations
from pyengine.client.policies.checking import check_plans
from pyengine.client.policies.plans import read_plan
from pyengine.settings import load
from tests.support.states.documents import instance, resource, state
from tests.support.states.policies import HIDDEN, TAKEN, change, plan, queues, stored

pytestmark = [pytest.mark.slow, pytest.mark.usefixtures("kl")]

UNKNOWN = change("queue.new", "create", None, {}, after_unknown={"name": True})
ECHO = """
    select state_name, address, attributes ->> 'name' as message from planned_changes
    where attributes ? 'name'
"""
ADDED = "warning: the apply has added a violation of policy names: "


@pytest.fixture
def apply(invocation, server, sign_in):
    """Check a plan of `app`, store the given states, and return the notices of the second check."""

    def apply(policy, *changes, slice_name="", **documents):
        sign_in("state:read", **({"slice": slice_name} if slice_name else {}))
        settings = load()
        with stored(server, "names", policy):
            report = check_plans(
                invocation, settings, [read_plan(plan(*changes), "app", slice_name)]
            )
            for name, document in documents.items():
                server.backend(name).post(document).raise_for_status()
            return name_added_violations(invocation, settings, report)

    return apply


@pytest.mark.variant
def test_only_the_violations_of_this_apply_are_named(server, apply):
    server.backend("app").post(queues(a="jobs", b="old", c="old"))
    applied = queues(2, a="jobs", b="old", c="old", new="jobs")
    assert apply(TAKEN, UNKNOWN, app=applied, concurrent=queues(a="mail", b="mail")) == [
        f"{ADDED}queue.a in app: the name jobs is taken",
        f"{ADDED}queue.new in app: the name jobs is taken",
    ]


def test_the_violations_of_the_plan_are_not_repeated(apply):
    known = change("queue.known", "create", None, "mail")
    notices = apply(ECHO, UNKNOWN, known, app=queues(new="jobs", known="mail"))
    assert notices == [f"{ADDED}queue.new in app: jobs"]


def test_an_object_that_was_not_created_adds_nothing(apply):
    assert apply(ECHO, UNKNOWN, app=queues(other="jobs")) == []


def test_a_stored_secret_stays_masked(apply):
    marks = [[{"type": "get_attr", "value": "name"}]]
    secret = resource("new", instance({"name": "jobs"}, sensitive_attributes=marks), type="queue")
    notices = apply(ECHO, UNKNOWN, app=state(1, secret))
    assert notices == [
        f"{ADDED}queue.new in app: (sensitive value)",
        "after the apply, policy names could not check name of queue.new in app (masked)",
    ]


def test_a_hidden_word_of_a_known_value_adds_no_violation(apply):
    known = {"script": "verify k7Qx9Lm2Vb8Rt4Zp6Hn3"}
    policy = f"{ECHO} and attributes ->> 'script' <> '{known['script']}'"
    new = change("queue.new", "create", None, known, after_unknown={"name": True})
    applied = resource("new", instance(known | {"name": "jobs"}), type="queue")
    assert apply(policy, new, app=state(1, applied)) == []


def test_a_slice_token_gets_only_the_values_of_its_slice(server, apply):
    server.backend("app").post(queues(new="jobs", other="foreign"))
    server.backend("app").slice("mine", "queue.new")
    outside = change("queue.other", "create", None, {}, after_unknown={"name": True})
    assert apply(ECHO, UNKNOWN, outside, slice_name="mine") == [
        f"{ADDED}queue.new in app: {HIDDEN}",
        "after the apply, policy names could not check name of queue.other in app (unknown)",
    ]


def test_a_policy_that_fails_on_the_stored_value_is_named(apply):
    policy = f"{ECHO} and (attributes ->> 'name')::integer > 1"
    (notice,) = apply(policy, UNKNOWN, app=queues(new="jobs"))
    assert notice.startswith("warning: after the apply, policy names could not run")
