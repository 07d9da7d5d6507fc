"""An unlock without an ID releases only a plain lock that has rejected the same caller."""

import json
from uuid import uuid4

import pytest

from tests.support.servers.guarded import Guarded
from tests.support.servers.service import running_server
from tests.support.states.documents import lock_info, resource, state

PLAN = "OperationTypePlan"


@pytest.fixture
def written(backend):
    backend.post(state(1, resource("a"), resource("b"))).raise_for_status()
    return backend


def holders(backend):
    query = "select lock_id from kl.holders where state_name = %(name)s and not waits order by 1"
    return [lock_id for (lock_id,) in backend.rows(query)]


def test_the_rejection_by_an_earlier_lock_does_not_count(written):
    written.lock(lock_info("crashed"))
    assert written.lock(lock_info("plan", PLAN)).status_code == 423
    written.unlock(lock_info("crashed"))
    written.lock(lock_info("running")).raise_for_status()

    refused = written.unlock(None)
    assert refused.status_code == 409
    assert f"run: kl unlock {written.name} running" in refused.json()["message"]
    assert holders(written) == ["running"]


@pytest.mark.parametrize("sliced", [False, True])
def test_a_manual_lock_stays(written, sliced):
    client = written.slice("a", "terraform_data.a") if sliced else written
    (lock,) = written.server.call("lock_manually", state=written.name, reason="maintenance")
    assert client.lock(lock_info("plan", PLAN)).status_code == 423
    refused = client.unlock(None)
    assert refused.status_code == 409
    assert "maintenance" in refused.json()["message"]
    assert holders(written) == [lock["lock_id"]]


@pytest.mark.variant
def test_a_reservation_stays(written):
    run, wanted = str(uuid4()), [{"address_glob": "terraform_data.a", "mode": "write"}]
    written.server.call("acquire_reservations", state=written.name, apply_id=run, want=wanted)
    assert written.lock(lock_info("apply")).status_code == 423
    assert written.unlock(None).status_code == 409
    assert holders(written) == [run]


@pytest.mark.variant
def test_the_rejection_outlasts_its_place_in_the_queue(written):
    written.lock(lock_info("crashed"))
    written.lock(lock_info("plan", PLAN))
    written.server.superuser.execute("delete from kl_internal.reservations where waits")
    assert written.unlock(None).status_code == 200
    assert holders(written) == []


@pytest.mark.variant
def test_of_several_plans_only_the_named_one_is_released(written):
    for lock_id in ("crashed", "running"):
        written.lock(lock_info(lock_id, PLAN)).raise_for_status()
    assert written.lock(lock_info("apply")).json()["ID"] == "crashed"
    assert written.unlock(None).status_code == 200
    assert written.unlock(None).status_code == 409
    assert holders(written) == ["running"]


@pytest.mark.variant
def test_the_lock_of_a_slice_is_released_only_at_its_address(written):
    part = written.slice("a", "terraform_data.a")
    part.lock(lock_info("crashed"))
    assert written.lock(lock_info("plan", PLAN)).status_code == 423
    assert written.unlock(None).status_code == 409
    assert part.unlock(None).status_code == 200
    assert holders(written) == []


def test_the_id_of_a_lock_at_another_address_is_refused(written):
    written.slice("a", "terraform_data.a").lock(lock_info("crashed"))
    refused = written.unlock(lock_info("crashed"))
    assert refused.status_code == 409
    assert f"kl unlock {written.name} crashed" in refused.text
    assert holders(written) == ["crashed"]


def test_callers_differ_by_token_and_user_name_unless_they_are_one_person(newest_cluster):
    with newest_cluster.clone() as database, running_server(database, KL_AUTH="database") as server:
        guarded, backend = Guarded(server), server.backend()
        team, other, monday, tuesday = (
            guarded.token("state:read", "state:write", name=name)
            for name in ("team", "other", "sign-in 1", "sign-in 2")
        )
        server.superuser.execute(
            "update kl_internal.tokens set identity = %s where name like 'sign-in %%'",
            (json.dumps({"person": "ann@example.com"}),),
        )

        def releases(rejected, unlocking):
            backend.request("LOCK", json=lock_info("crashed"), auth=("ci", team))
            plan = lock_info(str(uuid4()), PLAN)
            assert backend.request("LOCK", json=plan, auth=rejected).status_code == 423
            is_released = backend.request("UNLOCK", auth=unlocking).is_success
            backend.request("UNLOCK", json=lock_info("crashed"), auth=("ci", team))
            return is_released

        assert releases(("ann", team), ("ann", team))
        assert not releases(("bob", team), ("ann", team))
        assert not releases(("ann", team), ("ann", other))
        assert releases(("kl", team), ("ann", team))
        assert not releases(("kl", team), ("ann", other))
        assert releases(("kl", monday), ("ann", tuesday))
