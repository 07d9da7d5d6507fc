"""The state engine protocol from its first request to its last, and what it refuses."""

import uuid
from concurrent.futures import ThreadPoolExecutor
from typing import Any
from uuid import uuid4

import pytest

from tests.support.servers.engine import PREFIX, Run, ask, begin, block, delta, node
from tests.support.servers.service import Backend
from tests.support.states.documents import Json, instance, lock_info, resource, state

PRIMARY = "module.database.aws_db_instance.primary"
GROUP = "module.database.aws_db_parameter_group.primary"
LEGACY = "module.database.aws_db_option_group.legacy"
KEY, FIREWALL = "aws_kms_key.main", "aws_security_group.db"
CONTRACT = {
    "fetch_addresses": [PRIMARY, KEY, FIREWALL],
    "write_addresses": [PRIMARY],
    "read_addresses": [KEY, FIREWALL],
    "config_required_nodes": [GROUP],
    "removed_config_nodes": [LEGACY],
    "missing_from_state": [GROUP],
    "undeployed_candidates": [GROUP],
    "unknown_missing_from_state": [],
    "reservation_candidates": [
        {"address_glob": PRIMARY, "mode": "write"},
        {"address_glob": GROUP, "mode": "write"},  # otherwise somebody else could create it
        {"address_glob": KEY, "mode": "read"},
        {"address_glob": FIREWALL, "mode": "read"},
    ],
    "confidence": "safe",
    "notes": [],
    "culprits": [],
}


@pytest.fixture
def example(backend: Backend) -> Backend:
    """The state of the protocol's example."""
    needs = block(PRIMARY, needs=[KEY, FIREWALL])
    assert backend.post(state(47, block(KEY), block(FIREWALL), needs)).status_code == 200
    return backend


def test_the_whole_exchange(example: Backend) -> None:
    can = example.request("GET", f"{PREFIX}/capabilities").json()
    assert (can["protocol"], can["version"]) == ("state-engine", "v1")
    assert all(can["capabilities"].values())
    expanded = ask(
        example,
        "scope/expand",
        selectors=[
            {"kind": "resource_address", "value": PRIMARY},
            {"kind": "module_prefix", "value": "module.database"},
        ],
        client_context={
            "explicit_write_candidates": [PRIMARY],
            "explicit_read_candidates": [KEY],
            "undeployed_config_candidates": [GROUP],
            "removed_config_candidates": [LEGACY],
            "config_nodes": [node(GROUP, KEY)],
        },
    )
    assert expanded["scope_contract"] == CONTRACT
    assert expanded["realized_write_closure"] == [PRIMARY]
    addresses = CONTRACT["fetch_addresses"]
    fetched = ask(example, "state/slice", addresses=addresses, base_serial=expanded["serial"])
    assert {o["address"] for o in fetched["slice"]["resources"]} == {PRIMARY, KEY, FIREWALL}

    begun = ask(example, "apply-runs/begin", actor="alice@kl", source_serial=47, info={"mode": "x"})
    assert (begun["actor"], begun["status"], begun["source_serial"]) == ("alice@kl", "running", 47)
    run = Run(example, begun["id"])
    want = CONTRACT["reservation_candidates"]
    held = run.ask("reservations/acquire", holder="alice@kl", lease_seconds=900, want=want)
    assert held["ok"] is True
    locked = run.ask("terraform-lock/acquire", holder="alice@kl", scope_summary=[PRIMARY])
    assert locked == {"ok": True, "lock_id": f"state-engine-{run.id}"}
    plain = example.lock(lock_info("plain"))
    told = plain.json()
    assert (plain.status_code, told["Who"], told["Info"]) == (423, "alice@kl", PRIMARY)
    # Old versions of Terraform show only the ID.
    assert told["ID"].startswith(f"alice@kl (state engine write, run {run.id}) holds {PRIMARY}")

    done = run.commit(delta(block(PRIMARY)), 47)
    status = example.request("GET", f"{PREFIX}/apply-runs/{run.id}/status").json()
    assert (status["status"], status["to_version_id"]) == ("running", done["new_version_id"])
    counts = {"resources_planned": 1, "resources_applied": 1}
    ended = run.ask(f"apply-runs/{run.id}/finish", status="committed", committed_serial=9, **counts)
    assert (ended["status"], ended["committed_serial"]) == ("committed", 48)
    assert run.ask("reservations/release") == {"ok": True, "released": 0}
    assert run.ask("terraform-lock/release") == {"ok": True, "lock_id": None}
    assert example.lock(lock_info("plain")).status_code == 200


def test_every_form_of_a_name_is_one_state(example: Backend) -> None:
    found = ask(example, "state/resolve")
    forms: list[Json] = [
        {"state": found["state"]},
        {"state_url": f"https://h/x/v1/states/{found['state'].replace('/', '%2F')}?a=1"},
        {name: found[name] for name in ("workspace_id", "env_public_id", "state_name")},
    ]
    for form in forms:
        answer = example.request("POST", f"{PREFIX}/state/resolve", json=form)
        assert answer.json() == found
    begun = example.request(
        "POST", f"{PREFIX}/apply-runs/begin", json={"state_id": found["state_id"]}
    )
    assert begun.json()["state_id"] == found["state_id"]
    ask(example, "state/resolve", 404, state="typo")


