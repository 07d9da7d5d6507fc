"""How the server compares the shared values of a plan with those of later runs."""

import pytest

from tests.support.servers.plans import apply_is_stale, begin_apply, call, create_plan
from tests.support.states.documents import instance, lock_info, resource, state

OWN, OTHER = 't.x["a"]', 't.x["b"]'


def document(serial, value="first"):
    instances = instance({"id": "a"}, index_key="a"), instance({"id": value}, index_key="b")
    return state(serial, resource("x", *instances, type="t"))


@pytest.fixture
def backend(each_service):
    made = each_service.backend()
    made.post(document(1)).raise_for_status()
    return made


def plan_of(backend, name, address):
    plan = create_plan(backend, name, "t.x")
    call(plan, "narrow_slice", writes=[address], reads=[])
    return plan


@pytest.fixture
def plan(backend):
    return plan_of(backend, "plan", OWN)


def hashes(acl=None, *, is_read=True, inputs=None, key="key"):
    value = {"hash": acl, "label": "local.acl"} | ({"is_read": True} if is_read else {})
    return {
        "key_id": key,
        "values": {"name": value} if acl else {},
        "loops": {"name": {"label": "t.x", "inputs": inputs}} if inputs else {},
    }


def start_colleague(backend, shared_values, blocks=("t.x",), **details):
    """Begin and lock an apply of another key. It counts before it saves."""
    other = plan_of(backend, "bob", OTHER)
    begin_apply(other, shared_values=shared_values, blocks=blocks, actor="bob", **details)
    other.lock(lock_info("bob")).raise_for_status()


def causes(plan, shared_values, **details):
    begin_apply(plan, shared_values=shared_values, **{"blocks": ["t.x"]} | details)
    is_stale = apply_is_stale(plan)
    rows = [(row["cause"], row["address"]) for row in call(plan, "stale_causes")]
    assert is_stale == bool(rows)
    return rows


@pytest.mark.parametrize(
    ("own", "later", "is_stale"),
    [
        (hashes("old"), hashes("new"), True),
        (hashes("old"), hashes("old"), False),
        (hashes("old"), hashes(), False),
        (hashes("old"), hashes("new", is_read=False), True),
        (hashes("old", is_read=False), hashes("new"), True),
        (hashes("old", is_read=False), hashes("new", is_read=False), False),
    ],
)
def test_a_value_counts_if_either_run_reads_it(backend, plan, own, later, is_stale):
    start_colleague(backend, later, blocks=["t.other"])
    assert causes(plan, own) == ([("value", "local.acl")] if is_stale else [])


@pytest.mark.parametrize(
    ("later", "is_stale"),
    [
        ({"repos": "new", "teams": "new"}, True),
        ({"repos": "new"}, True),
        ({"repos": "new", "teams": "old"}, False),
        (None, False),
    ],
)
def test_a_loop_counts_if_two_inputs_differ(backend, plan, later, is_stale):
    start_colleague(backend, hashes(inputs=later))
    own = hashes(inputs={"repos": "old", "teams": "old"})
    assert causes(plan, own) == ([("loop", "t.x")] if is_stale else [])


@pytest.mark.parametrize(
    ("own", "later"),
    [(hashes(), None), (None, hashes()), (None, None), (hashes(), hashes(key="other"))],
)
@pytest.mark.parametrize("block", ["t.x", "t.other"])
def test_without_comparable_hashes_any_write_of_the_block_counts(backend, plan, own, later, block):
    start_colleague(backend, later, blocks=[block, "output.o"])
    expected = [("object", "t.x")] if block == "t.x" else []
    assert causes(plan, own, blocks=["t.x", "output.o"]) == expected


@pytest.mark.parametrize(("flags", "differs"), [({}, True), ({"is_live": True}, False)])
def test_an_earlier_run_differs_in_any_value_but_a_live_one(backend, flags, differs):
    earlier = begin_apply(plan_of(backend, "bob", OTHER), shared_values=hashes("old"))
    own = hashes("new")
    own["values"]["name"] |= flags
    rows = backend.server.call(
        "differing_sources",
        state=backend.name,
        runs=[earlier],
        blocks=["t.x"],
        block_texts={},
        shared_values=own,
    )
    assert rows == ([{"run_id": earlier, "cause": "value", "name": "local.acl"}] if differs else [])


