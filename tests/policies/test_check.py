"""kl check: its inputs, its outputs, and the users of destroyed objects."""

import json
from pathlib import Path

import pytest

from tests.support.states.documents import ENCRYPTED, encoded, instance, resource, state
from tests.support.states.policies import TAKEN, change, plan, queues, stored

pytestmark = pytest.mark.slow

ADD_JOBS = plan(change("queue.new", "create", None, "jobs"))
VPC = {"id": "vpc-0123456789abcdef0"}
DESTROY_VPC = plan(change("aws_vpc.a", "delete", VPC))


def test_without_a_plan_it_lists_todays_violations(server, kl):
    server.backend("shop").post(queues(a="@jobs", b="@jobs"))
    with stored(server, "names", TAKEN):
        assert kl("check", "-summary=check.md").exit_code == 3
    summary = Path("check.md").read_text()
    assert summary.startswith("### Check failed; 2 policy violations\n")
    assert "queue.a in shop: the name `@jobs` is taken" in summary


def test_it_says_that_there_are_no_policies(kl):
    assert kl("check").lines == ["No policies are stored."]


@pytest.mark.parametrize(
    ("content", "problem"),
    [
        (encoded(state()), "is a state file"),
        (ENCRYPTED, "is an encrypted plan"),
        (b"PK\x03\x04", "is a binary plan"),
        (b'{"@level":"info"}\n{"@level":"info"}\n', "the log lines of plan -json"),
        (b'{"format_version":"1.0"}', "show -json was given no plan file"),
        (b"", "is empty"),
        (ADD_JOBS[:-9], "is not one plan"),
        (ADD_JOBS + b"\n" + ADD_JOBS, "is not one plan"),
        (plan(errored=True), "a plan that failed"),
    ],
    ids=["state", "encrypted", "binary", "events", "shown", "empty", "cut", "two", "errored"],
)
def test_another_file_gets_the_right_command(check, content, problem):
    done = check({"app": content})
    assert done.code == "invalid_request"
    assert problem in done.err
    assert "terraform show -json" in done.err


def test_a_plan_that_powershell_has_saved(server, found):
    server.backend("shop").post(queues(a="jobs"))
    assert len(found(TAKEN, app=ADD_JOBS.decode().encode("utf-16"))) == 2


def test_a_misspelled_state_does_not_pass_for_a_new_one(check):
    assert check({"netwrok": DESTROY_VPC}).code == "state_not_found"


def test_an_imported_location_names_the_state(server, kl, check, sign_in):
    Path("old").mkdir()
    Path("old/shop.tfstate").write_text(json.dumps(queues(a="jobs")))
    sign_in("admin")
    assert kl("migrate", "from", "old").exit_code == 0
    with stored(server, "names", TAKEN):
        assert "queue.new in shop" in check({"./old/shop.tfstate": ADD_JOBS}).lines[1]
    assert check({"s3://states/shop.tfstate": ADD_JOBS}).code == "state_not_found"


def test_users_of_a_destroyed_object_are_a_warning(server, check):
    server.backend("net").post(state(1, resource("a", instance(VPC), type="aws_vpc")))
    server.backend("app").post(state(1, resource("b", instance({"vpc": VPC["id"]}), type="aws_lb")))
    done = check({"net": DESTROY_VPC})
    assert done.lines[0] == (
        "warning: the plan of net destroys objects that the state app uses:"
        " aws_vpc.a (in vpc of aws_lb.b)"
    )
    assert done.exit_code == 0


def test_destroying_an_object_of_another_state_fails(server, check):
    for name in ("net", "copy"):
        server.backend(name).post(state(1, resource("a", instance(VPC), type="aws_vpc")))
    assert check({"net": DESTROY_VPC}).exit_code == 3
    forgetting = plan(change("aws_vpc.a", "forget", VPC))
    assert check({"net": DESTROY_VPC, "copy": forgetting}).exit_code == 0


@pytest.mark.costly
def test_ten_thousand_changes(server, found):
    server.backend("shop").post(queues(a="q9999"))
    changes = [change(f"queue.q{n}", "create", None, f"q{n}") for n in range(10_000)]
    assert len(found(TAKEN, app=plan(*changes))) == 2


def test_the_size_limit_is_named(check):
    huge = plan(change("queue.a", "create", None, "x" * (64 << 20)))
    assert "more than 64 MiB" in check({"app": huge}, policy=TAKEN).err


@pytest.mark.variant
def test_an_ignored_policy_is_listed_and_the_others_are_enforced(server, check):
    server.backend("shop").post(queues(a="jobs"))
    with stored(server, "names", TAKEN):
        done = check({"app": ADD_JOBS}, "-ignore-policy=names")
        assert done.exit_code == 0
        assert done.lines[0] == "ignored policy names: queue.new in app: the name jobs is taken"
        assert "matches no policy" in check({"app": ADD_JOBS}, "-ignore-policy=name").err
        with stored(server, "other", TAKEN):
            assert check({"app": ADD_JOBS}, "-ignore-policy=names").exit_code == 3


def test_an_ignored_policy_may_fail(check):
    assert check({"app": ADD_JOBS}, "-ignore-policy=draft", policy="select 1").exit_code == 0


@pytest.mark.variant
def test_the_title_and_the_last_line_count_unchecked_values(check):
    unknown = change("queue.a", "create", None, {}, after_unknown={"name": True})
    masked = change("queue.b", "create", None, "jobs", after_sensitive={"name": True})
    done = check({"app": plan(unknown, masked)}, "-summary=check.md", policy=TAKEN)
    assert done.lines[-1] == "1 policy, 2 new violations, 2 unchecked values."
    assert Path("check.md").read_text().startswith("### Check failed; 2 unchecked values;")
