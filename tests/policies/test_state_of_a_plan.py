"""kl check finds the state of a plan from another tool, or says that it is the wrong one."""

import json
from pathlib import Path

import pytest

from tests.support.states.documents import encoded, instance, resource, state
from tests.support.states.policies import change, plan

pytestmark = pytest.mark.variant


def with_queue(identifier):
    return state(1, resource("a", instance({"id": identifier}), type="queue"))


def test_the_plan_of_another_workspace_is_refused(server, check):
    server.backend("app").post(with_queue("of-default"))
    server.backend("app@prod").post(with_queue("of-prod"))
    server.backend("other").post(with_queue("of-other"))
    destroying = plan(change("queue.a", "delete", {"id": "of-prod"}))
    assert "has the objects of app@prod" in check({"app": destroying}).err
    assert check({"app@prod": destroying}).lines == ["No policies are stored."]
    assert "other shows none of its plan's IDs" in check({"other": destroying}).lines[0]


def test_a_constant_id_neither_confirms_a_state_nor_contradicts_it(server, check):
    password = resource("p", instance({"id": "none"}), type="random_password")
    server.backend("app").post(state(1, password))
    rotating = change("random_password.p", "delete", {"id": "none"})
    assert check({"app": plan(rotating)}).lines == ["No policies are stored."]
    foreign = plan(rotating, change("queue.a", "delete", {"id": "of-prod"}))
    assert "app shows none of its plan's IDs" in check({"app": foreign}).lines[0]


def test_an_imported_password_is_not_the_one_that_another_plan_destroys(server, check):
    none = {"id": "none"}
    server.backend("app").post(state(1, resource("p", instance(none), type="random_password")))
    destroying = plan(change("random_password.p", "delete", none))
    importing = plan(change("random_password.q", "no-op", none, none, importing=none))
    assert check({"app": destroying, "new": importing}).exit_code == 0


def test_a_location_before_its_first_apply_is_a_new_state(kl, sign_in, check):
    sign_in("state:read", "state:write")
    Path("old").mkdir()
    Path("old/app.tfstate").write_bytes(encoded(with_queue("a")))
    assert kl("migrate", "from", "old", "-prefix=team").exit_code == 0
    creating = plan(change("queue.a", "create", None, "orders"))
    done = check({"./old/new/terraform.tfstate": creating})
    assert done.lines[0] == "team/new is checked as a new state"
    assert check({"s3://another/new.tfstate": creating}).code == "state_not_found"


def test_an_outdated_state_is_named(server, check):
    server.backend("app").post(with_queue("a"))
    kept = (change(f"queue.{name}", "no-op", {"id": name}, {"id": name}) for name in "ab")
    assert "app lacks queue.b," in check({"app": plan(*kept)}).lines[0]


QUEUE_ID = "8f14e45f-ceea-467f-a0e6-7b1c2d3e4f50"


def test_an_object_that_another_plan_imports_must_not_be_destroyed(server, check):
    server.backend("app").post(with_queue(QUEUE_ID))
    destroying = plan(change("queue.a", "delete", {"id": QUEUE_ID}))
    importing = plan(
        change("queue.b", "no-op", {"id": QUEUE_ID}, {"id": QUEUE_ID}, importing={"id": QUEUE_ID})
    )
    assert check({"app": destroying}).exit_code == 0
    done = check({"app": destroying, "new": importing})
    assert done.exit_code == 3
    assert "the state new imports: queue.a (as queue.b)" in done.out.decode()


def test_a_destroy_plan_with_a_pending_move_finds_the_stored_object(server, check):
    for name in ("app", "other"):
        server.backend(name).post(with_queue(QUEUE_ID))
    done = check({"app": plan(change("queue.a[0]", "delete", {"id": QUEUE_ID}))})
    assert done.exit_code == 3
    assert "the state other also manages: queue.a" in done.out.decode()


def test_a_new_workspace_in_a_bucket_is_named_after_its_siblings(server, check):
    origin = {"location": "s3://b/env:/prod/live/app.tfstate", "revision": "1", "after": None}
    origin |= {"written_at": "2020-01-01T00:00:00Z", "is_latest": True}
    imported = server.backend("team/app@prod")
    imported.post(with_queue("a"), source="import", migrated_from=json.dumps(origin))
    creating = plan(change("queue.a", "create", None, "orders"))
    for name in ("app", "new"):
        done = check({f"s3://b/env:/pr-1/live/{name}.tfstate": creating})
        assert done.lines[0] == f"team/{name}@pr-1 is checked as a new state"


def test_an_import_must_not_be_replaced(check):
    queue = {"id": QUEUE_ID}
    done = check({"new": plan(change("queue.a", "delete create", queue, {}, importing=queue))})
    assert done.exit_code == 3
    assert "imports and then replaces" in done.out.decode()


def test_the_removal_of_an_object_that_has_moved_in_is_named(server, kl, sign_in, check):
    server.backend("old").post(with_queue(QUEUE_ID))
    server.backend("app").post(state(1, resource("b", type="queue")))
    sign_in("state:read", "state:write")
    moved = kl("state", "mv", "queue.a", "queue.a", "-state=old", "-to-state=app")
    assert moved.exit_code == 0, moved.err
    done = check({"app": plan(change("queue.a", "delete", {"id": QUEUE_ID}))})
    assert "were moved here from the state old" in done.out.decode()
    assert done.exit_code == 0
