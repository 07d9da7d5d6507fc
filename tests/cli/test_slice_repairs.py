"""An object keeps its slice through repairs, or the command names the new owner."""

import json

import pytest

from tests.support.states.documents import lock_info, output, state
from tests.support.states.sliced_state import SLICES, SlicedState, new_resource

pytestmark = pytest.mark.variant

VPN, DB, NEW = (f"terraform_data.{name}" for name in ("vpn", "db", "new"))


@pytest.fixture
def teams(backend):
    sliced = SlicedState(backend)
    sliced.apply("net", new_resource("vpn"), outputs={"vpn": output("up")})
    sliced.apply("rest", new_resource("db"))
    return sliced


@pytest.fixture
def run(kl, teams, monkeypatch):
    def run_in(slice_name, line, code=0):
        monkeypatch.setenv("KL_STATE_URL", teams.backend.slice(slice_name).address)
        done = kl(*line.split())
        assert done.exit_code == code, done.err
        return (done.out.decode() + done.err).replace(teams.name, "prod")

    return run_in


def test_a_rename_keeps_the_slice_that_it_addresses(teams, run):
    assert "warning" not in run("net", f"state mv {VPN} {NEW} module.net module.core")
    assert teams.owner(NEW) == "net"
    assert teams.owner("module.core.terraform_data.base") == "net"

    handover = run("net", f"state mv {NEW} {NEW}2 -state {teams.name}")
    assert "from the slice net to the slice rest" in handover
    assert teams.owner(f"{NEW}2") == "rest"
    assert "from the slice rest to the slice net" in run("", "rollback -undo last")
    assert teams.owner(NEW) == "net"


@pytest.mark.parametrize(
    ("destination", "owner"),
    [
        (f"{DB}[1]", "rest"),
        (f"module.rest.{VPN}", "rest"),
        (f"module.rest[1].{VPN}", "rest"),
        (f"module.rest.module.inner.{VPN}", "rest"),
        (f"module.app.{VPN}", "app"),
    ],
)
def test_an_occupied_destination_decides(teams, run, destination, owner):
    for flag in ("-dry-run", ""):
        printed = run("net", f"state mv {VPN} {destination} {flag}")
        assert f"from the slice net to the slice {owner}" in printed
    assert teams.owner(destination) == owner
    assert teams.owner(DB) == "rest"


@pytest.mark.parametrize("repair", ["-undo v4", "-to v3"])
def test_restored_objects_and_outputs_return_to_their_slice(teams, run, repair):
    teams.apply("net", destroyed="vpn", outputs={})
    assert "slice" not in run("", f"rollback {repair}")
    assert teams.owner(VPN) == "net"
    assert list(teams.read("net")["outputs"]) == ["vpn"]


def test_a_move_back_from_another_state_returns_to_the_slice(teams, run):
    other = f"{teams.name}-other"
    assert "leave the slice net" in run("net", f"state mv {VPN} {VPN} -to-state {other} -create")
    back = run("", f"state mv {VPN} {VPN} -state {other} -to-state {teams.name}")
    assert "join the slice net" in back
    assert teams.owner(VPN) == "net"


@pytest.mark.parametrize("heir", ["app", "rest"])
def test_a_handover_by_removal_and_import_outlasts_a_rollback(teams, run, heir):
    (vpn,) = (block for block in teams.read("net")["resources"] if block["name"] == "vpn")
    run("net", f"state rm {VPN}")
    vpn["instances"][0]["attributes"]["input"] = "imported"
    assert teams.apply(heir, vpn) == 200
    assert f"belong to the slice {heir}, not to net" in run("net", f"rollback -to v3 {VPN}")
    assert teams.owner(VPN) == heir


@pytest.mark.parametrize(
    "line",
    [
        f"state rm {DB}",
        f"state mv {DB} {NEW}",
        f"rollback -undo v3 {DB}",
        f"state edit {DB} -patch patch",
    ],
)
def test_a_repair_warns_of_another_teams_object(run, tmp_path, line):
    (tmp_path / "patch").write_text('{"id": "other"}')
    assert "to the slice rest, not to net" in run("net", f"{line} -dry-run")
    assert "the slice" not in run("rest", line)


@pytest.mark.parametrize("locked", ["net", "rest"])
def test_no_block_joins_a_slice_during_an_apply(teams, run, locked):
    run("net", f"state rm {VPN}")
    teams.backend.slice(locked).lock(lock_info("running", Who="bob@laptop"))
    assert "bob@laptop" in run("", "rollback -undo last", 1)
    assert "bob@laptop" in run("", f"slice add -name net {DB}", 1)


