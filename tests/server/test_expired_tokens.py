"""An expired token can finish under its own lock, and do nothing else."""

import uuid
from contextlib import ExitStack
from dataclasses import replace

import httpx
import pytest
from click.testing import CliRunner

from server.commands import kld
from tests.support.servers.engine import PREFIX, ask, begin, delta
from tests.support.servers.guarded import Guarded
from tests.support.servers.service import running_server
from tests.support.states.documents import ENCRYPTED, instance, lock_info, resource, state

A, B = "terraform_data.a", "terraform_data.b"
MINE = lock_info("mine")
CHANGED = resource(
    "a",
    instance({"id": "a new secret"}, sensitive_attributes=[[{"type": "get_attr", "value": "id"}]]),
)


@pytest.fixture(scope="module", params=["main", pytest.param("placed", marks=pytest.mark.slow)])
def server(request, newest_cluster):
    with ExitStack() as stack:
        database = stack.enter_context(newest_cluster.clone())
        if request.param == "placed":
            url = stack.enter_context(newest_cluster.empty_database()).conninfo("postgres")
            words = ["environment", "place", "default/default", "--database-url", url]
            env = {"KL_DATABASE_URL": database.conninfo("postgres")}
            assert CliRunner().invoke(kld, words, env=env).exit_code == 0
        yield stack.enter_context(running_server(database, KL_AUTH="database"))


@pytest.fixture
def users(server):
    """Two clients of one state, each with its own admin token."""
    name = server.backend().name
    with ExitStack() as stack:
        clients = []
        for user in ("ann", "bob"):
            token = Guarded(server).token("admin", name=f"{user}-{name}")
            client = stack.enter_context(
                httpx.Client(base_url=server.url, auth=(user, token), timeout=60)
            )
            clients.append(replace(server, client=client).backend(name))
        assert clients[1].post(state(1, resource("a"), resource("b"))).status_code == 200
        yield clients


def expire(ann, change="expires_at = now() - interval '11 hours'"):
    query = f"update kl_internal.tokens set {change} where name = %(name)s returning id"
    assert ann.server.rows(query, name=f"ann-{ann.name}")


@pytest.mark.parametrize("document", [state(3, CHANGED), ENCRYPTED], ids=["plain", "encrypted"])
def test_it_saves_and_unlocks(users, document):
    ann, bob = users
    ann.lock(MINE)
    expire(ann)
    assert ann.post(document, "mine").status_code == 200
    assert ann.unlock(MINE).status_code == 200
    assert bob.get().json()["serial"] == 3
    assert [ann.lock(MINE).status_code, ann.post(state(4), "mine").status_code] == [401, 401]


@pytest.mark.variant
def test_it_repeats_its_own_unlock(users):
    ann, bob = users
    theirs = lock_info("theirs")
    assert bob.lock(theirs).status_code == bob.unlock(theirs).status_code == 200
    ann.lock(MINE)
    expire(ann)
    assert [ann.unlock(MINE).status_code for _ in range(2)] == [200, 200]
    assert bob.lock(lock_info("next")).status_code == 200
    assert [ann.unlock(info).status_code for info in (MINE, theirs, None)] == [200, 401, 401]
    assert bob.post(state(2), "next").status_code == 200


@pytest.mark.variant
def test_a_server_that_has_not_seen_the_token_accepts_the_save(users):
    ann, _ = users
    ann.lock(MINE)
    expire(ann)
    with running_server(ann.server.database, KL_AUTH="database") as other:
        other.client.auth = ann.server.client.auth
        assert other.backend(ann.name).post(state(2), "mine").status_code == 200
        assert other.client.post("/v1/call/address_path", json={"address": A}).status_code == 401


def test_it_can_do_nothing_else(users):
    ann, bob = users
    own = ann.slice("a", A)
    own.lock(MINE)
    document = own.get().json()
    bob.slice("b", B).lock(lock_info("other"))
    expire(ann)
    responses = [
        own.get(),
        own.post(document),
        own.unlock(None),
        own.lock(lock_info("second")),
        ann.get(),
        ann.delete(),
        ann.slice("b").post(state(9), "other"),
        ann.slice("b").unlock(lock_info("other")),
        ann.server.backend().post(state(1), "mine"),
        ann.server.backend().get(),
        ann.request("GET", f"/v1/outputs/{ann.name}"),
        ann.request("GET", f"{PREFIX}/capabilities"),
        *(
            ann.request("POST", f"/v1/call/{function}", json={})
            for function in ("list_states", "list_tokens", "checked_caller")
        ),
    ]
    assert [response.status_code for response in responses] == [401] * len(responses)
    assert ann.post(state(9), "mine").status_code == 409, "the lock covers only the slice"
    assert own.post(document | {"serial": 9, "resources": [CHANGED]}, "mine").status_code == 200


@pytest.mark.parametrize(
    "change", ["expires_at = now() - interval '12 hours'", "expires_at = now(), revoked_at = now()"]
)
def test_time_and_revocation_end_it(users, change):
    ann, _ = users
    ann.lock(MINE)
    expire(ann, change)
    assert [ann.post(state(2), "mine").status_code, ann.unlock(MINE).status_code] == [401, 401]


@pytest.mark.variant
def test_it_ends_only_its_own_apply_run(users):
    def call(user, function, **arguments):
        body = {"state": user.name, **arguments}
        return user.request("POST", f"/v1/call/{function}", json=body).status_code

    ann, bob = users
    own, other = str(uuid.uuid4()), str(uuid.uuid4())
    run = {"lane": "full-trunk-fallback", "slice": "", "actor": "a"}
    assert call(ann, "begin_scoped_apply", apply_id=own, **run) == 200
    assert call(bob, "begin_scoped_apply", apply_id=other, **run) == 200
    expire(ann)
    assert ann.post(state(2)).status_code == 401
    assert ann.get().status_code == 401
    assert call(ann, "finish_scoped_apply", apply_id=other, status="failed") == 401
    assert call(ann, "apply_has_saved", apply_id=other) == 403
    assert call(ann, "apply_has_saved", apply_id=own) == 200
    assert call(ann, "record_state_reads", reads=[]) == 200
    assert call(ann, "finish_scoped_apply", apply_id=own, status="committed") == 200
    assert call(ann, "record_state_reads", reads=[]) == 401


@pytest.mark.variant
def test_a_protocol_run_finishes(users):
    ann, bob = users
    run, other = begin(ann, A), begin(bob, B)
    expire(ann)
    run.acquire("terraform_data.c", expected=401)
    ask(ann, "apply-runs/begin", 401)
    ask(ann, f"apply-runs/{other.id}/abort", 401)
    run.ask("reservations/renew")
    run.commit(delta(CHANGED))
    run.ask("state/commit", mode="snapshot", base_serial=2, raw_state=state(3, resource("b")))
    assert run.end()["committed_serial"] == 3
