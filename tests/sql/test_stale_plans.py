"""Which later writes make the plan over a slice stale, and which leave it valid."""

import pytest

from tests.support.servers.plans import apply_is_stale, begin_apply, call, create_plan
from tests.support.states.documents import ENCRYPTED, instance, lock_info, resource, state

OLD_TEXT, NEW_TEXT = {"t.a": "old hash"}, {"t.a": "new hash"}


def thing(name, value="first", **members):
    return resource(name, instance({"id": value}, **members), type="t")


def write(backend, serial, *blocks):
    backend.post(state(serial, *blocks)).raise_for_status()


@pytest.fixture
def backend(each_service):
    made = each_service.backend()
    write(made, 1, thing("a"), thing("b"))
    return made


@pytest.fixture
def neighbor(each_service):
    """A state with the same objects. Its slices and locks get the same names too."""
    made = each_service.backend()
    write(made, 1, thing("a"), thing("b"))
    return made


def serial(plan, version=None):
    return plan.get(version).json()["serial"]


def causes(plan):
    rows = call(plan, "stale_causes")
    return [(row["cause"], row["address"], row["version_no"]) for row in rows]


@pytest.mark.parametrize(
    ("members", "is_stale"),
    [({"value": "new"}, True), ({"status": "tainted"}, True), ({"private": "cA=="}, False)],
)
def test_only_the_values_and_the_status_of_a_dependency_count(backend, members, is_stale):
    plan = create_plan(backend, "plan", "t.a", reads=["t.b"])
    write(backend, 2, thing("a"), thing("b", **members))
    assert apply_is_stale(plan) == is_stale


def test_a_data_source_does_not_count(backend):
    write(backend, 2, thing("a"), thing("source") | {"mode": "data"})
    plan = create_plan(backend, "plan", "t.a", "data.t.source")
    write(backend, 3, thing("a"), thing("source", "new") | {"mode": "data"})
    assert not apply_is_stale(plan)


@pytest.mark.usefixtures("neighbor")
def test_each_change_since_the_plan_counts_once(backend):
    write(backend, 2, thing("a", "before the plan"))
    plan = create_plan(backend, "plan", "t.a")
    first = serial(plan)
    write(backend, 3, thing("a", "third"))
    write(backend, 4, thing("a", "fourth"))
    assert causes(plan) == [("object", "t.a", 3), ("object", "t.a", 4)]
    assert [serial(plan, version) - first for version in ("v2", "v3", "v4")] == [0, 1, 2]


def test_an_earlier_version_has_its_own_serial(backend):
    write(backend, 7, thing("a"))
    assert (serial(backend, "v1"), serial(backend, "v2")) == (1, 7)


def test_a_new_slice_leaves_other_slices_and_states_alone(backend, neighbor):
    neighbor.slice("team", "t.a")
    untouched = serial(neighbor.slice("rest"))
    backend.slice("team", "t.a")
    plan = create_plan(backend, "plan", "t.b")
    write(backend, 2, thing("a"), thing("b", "new"))
    backend.slice("another", "t.c")
    assert causes(plan) == [("object", "t.b", 2)]
    assert serial(neighbor.slice("rest")) == untouched


def test_a_slice_can_be_deleted_after_the_state_was_encrypted(backend):
    team = backend.slice("team", "t.a")
    backend.slice("another", "t.b")
    backend.post(ENCRYPTED).raise_for_status()
    call(team, "delete_slice")


def test_a_plan_is_stale_once_a_slice_gains_its_address_despite_other_locks(backend, neighbor):
    team = backend.slice("team", "t.a")
    plan = create_plan(backend, "plan", "t.b", "t.c")
    first = serial(plan)
    create_plan(neighbor, "plan", "t.b").lock(lock_info("elsewhere")).raise_for_status()
    create_plan(backend, "other", "t.c").lock(lock_info("other")).raise_for_status()
    assert not plan.lock(lock_info("queued")).is_success
    call(team, "extend_slice", writes=["t.b"])
    assert serial(plan) > first


