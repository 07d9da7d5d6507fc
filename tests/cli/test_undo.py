"""kl rollback -undo takes back one change, and -to names the later work that it would drop."""

import json
import shlex

import pytest

from tests.support.states.documents import ENCRYPTED, instance, resource, state

A, B, C, D = (f"terraform_data.{name}" for name in "abcd")


def thing(name, identifier=None, size=1, **fields):
    return resource(name, instance({"id": identifier or name, "size": size}, **fields))


def outputs(**values):
    return {name: {"value": value, "type": "number"} for name, value in values.items()}


@pytest.fixture
def run(at, name):
    def run_line(line, code=0):
        done = at(*line.split(), "-state", name)
        assert done.exit_code == code, done.err
        return done

    return run_line


@pytest.fixture
def stored(at, name):
    return lambda field="resources": at("state", "pull", name).json[field]


def follow(at, refused):
    done = at(*shlex.split(refused.err.split("run: kl ")[1]))
    assert done.exit_code == 0, done.err


def test_an_undo_keeps_later_work(run, put, stored):
    put(state(1, thing("a"), thing("b")))
    run(f"state rm {A} -actor alice")
    run(f"state mv {B} {C} -actor bob")
    assert f"  it also undoes v3 by bob: {B}, {C}" in run("rollback -to v1 -dry-run").lines
    assert "alice" in run(f"state history {A}").lines[2]

    run("rollback -undo v2 -dry-run")
    assert stored() == [thing("c", "b")]
    assert "to undo v2 by alice" in run("rollback -undo v2").lines[-1]
    assert stored() == [thing("a"), thing("c", "b")]
    assert f"{B} (bob, v3)" in run("rollback -undo v1", 1).err


def test_a_rollback_refuses_half_of_a_move(at, run, put, stored):
    put(state(1, thing("a")))
    run(f"state mv {A} {B}")
    run(f"state mv {B} {C}")
    follow(at, run(f"rollback -to v1 {A}", 1))
    assert stored() == [thing("a")]


@pytest.mark.variant
@pytest.mark.parametrize("address", ["", A, B])
def test_the_dependents_of_a_move_keep_later_edits(run, put, stored, address):
    put(state(1, thing("a"), thing("c", dependencies=[A]), thing("d", dependencies=[A])))
    run(f"state mv {A} {B}")
    put(
        state(
            3, thing("b", "a"), thing("c", size=2, dependencies=[B]), thing("d", dependencies=[B])
        )
    )
    assert run(f"rollback -undo v2 {address}").lines[1].split() == ["move", B, A]
    assert stored() == [
        thing("a"),
        thing("c", size=2, dependencies=[A]),
        thing("d", dependencies=[A]),
    ]


@pytest.mark.variant
def test_a_chain_of_moves_is_undone_together(run, put, stored):
    put(state(1, thing("a"), thing("b")))
    run(f"state mv {A} {B} {B} {C}")
    assert f"another object at {B}" in run(f"rollback -undo last {C}", 1).err
    run("rollback -undo last")
    assert stored() == [thing("a"), thing("b")]


@pytest.mark.variant
def test_deposed_objects_and_outputs(run, put, stored):
    both = resource(
        "a", instance({"id": "new"}), instance({"id": "a", "size": 1}, deposed="00c0ffee")
    )
    put(state(1, thing("a"), outputs=outputs(x=1, y=1)))
    put(state(2, both, outputs=outputs(x=2, y=2, z=2)))
    put(state(3, both, outputs=outputs(x=2, y=3, z=2)))
    assert b"differ from v1: output.x, output.y" in run(f"rollback -to v1 {A} -dry-run").out
    assert b"the current value stays: output.y" in run("rollback -undo v2").out
    assert stored() == [thing("a")]
    assert stored("outputs") == outputs(x=1, y=3)


@pytest.mark.variant
def test_changes_are_undone_from_the_newest(run, put, stored):
    put(*(state(size, thing("a", size=size)) for size in (1, 2, 3)))
    assert run("rollback -undo v2", 1).code == "changed_meanwhile"
    run("rollback -undo v3")
    run("rollback -undo v2")
    assert stored() == [thing("a")]


@pytest.mark.variant
def test_an_object_that_was_imported_again(run, put):
    put(state(1, thing("a")), state(2), state(3, thing("b", "a")))
    assert f"{A} is now at {B}" in run("rollback -undo v2", 1).err
    assert f"two addresses: {A} and {B}" in run(f"rollback -to v1 {A}").out.decode()


@pytest.mark.variant
def test_a_move_between_states(at, name, run, put, stored):
    other = f"{name}-other"
    put(state(1, thing("a")))
    run(f"state mv {A} {B} -to-state {other} -create")
    assert f"the state {other} " in run("rollback -to v1 -dry-run").out.decode()
    refused = run("rollback -undo last", 1)
    assert refused.err.split(";")[1] in at("rollback", "-undo=last", "-state", other).err
    follow(at, refused)
    assert stored() == [thing("a")]


@pytest.mark.variant
def test_refused_references(run, put):
    put(state(1, thing("a")), state(2), ENCRYPTED, state(4, thing("b")), state(5))
    for reference in ("previous", "current", "@1", "2", "12345678", "2026-01-01"):
        assert "does not name a change" in run(f"rollback -undo {reference}", 1).err
    run("rollback -undo last -to v1", 2)
    assert run(f"rollback -undo last {D}", 1).code == "address_not_found"
    assert "OpenTofu encrypted" in run("rollback -undo v2", 1).err
    assert "see: kl history" in run("rollback -undo v9", 1).err