def test_a_slice_is_extended_in_place(teams, run):
    serials = {name: teams.read(name)["serial"] for name in SLICES}
    assert "now has 3 objects" in run("", f"slice add -name net {DB}")
    assert (teams.owner(DB), teams.owner(VPN)) == ("net", "net")
    assert [name for name in SLICES if teams.read(name)["serial"] > serials[name]] == [
        "net",
        "rest",
    ]

    assert {VPN, DB, "output.vpn"} <= set(run("", "slice delete net").split())
    events = teams.backend.rows(
        "select kind from kl.events where state_name = %(name)s and kind ~ '_slice$'"
        " and detail ->> 'slice' = 'net' order by event_id"
    )
    assert events == [("create_slice",), ("extend_slice",), ("delete_slice",)]


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        (f"app {VPN}", 'slice "net" already contains'),
        (f"app {DB}[0]", "invalid address"),
        (f"rest {VPN}", "cannot be extended"),
        (f"typo {DB}", "not found"),
    ],
)
def test_an_extension_is_checked(run, arguments, message):
    assert message in run("", f"slice add -name {arguments}", 1)


def test_a_push_to_a_slice_names_a_block_that_leaves_it(teams, run, tmp_path):
    (tmp_path / "old").write_text(json.dumps(teams.read("net") | {"serial": 9, "resources": []}))
    assert VPN in run("net", "state push old")


def test_a_rollback_names_the_slice_to_which_an_object_had_returned(teams, run):
    run("", f"state mv {VPN} {NEW}")
    run("", f"state rm {NEW}")
    run("", "rollback -to v3")
    assert teams.owner(VPN) == "net"
    assert "from the slice net to the slice rest" in run("", "rollback -to v4")


@pytest.mark.parametrize("line", ["slice delete net", f"slice create -name db {DB}"])
def test_rest_keeps_its_addresses_during_an_apply(teams, run, line):
    rest, lock = teams.backend.slice("rest"), lock_info("running", Who="bob@laptop")
    rest.lock(lock).raise_for_status()
    document = teams.read("rest")

    assert "bob@laptop" in run("", line, 1)

    for name in ("first", "second"):  # a long apply saves several times
        document["serial"] += 1
        document["resources"].append(new_resource(name))
        rest.post(document, lock["ID"]).raise_for_status()
    assert teams.owner(VPN) == "net"

    rest.unlock(lock).raise_for_status()
    rest.lock(lock_info("planning", "OperationTypePlan")).raise_for_status()
    run("", line)
    assert teams.read("rest")["serial"] > document["serial"]


@pytest.mark.parametrize("accident", [f"rm {VPN}", f"mv {VPN} {NEW}"])
def test_a_push_of_the_whole_state_names_a_new_owner(teams, run, accident):
    run("", "state pull -o backup")
    run("net", f"state {accident}")
    printed = run("", "state push -force backup")
    assert f"{VPN} (from net to rest)" in printed
    assert DB not in printed
    run("", f"slice add -name net {VPN}")
    assert teams.owner(VPN) == "net"


def test_a_pushed_rename_names_the_new_owner(teams, run, tmp_path):
    document = teams.backend.get().json()
    (vpn,) = (block for block in document["resources"] if block["name"] == "vpn")
    vpn["name"] = "new"
    (tmp_path / "renamed").write_text(json.dumps(document))
    pushed = json.loads(run("", "state push -force -json renamed"))
    assert pushed["changed_owners"] == [{"address": NEW, "former_slice": "net", "slice": "rest"}]


def test_undoing_changes_that_recorded_no_slice(kl, backend, monkeypatch):
    backend.post(state(1, new_resource("vpn"), new_resource("db")))
    monkeypatch.setenv("KL_STATE_URL", backend.address)
    kl("state", "mv", VPN, NEW)
    kl("state", "rm", DB)
    net = backend.slice("net", NEW)

    assert kl("rollback", "-undo", "v2").exit_code == 0
    assert [block["name"] for block in net.get().json()["resources"]] == ["vpn"]
    assert b"kl slice add" in kl("rollback", "-undo", "v3").out


def test_a_move_back_says_that_it_hands_nothing_over(teams, run):
    run("net", f"state mv {VPN} {NEW}")
    assert f"stay in the slice net: {VPN}" in run("", f"state mv {NEW} {VPN}")
    assert teams.owner(VPN) == "net"


def test_a_handover_names_every_object(teams, run):
    teams.apply("net", *(new_resource(f"r{number}", "module.net") for number in range(12)))
    moved = json.loads(run("", "state mv module.net module.core -json"))
    (warning,) = moved["preview"]["warnings"]
    assert warning.count("module.core.") == 13


def test_the_advice_for_an_undo_warns_of_other_slices(teams, run):
    run("", f"state rm {VPN} {DB}")
    teams.apply("net", new_resource("vpn"))
    assert "-state prod to undo the whole change" in run("net", "rollback -undo v4", 2)
    refusal = run("net", f"rollback -undo v4 {VPN} {DB}", 1)
    assert f"to the slice rest, not to net: {DB}. To undo the rest" in refusal