def start_colleague(backend, texts=NEW_TEXT):
    """Begin and lock an apply of t.b that has its own source code for t.a."""
    plan = create_plan(backend, "bob", "t.b")
    run = begin_apply(plan, block_texts=texts)
    plan.lock(lock_info("bob"))
    return plan, run


def finish(backend, run):
    backend.server.call("finish_scoped_apply", state=backend.name, apply_id=run, status="committed")


def apply_as_colleague(backend, texts=NEW_TEXT):
    plan, run = start_colleague(backend, texts)
    document = plan.get().json()
    changed = {"serial": document["serial"] + 1, "resources": [thing("b", "new")]}
    plan.post(document | changed, "bob").raise_for_status()
    plan.unlock(lock_info("bob")).raise_for_status()
    finish(backend, run)


def begin_saved(plan, **details):
    return begin_apply(plan, **{"block_texts": OLD_TEXT} | details)


@pytest.mark.parametrize(
    ("applied", "details", "is_stale"),
    [
        (NEW_TEXT, {}, True),
        (OLD_TEXT, {}, False),
        (NEW_TEXT, {"block_texts": []}, False),
    ],
)
def test_a_saved_plan_is_stale_after_other_source_code_was_applied(
    backend, applied, details, is_stale
):
    plan = create_plan(backend, "plan", "t.a")
    apply_as_colleague(backend, applied)
    begin_saved(plan, **details)
    assert apply_is_stale(plan) == is_stale
    assert causes(plan) == ([("text", "t.a", None)] if is_stale else [])


def test_source_code_that_was_applied_before_the_plan_does_not_count(backend, neighbor):
    create_plan(neighbor, "plan", "t.a")
    apply_as_colleague(backend)
    plan = create_plan(backend, "plan", "t.a")
    begin_saved(plan)
    assert not apply_is_stale(plan)


def test_only_the_source_code_of_the_present_apply_is_compared(backend, neighbor):
    plan = create_plan(backend, "plan", "t.a")
    finish(backend, begin_saved(plan))
    begin_saved(create_plan(backend, "other", "t.c"))
    begin_saved(create_plan(neighbor, "plan", "t.a"))
    apply_as_colleague(backend)
    assert not apply_is_stale(plan)


def test_source_code_is_not_compared_for_a_permanent_slice(backend):
    team = backend.slice("team", "t.a")
    apply_as_colleague(backend)
    begin_saved(team, lane="full-trunk-fallback")
    assert not apply_is_stale(team)


def test_a_running_apply_counts_before_its_first_save(backend):
    plan = create_plan(backend, "plan", "t.a")
    start_colleague(backend)
    begin_saved(plan)
    assert apply_is_stale(plan)


@pytest.mark.parametrize("situation", ["queued", "unlocked", "finished"])
def test_an_apply_that_saved_nothing_counts_only_while_it_runs(backend, neighbor, situation):
    neighbor.lock(lock_info("bob")).raise_for_status()
    plan = create_plan(backend, "plan", "t.a")
    if situation == "queued":
        create_plan(backend, "carol", "t.b").lock(lock_info("carol")).raise_for_status()
    colleague, run = start_colleague(backend)
    if situation == "unlocked":
        colleague.unlock(lock_info("bob")).raise_for_status()
    if situation == "finished":
        finish(backend, run)
    begin_saved(plan)
    assert not apply_is_stale(plan)


def test_only_the_lock_of_its_own_apply_raises_the_serial_of_a_plan(backend, neighbor):
    plan = create_plan(backend, "plan", "t.a")
    others = create_plan(backend, "other", "t.c"), create_plan(neighbor, "plan", "t.a")
    first = serial(plan)
    apply_as_colleague(backend)
    begin_saved(plan)
    reading = lock_info("reading", "OperationTypePlan")
    plan.lock(reading).raise_for_status()
    plan.unlock(reading).raise_for_status()
    assert serial(plan) == first
    assert apply_is_stale(plan)
    assert [serial(other) for other in others] == [first, first]