@pytest.mark.variant
def test_a_pruned_change_is_refused(name, place, run, put):
    put(state(1, thing("a")), state(2))
    with place.database.connect("postgres") as conn:
        conn.execute("select kl.prune_state(%s, '0 seconds', p_apply => true)", (name,))
    assert "v1, which kl prune removed" in run("rollback -undo v2", 1).err


@pytest.mark.variant
def test_the_safer_command_keeps_to_the_given_addresses(run, put):
    put(state(1, thing("a")), state(2, thing("a", dependencies=[B]), thing("b")))
    put(state(3, thing("b")))
    assert b"-undo" not in run(f"rollback -to v1 {A} -dry-run").out
    put(state(4, thing("a", "again"), thing("b")))
    assert f"-undo v3 {A} -dry-run" in run(f"rollback -to v1 {A} -dry-run").out.decode()


@pytest.mark.variant
def test_the_objects_that_an_undo_forgets_are_named(run, put):
    put(state(1, thing("a")), state(2, thing("a"), thing("b")))
    assert f"Terraform forgets them: {B}" in run("rollback -undo last -dry-run").out.decode()


@pytest.mark.variant
def test_a_later_move_of_the_module_is_named(run, put):
    put(state(1, *(thing(name) | {"module": "module.old"} for name in "ab")))
    run(f"state rm module.old.{A}")
    assert b"siblings" not in run("rollback -undo v2 -dry-run").out
    run("state mv module.old module.new")
    assert f"move them too: module.old.{A}" in run("rollback -undo v2").out.decode()


@pytest.mark.variant
def test_a_value_that_is_back_does_not_block_the_rest(run, put, stored):
    put(state(1, thing("a"), thing("b")), state(2, thing("a", size=0)), state(3, thing("a")))
    run("rollback -undo v2")
    assert stored() == [thing("a"), thing("b")]


@pytest.mark.variant
def test_the_new_address_of_a_move_alone_warns(run, put):
    put(state(1, thing("a")), state(2, thing("b", "a")))
    assert f"its addresses: {A} and {B}" in run(f"rollback -to v1 {B} -dry-run").out.decode()
    assert b"forgets" not in run(f"rollback -to v1 {A} {B}").out


@pytest.mark.variant
def test_the_advice_after_a_rollback_brings_later_work_back(run, put, stored):
    put(state(1, thing("a")), state(2), state(3, thing("b")))
    assert b"take this back with -undo v4, and then use" in run("rollback -to v1").out
    run("rollback -undo v4")
    run("rollback -undo v2")
    assert stored() == [thing("a"), thing("b")]


def test_a_blocked_undo_prints_the_command_for_the_rest(at, run, put, stored):
    put(
        state(1, thing("a"), thing("b"), thing("c"), outputs=outputs(size=1)),
        state(2, outputs=outputs(size=2)),
        state(3, thing("a", "recreated"), thing("d", "b"), outputs=outputs(size=2)),
    )
    assert run("rollback -undo v2 -dry-run", 1).err.endswith(f"v2 output.size {C} -dry-run\n")
    follow(at, run("rollback -undo v2", 1))
    assert stored() == [thing("a", "recreated"), thing("c"), thing("d", "b")]
    assert stored("outputs") == outputs(size=1)


@pytest.mark.variant
def test_the_rest_of_an_undo_omits_a_whole_chain_of_moves(run, put):
    put(state(1, thing("a"), thing("b"), thing("d")))
    run(f"state mv {A} {B} {B} {C} {D} {D}2")
    put(state(3, thing("b", "a"), thing("c", "b", size=2), thing("d2", "d")))
    assert run("rollback -undo v2", 1).err.endswith(f"-undo v2 {D}\n")
    assert "the rest" not in run(f"rollback -undo v2 {B}", 1).err


@pytest.mark.variant
def test_an_undo_names_exchanged_ids_and_remaining_outputs(run, put):
    marks = [[{"type": "get_attr", "value": "id"}]]
    for serial in (1, 2):
        secret = thing("b", f"hunter-{serial}", sensitive_attributes=marks)
        put(state(serial, thing("a", f"vol-{serial}"), secret, outputs=outputs(size=serial)))
    narrowed = run(f"rollback -undo v2 {A} -dry-run").lines
    assert f"  {A}: Terraform forgets vol-2, and manages vol-1 again" in narrowed
    assert "  these outputs still differ from v1: output.size" in narrowed

    whole = run("rollback -undo v2").out.decode()
    assert f"{B}: Terraform forgets" in whole
    assert "hunter" not in whole
    assert "still differ" not in whole


def test_a_push_names_the_removed_objects_and_the_undo(at, run, put, stored, tmp_path):
    before = [thing("a"), thing("b"), thing("c")]
    put(state(1, *before))
    (tmp_path / "old").write_text(json.dumps(state(2, thing("a", size=2), thing("b", "other"))))
    pushed = run("state push old")
    assert pushed.err.splitlines()[:3] == [
        "kl: warning: the push has removed 2 objects:",
        f"kl:   {B} (another object has its address)",
        f"kl:   {C}",
    ]
    assert run("state push old").err == ""
    follow(at, pushed)
    assert stored() == before
    removed = run("state push old -force -json").json["removed"]
    assert [item["address"] for item in removed] == [B, C]