@pytest.mark.parametrize(("seen_no", "is_stale"), [(1, True), (2, False), (None, False)])
def test_a_run_between_two_rounds_of_a_plan_counts(backend, seen_no, is_stale):
    apply_in_the_real_directory(backend, blocks=["t.x"], shared_values=hashes("new"))
    plan = plan_of(backend, "plan", OWN)
    assert bool(causes(plan, hashes("old") | {"seen_no": seen_no})) == is_stale


def test_a_guess_without_the_key_is_not_compared(backend, plan):
    start_colleague(backend, hashes("secret"), ["t.other"], block_texts={"t.other": "secret"})
    assert causes(plan, hashes("guess", key="other"), block_texts={"t.other": "guess"}) == []


@pytest.mark.parametrize("block", ["t.x", "t.other"])
def test_a_write_of_the_block_by_plain_terraform_counts(backend, plan, block):
    backend.post(document(2, "second")).raise_for_status()
    expected = [("object", "t.x")] if block == "t.x" else []
    assert causes(plan, hashes(), blocks=[block]) == expected


def apply_in_the_real_directory(backend, **details):
    """Change the other key as a run of kl apply that has no temporary slice."""
    run = begin_apply(backend.slice(""), lane="full-trunk-fallback", who="bob", **details)
    lock = lock_info("bob") | {"Who": "bob"}
    backend.lock(lock).raise_for_status()
    backend.post(document(2, "second"), "bob").raise_for_status()
    backend.unlock(lock).raise_for_status()
    assert backend.server.call("apply_has_saved", state=backend.name, apply_id=run)


@pytest.mark.parametrize(
    ("details", "expected"),
    [({}, [("object", "t.x")]), ({"resources_planned": 0}, [])],
    ids=["saved by terraform", "empty plan of kl"],
)
def test_a_plan_that_terraform_saved_counts_if_kl_applies_it(backend, plan, details, expected):
    apply_in_the_real_directory(backend, **details)
    assert causes(plan, hashes()) == expected


@pytest.mark.parametrize(("address", "is_stale"), [(OWN, True), ("t.other", False)])
def test_any_write_of_the_block_counts_if_terraform_applies_a_scoped_plan(
    backend, address, is_stale
):
    plan = backend.slice("plan")
    call(plan, "create_slice", writes=["t.x", "t.other"], permanent=False)
    call(plan, "narrow_slice", writes=[address], reads=[])
    apply_in_the_real_directory(backend, blocks=["t.x"], shared_values=hashes("new"))
    assert apply_is_stale(plan) == is_stale


def test_a_removal_from_the_state_applies_no_source_code(backend, plan):
    lock = lock_info("rm") | {"Operation": "state-rm"}
    backend.lock(lock).raise_for_status()
    rest = resource("x", instance({"id": "a"}, index_key="a"), type="t")
    backend.post(state(2, rest), "rm").raise_for_status()
    backend.unlock(lock).raise_for_status()
    assert causes(plan, hashes()) == []


def test_the_outputs_of_a_run_that_has_saved_are_not_checked(backend, plan):
    run = begin_apply(plan, shared_values=hashes("old"), blocks=["t.x"])
    plan.lock(lock_info("ann")).raise_for_status()
    saved = plan.get().json()
    saved["serial"] += 1
    saved["resources"][0]["instances"][0]["attributes"]["id"] = "new"
    plan.post(saved, "ann").raise_for_status()
    plan.unlock(lock_info("ann")).raise_for_status()
    start_colleague(backend, hashes("new"))

    outputs = create_plan(backend, "outputs", "output.o")
    call(outputs, "continue_scoped_apply", apply_id=run)
    assert not apply_is_stale(outputs)