@pytest.mark.parametrize(
    ("path", "members", "pointer"),
    [
        ("state/resolve", {"state": None}, "/state"),
        ("state/resolve", {"state": 1}, "/state"),
        ("state/resolve", {"state": "a\0"}, "/state"),
        ("state/resolve", {"state_url": "https://h/v1/states/a"}, "/state"),
        ("state/resolve", {"state": None, "state_url": "https://h/nothing"}, "/state_url"),
        ("state/resolve", {"state": None, "state_name": "a"}, "/workspace_id"),
        ("apply-runs/begin", {"info": []}, "/info"),
        ("reservations/acquire", {"want": []}, "/apply_id"),
        ("reservations/acquire", {"apply_id": str(uuid4()), "want": [{}]}, "/want/0/address_glob"),
        ("scope/expand", {"selectors": [{"kind": "x", "value": "y"}]}, "/selectors/0/kind"),
        (
            "scope/expand",
            {"client_context": {"removed_config_candidates": ["a.b", "a"]}},
            "/client_context/removed_config_candidates/1",
        ),
        ("state/slice", {"addresses": ["aws_x.a", "aws_x"]}, "/addresses/1"),
        ("resource-remove/apply", {}, "/addresses"),
        ("resource-remove/apply", {"address": "x"}, "/address"),
        ("resource-move/apply", {"address": KEY, "to": "x"}, "/to"),
        ("resource-move/apply", {"moves": [{"address": KEY, "to": "x"}]}, "/moves/0/to"),
        ("terraform-lock/release", {}, "/apply_id"),
        ("state/commit", {"apply_id": str(uuid4())}, "/delta"),
        ("state/commit", {"apply_id": str(uuid4()), "mode": "snapshot"}, "/raw_state"),
        ("state/commit", {"apply_id": str(uuid4()), "raw_state": state()}, "/write_set"),
        (
            "state/commit",
            {"apply_id": str(uuid4()), "delta": delta(resource("a", {"status": "odd"}))},
            "/delta/resources",
        ),
    ],
)
def test_a_wrong_member_is_named_by_its_pointer(
    example: Backend, path: str, members: Json, pointer: str
) -> None:
    refused = ask(example, path, 400, **members)
    assert (refused["error"], refused["details"]["pointer"]) == ("invalid_request", pointer)


@pytest.mark.parametrize("body", [b"x", b"[]", b"\xff", b"{}{}", b'{"x":' + b"[" * 100_000])
def test_what_is_no_json_object_is_refused(backend: Backend, body: bytes) -> None:
    for path in ("state/resolve", "state/commit"):
        answer = backend.request("POST", f"{PREFIX}/{path}", content=body)
        assert (answer.status_code, answer.json()["error"]) == (400, "invalid_request")


@pytest.mark.variant
def test_waiting_ends_when_others_are_done(example: Backend) -> None:
    ann, bob = begin(example, KEY), begin(example, actor="bob@kl")
    with ThreadPoolExecutor() as pool:
        waiting = pool.submit(bob.acquire, KEY, wait_seconds=60)
        # A later request does not overtake it.
        carol = begin(example, actor="carol@kl")
        while not any(c["waits"] for c in carol.acquire(KEY, expected=409)["conflicts"]):
            assert not waiting.done()
        ann.end()
        assert waiting.result(60)["ok"] is True
    assert carol.acquire(KEY, expected=409, wait_seconds=1)["conflicts"][0]["apply_id"] == bob.id


@pytest.mark.variant
def test_a_conflict_with_kl_apply_names_its_run(example: Backend) -> None:
    apply_id = str(uuid.uuid4())
    example.server.call(
        "begin_scoped_apply",
        state=example.name,
        apply_id=apply_id,
        lane="full-trunk-fallback",
        slice="",
        actor="ann",
        who="ann@laptop",
    )
    example.lock(lock_info("of-kl-apply", Who="ann@laptop")).raise_for_status()
    [conflict] = begin(example).acquire(KEY, expected=409)["conflicts"]
    assert conflict["apply_id"] == apply_id
    listed = "select apply_id::text from kl.resource_reservations where state_name = %(name)s"
    assert example.rows(listed) == [(apply_id,)]


def test_a_plain_terraform_and_a_run_see_each_other(example: Backend) -> None:
    example.lock(lock_info("plain", Who="ann@laptop"))
    run = begin(example)
    [conflict] = run.acquire(KEY, expected=409)["conflicts"]
    expected = {"address_glob": "*", "holder": "ann@laptop", "apply_id": None, "expires_at": None}
    assert conflict.items() >= expected.items()
    example.unlock(lock_info("plain"))
    run.acquire(f"read {KEY}")
    assert example.lock(lock_info("plain")).status_code == 200, "the run only reads"
    example.unlock(lock_info("plain"))
    run.acquire(PRIMARY)
    document = state(48, resource("a", instance()))
    assert [example.post(document).status_code, example.delete().status_code] == [423, 423]
    run.end()
    assert example.post(document).status_code == 200


@pytest.mark.variant
def test_terraform_can_lock_a_slice_beside_a_run(example: Backend) -> None:
    example.server.call("create_slice", state=example.name, slice="key", writes=[KEY])
    begin(example, FIREWALL)
    assert example.slice("key").lock(lock_info("beside")).status_code == 200
    assert example.slice("rest").lock(lock_info("overlapping")).status_code == 423


def test_runs_are_listed_newest_first(example: Backend) -> None:
    runs = [begin(example).id for _ in range(3)]

    def page(**members: Any) -> list[str]:  # noqa: ANN401
        return [run["id"] for run in ask(example, "apply-runs/list", **members)["apply_runs"]]

    assert page() == runs[::-1]
    assert page(limit=1, before=runs[2]) == [runs[1]]
