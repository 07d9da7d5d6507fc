"""kl lock and kl unlock -all."""

from concurrent.futures import ThreadPoolExecutor

import pytest

from tests.support.processes.waiting import wait_for
from tests.support.states.documents import lock_info, resource, state

REASON = "maintenance until noon"


@pytest.fixture
def prod(service):
    """A state with an object. No lock of another test remains."""
    service.superuser.execute("delete from kl_internal.reservations")
    backend = service.backend()
    backend.post(state(1, resource("a"), resource("b"))).raise_for_status()
    return backend


def test_the_lock_stops_everybody_and_shows_its_reason(at, prod):
    assert at("lock", prod.name, "-reason", REASON).lines == [f"{prod.name}: locked"]

    refused = prod.lock(lock_info("run", "OperationTypePlan"))
    assert refused.status_code == 423
    assert REASON in refused.json()["ID"]  # older releases of Terraform show only this field
    assert prod.post(state(2)).status_code == 423
    assert REASON in at("state", "rm", "-state", prod.name, "terraform_data.a").err
    assert REASON in at("status", prod.name).out.decode()
    (event,) = [detail for kind, detail in prod.events() if kind == "lock"]
    assert event["lock"]["Info"] == REASON

    again = at("lock", prod.name, "-reason", "other")
    assert again.exit_code == 0
    assert REASON in again.lines[0]
    assert at("unlock", prod.name).exit_code == 0
    assert prod.lock(lock_info("run", "OperationTypePlan")).status_code == 200


@pytest.mark.variant
def test_the_slices_of_a_locked_state_stay_as_they_are(here, prod):
    prod.slice("part", "terraform_data.a")
    here("lock", prod.name, "-reason", REASON)
    for words in (("create", "-name", "other", "terraform_data.b"), ("delete", "part")):
        refused = here("slice", *words, "-state", prod.name)
        assert refused.exit_code == 1
        assert REASON in refused.err


@pytest.mark.variant
def test_an_old_lock_is_never_called_stale(here, prod):
    server = prod.server
    here("lock", prod.name, "-reason", REASON)
    server.superuser.execute("update kl_internal.reservations set created_at = '2020-01-01'")

    (check,) = [row for row in server.call("health_checks") if row["name"] == "locks"]
    assert check["status"] == "ok"
    assert REASON in check["message"]
    page = server.client.get("/ui/held").text
    assert REASON in page
    assert "kl unlock" not in page
    metrics = server.client.get("/metrics").text
    assert f'kilolock_state_locks{{kind="manual",state="{prod.name}"}} 1' in metrics
    assert 'kind="terraform"' not in metrics


@pytest.mark.variant
def test_all_names_the_states_that_runs_hold_and_leaves_their_locks(at, prod):
    busy = prod.server.backend()
    busy.post(state(1, resource("a"))).raise_for_status()
    part = busy.slice("part", "terraform_data.a")
    part.lock(lock_info("run")).raise_for_status()

    done = at("lock", "-all", "-reason", REASON)
    assert done.exit_code == 1
    assert f"{prod.name}: locked" in done.lines
    assert f"{busy.name}: not locked" in done.err
    assert f"kl unlock {busy.name} run" in done.err

    (line,) = [line for line in at("unlock", "-all").lines if line.startswith(prod.name)]
    assert line.endswith(f" had locked it: {REASON}")
    assert prod.server.rows("select lock_id from kl.state_locks") == [("run",)]


def test_a_name_without_a_state_needs_new(here, prod):
    new = prod.server.backend()
    refused = here("lock", prod.name, "a//b", new.name, "-reason", REASON, "-lock-timeout=1h")
    assert refused.exit_code == 1
    assert "a//b: not locked: invalid state name" in refused.err
    assert "add -new" in refused.err
    assert f"{prod.name}: not locked" in refused.err
    assert prod.server.rows("select from kl.state_locks") == []

    assert here("lock", new.name, "-new", "-reason", REASON).lines == [f"{new.name}: locked"]
    assert new.lock(lock_info("first")).status_code == 423


def test_unlock_all_names_each_holder_and_reason(here, prod):
    info = lock_info("freeze", "kl lock", Who="carol", Info="never apply")
    prod.lock(info).raise_for_status()
    released = here("unlock", "-all")
    assert released.lines == [f"{prod.name}: unlocked: carol had locked it: never apply"]


@pytest.mark.variant
def test_a_failure_releases_only_the_new_locks(here, prod):
    busy, frozen = prod.server.backend(), prod.server.backend()
    for backend in (busy, frozen):
        backend.post(state(1)).raise_for_status()
    busy.lock(lock_info("run")).raise_for_status()
    here("lock", frozen.name, "-reason", "older")

    done = here("lock", prod.name, frozen.name, busy.name, "-reason", REASON, "-lock-timeout=1s")
    assert done.exit_code == 1
    assert f"{prod.name}: not locked" in done.err
    locked = prod.server.rows("select state_name from kl.state_locks")
    assert sorted(locked) == sorted([(busy.name,), (frozen.name,)])


@pytest.mark.variant
def test_it_waits_for_a_run(here, prod):
    other = prod.server.backend()
    other.post(state(1)).raise_for_status()
    prod.lock(lock_info("run")).raise_for_status()

    def end_the_run():
        # kl locks the second state after it has tried the first one.
        wait_for(lambda: other.rows("select from kl.holders where state_name = %(name)s"))
        prod.unlock(lock_info("run")).raise_for_status()

    with ThreadPoolExecutor() as pool:
        pool.submit(end_the_run)
        done = here("lock", prod.name, other.name, "-reason", REASON, "-lock-timeout=2m")
    assert done.lines == [f"{prod.name}: locked", f"{other.name}: locked"]
    assert f"{prod.name}: waiting" in done.err


@pytest.mark.variant
def test_queued_requests_do_not_go_first(here, prod):
    prod.lock(lock_info("running")).raise_for_status()
    assert prod.lock(lock_info("queued", Who="bob")).status_code == 423
    prod.unlock(lock_info("running")).raise_for_status()
    assert here("lock", prod.name, "-reason", REASON).exit_code == 0
    assert prod.lock(lock_info("queued", Who="bob")).status_code == 423


@pytest.mark.variant
def test_a_narrow_token_is_told_what_it_has_left_out(prod):
    query = "select token from kl.create_token('t', '{state:read,state:write}', null, 'team/')"
    ((token,),) = prod.server.rows(query)
    with prod.server.database.rolled_back("kl_server") as conn:
        conn.execute("select set_config('kl.token', %s, true)", (token,))
        rows = conn.execute("select name, outcome from kl.lock_all_manually('why')").fetchall()
    assert rows == [(None, "failed")]


@pytest.mark.variant
@pytest.mark.parametrize(
    ("words", "exit_code"),
    [
        (("lock", "-reason", "why"), 2),
        (("lock", "a", "-all", "-reason", "why"), 2),
        (("lock", "a"), 2),
        (("lock", "-all", "-new", "-reason", "why"), 2),
        (("lock", "a?slice=b", "-new", "-reason", "why"), 2),
        (("lock", "a", "-reason", " "), 1),
        (("lock", "-all", "-reason", "two\nlines"), 1),
        (("unlock", "a", "-all"), 2),
    ],
)
def test_wrong_usage_locks_nothing(here, prod, words, exit_code):
    assert here(*words).exit_code == exit_code
    assert prod.server.rows("select from kl.state_locks") == []
