"""Where the access of a caller ends: at another environment, another slice, or the expiry."""

import json
from uuid import uuid4

import psycopg
import pytest

from tests.support.servers.callers import act, new_environment, new_token, refused, value
from tests.support.servers.writing import put
from tests.support.states.documents import LINEAGE, lock_info, resource, state

READ_AND_WRITE = ("state:read", "state:write")


@pytest.fixture(scope="module")
def estate(cluster):
    """The states "a" and "b", and a namesake of "a" in another environment.

    Only the first has the slice "team".
    """
    with cluster.clone() as database:
        with database.connect("postgres") as root:
            other = new_environment(root, "other")
            for name in ("a", "b", f"{other}/a"):
                put(database, name, state(1, resource("a"), resource("b")))
            root.execute("select kl.create_slice('a', 'team', '{terraform_data.a}')")
        yield database, other


@pytest.fixture
def other(estate):
    """The prefix of the other environment's states."""
    return estate[1]


@pytest.fixture
def conn(estate):
    """A superuser's session, so that a test can create roles and let tokens expire."""
    with estate[0].rolled_back("postgres") as session:
        act(session, auth="open")
        yield session


def call(conn, function, **arguments):
    return value(conn, "select kl.call(%s, %s)", function, json.dumps(arguments))


def access(conn, name, permission="state:read"):
    """Return "ok", or the SQLSTATE of the refusal."""
    try:
        with conn.transaction():
            conn.execute("select kl.require_access(%s, %s)", (name, permission))
    except psycopg.Error as exc:
        return exc.sqlstate
    return "ok"


def listed_states(conn):
    return {name for (name,) in conn.execute("select state_name from kl.states")}


def log_in(conn, member_of):
    """Go on as a new role, in a session that no server has opened."""
    act(conn, auth="")
    conn.execute(f"create role kl_test_caller in role {member_of}".encode())
    conn.execute("set local session authorization kl_test_caller")


@pytest.fixture
def unsliced(conn):
    """Let the whole of "a" take applies."""
    call(conn, "delete_slice", state="a", slice="team")


def lock(conn, name, lock_id="mine", slice_name=""):
    return call(conn, "lock_state", state=name, slice=slice_name, lock_info=lock_info(lock_id))


def begin_apply(conn, name):
    run = {"state": name, "apply_id": str(uuid4())}
    call(conn, "begin_scoped_apply", **run, lane="full-trunk-fallback", slice="", actor="ann")
    return run


def expire(conn):
    conn.execute("update kl_internal.tokens set expires_at = now() - interval '1 hour'")


@pytest.fixture
def writer(conn):
    """The token with which the session acts."""
    token = new_token(conn, *READ_AND_WRITE)
    act(conn, token)
    return token


def test_an_environment_is_found_only_in_its_workspace(conn, other):
    third = new_environment(conn, "third")
    mixed = f"{third.split('/')[0]}/{other.split('/')[1]}"
    assert access(conn, f"{other}/a") == "ok"
    assert access(conn, f"{mixed}/a") == "KL206"


def test_views_show_only_the_environment_of_a_token(conn, other):
    act(conn, new_token(conn, "state:view", environment=other))
    assert value(conn, "select count(*) from kl.states") == 1


def test_views_show_no_deleted_state(conn):
    call(conn, "delete_state", state="b")
    assert value(conn, "select count(*) from kl.resources where state_name = 'b'") == 0


def test_provider_schemas_need_the_permission_to_view(conn):
    schema = {"source": "example.com/acme/acme", "hash": "1", "provider": {}, "resources": {}}
    call(conn, "cache_provider_schema", **schema)
    for permission, count in (("state:view", 1), ("state:write", 0)):
        act(conn, new_token(conn, permission, name=permission))
        assert value(conn, "select count(*) from kl.provider_schemas") == count


def test_a_token_without_limits_lists_the_unmanaged_objects_of_any_environment(conn, other):
    act(conn, new_token(conn, "state:view"))
    assert call(conn, "list_unmanaged", environment=other) == []


def test_only_a_token_without_limits_runs_queries(conn, other):
    act(conn, new_token(conn, "state:view"))
    conn.execute("select kl.require_query()")
    act(conn, new_token(conn, "state:view", environment=other))
    with refused(conn, "KL102"):
        conn.execute("select kl.require_query()")


def test_the_role_for_secrets_needs_no_other_role(conn):
    log_in(conn, "kl_secrets")
    assert value(conn, "select kl.reveal('a', 'terraform_data.a')") == {"id": "a"}


def test_a_role_without_permissions_is_not_asked_for_a_token(conn):
    conn.execute("grant usage on schema kl to pg_monitor")
    conn.execute("grant execute on function kl.require_access to pg_monitor")
    log_in(conn, "pg_monitor")
    assert access(conn, "a") == "KL102"


@pytest.mark.parametrize(
    ("role", "states"), [("kl_server", {"b"}), ("kl_owner", {"b"}), ("kl_analyst", {"a", "b"})]
)
@pytest.mark.parametrize("form", ["%s::text", "(%s::kl_internal.access_grant[])[1]::text"])
def test_only_a_server_or_the_owner_passes_on_a_checked_caller(conn, role, states, form):
    """A server sends a list of grants to a replica, and postgres_fdw sends a single grant."""
    act(conn, new_token(conn, "state:read", state_prefix="b"))
    checked = value(conn, "select kl.checked_caller()")
    conn.execute(f"select set_config('kl.caller', {form}, true)".encode(), (checked,))
    log_in(conn, role)
    assert listed_states(conn) & {"a", "b"} == states
    assert value(conn, "select count(*) from kl.resources_at('b')") == 2


def test_a_slice_token_needs_its_slice_in_that_very_state(conn, other):
    call(conn, "create_slice", state="b", slice="another", writes=["terraform_data.a"])
    act(conn, new_token(conn, "state:read", slice="team"))
    assert access(conn, "a") == "ok"
    assert access(conn, "b") == "KL102"
    assert access(conn, f"{other}/a") == "KL102"


def test_the_slice_of_a_deleted_state_gives_no_access(conn):
    call(conn, "delete_state", state="a")
    act(conn, new_token(conn, "state:read", slice="team"))
    assert access(conn, "a") == "KL102"


@pytest.mark.parametrize(
    ("limit", "query", "reason"),
    [
        ({"slice": "team"}, "select from kl.states", 'only the slice "team"'),
        ({"slice": "team"}, "select kl.read_state('a')", 'only the slice "team"'),
        ({"slice": "team"}, "select kl.read_state('b', p_slice => 'team')", "have the slice"),
        ({"state_prefix": "a"}, "select kl.read_state('b')", "may not use this state"),
        ({}, "select kl.delete_state('b')", "does not have the permission"),
    ],
)
def test_a_refusal_names_the_limit(conn, limit, query, reason):
    act(conn, new_token(conn, "state:read", **limit))
    with pytest.raises(psycopg.Error, match=reason):
        conn.execute(query)


def test_views_ignore_a_grant_for_a_slice(conn):
    grants = [
        {"permissions": ["state:read"], "slice": "team"},
        {"permissions": ["state:read"], "state_prefix": "b"},
    ]
    (made,) = call(conn, "create_token", name="mixed", grants=grants)
    act(conn, made["token"])
    assert listed_states(conn) == {"b"}


def test_an_expired_token_that_only_reads_has_nothing_to_finish(conn):
    act(conn, new_token(conn, "state:read", lifetime="-1 hour"))
    with refused(conn, "KL101"):
        conn.execute("select kl.touch_token(p_finishing => true)")


@pytest.mark.usefixtures("unsliced", "writer")
@pytest.mark.parametrize("start", [lock, begin_apply])
def test_an_expired_token_finishes_only_in_the_state_of_its_apply(conn, other, start):
    start(conn, "a")
    expire(conn)
    assert access(conn, "a", "finish") == "ok"
    assert access(conn, "b", "finish") == "KL101"
    assert access(conn, f"{other}/a", "finish") == "KL101"


@pytest.mark.usefixtures("unsliced", "writer")
def test_an_expired_token_reads_only_an_empty_state_that_it_has_locked(conn):
    lock(conn, "a")
    lock(conn, "locked")
    begin_apply(conn, "unlocked")
    expire(conn)
    assert access(conn, "locked", "outputs:read") == "ok"
    assert access(conn, "locked", "state:write") == "KL101"
    assert access(conn, "unlocked", "outputs:read") == "KL101"
    assert access(conn, "a", "outputs:read") == "KL101"


@pytest.mark.usefixtures("unsliced")
def test_an_expired_token_needs_more_than_a_place_in_the_queue(conn, writer):
    act(conn, auth="open")
    lock(conn, "a", "theirs")
    begin_apply(conn, "a")
    act(conn, writer)
    assert lock(conn, "a")["ID"] == "theirs"
    expire(conn)
    assert access(conn, "a", "finish") == "KL101"


@pytest.mark.usefixtures("unsliced", "writer")
def test_an_expired_token_has_nothing_to_finish_in_a_deleted_state(conn):
    begin_apply(conn, "a")
    call(conn, "delete_state", state="a")
    expire(conn)
    assert access(conn, "a", "finish") == "KL101"


@pytest.mark.usefixtures("writer")
def test_an_expired_token_renews_the_lease_of_its_run(conn):
    run = str(uuid4())
    want = [{"address_glob": "*", "mode": "write"}]
    call(conn, "acquire_reservations", state="a", apply_id=run, want=want)
    expire(conn)
    assert call(conn, "renew_reservations", apply_id=run)["ok"] is True


@pytest.mark.usefixtures("unsliced", "writer")
def test_an_expired_token_records_results_only_during_its_kl_apply(conn):
    results = {"state": "a", "modules": {}, "providers": {}}
    call(conn, "record_inventory", **results)
    lock(conn, "a")
    run = begin_apply(conn, "a")
    expire(conn)
    call(conn, "record_inventory", **results)
    call(conn, "finish_scoped_apply", **run, status="committed")
    with refused(conn, "KL101"):
        call(conn, "record_inventory", **results)


@pytest.mark.usefixtures("unsliced", "writer")
def test_an_expired_token_releases_a_reused_lock_id_and_may_repeat_that(conn):
    lock(conn, "a")
    call(conn, "unlock_state", state="a", lock_id="mine")
    lock(conn, "a")
    lock(conn, "b", "another")
    expire(conn)
    for _ in range(2):
        call(conn, "unlock_state", state="a", lock_id="mine")
    act(conn, auth="open")
    assert lock(conn, "a", "next") is None


@pytest.mark.usefixtures("unsliced")
def test_an_unlock_is_a_retry_only_for_the_same_caller(conn, writer):
    act(conn, auth="open")
    lock(conn, "a", "old")
    call(conn, "unlock_state", state="a", lock_id="old")
    lock(conn, "a", "new")
    call(conn, "unlock_state", state="a", lock_id="old")
    act(conn, writer)
    with refused(conn, "KL304"):
        call(conn, "unlock_state", state="a", lock_id="old")


@pytest.mark.usefixtures("unsliced")
def test_an_unlock_is_a_retry_only_for_a_day(conn):
    lock(conn, "a", "old")
    call(conn, "unlock_state", state="a", lock_id="old")
    conn.execute("set local session_replication_role = replica")  # a trigger protects the events
    conn.execute("update kl_internal.events set occurred_at = now() - interval '25 hours'")
    lock(conn, "a", "new")
    with refused(conn, "KL304"):
        call(conn, "unlock_state", state="a", lock_id="old")


def empty_state(conn, name, source, lock_id=None):
    """Upload a document without objects."""
    query = "select kl.write_state(%s, 2, %s, '1.11.4', '{}', '{}', %s, p_lock_id => %s)"
    conn.execute(query, (name, LINEAGE, source, lock_id))


def test_only_an_administrator_may_call_an_upload_an_apply(conn):
    act(conn, new_token(conn, *READ_AND_WRITE))
    with refused(conn, "KL102"):
        empty_state(conn, "b", source="apply")
    empty_state(conn, "b", source="import")


def test_the_actor_of_an_upload_comes_before_the_who_of_its_lock(conn):
    call(conn, "lock_state", state="b", lock_info=lock_info("ours", Who="runner"))
    conn.execute("select set_config('kl.actor', 'ann', true)")
    empty_state(conn, "b", source="http_backend", lock_id="ours")
    query = "select actor from kl.state_versions where state_name = 'b' and version_no = 2"
    assert value(conn, query) == "ann"


def test_an_upload_is_not_compared_with_a_namesake_in_another_environment(conn):
    digest = uuid4()
    assert value(conn, "select kl.missing_objects('a', %s)", [digest]) == [digest]


def test_only_its_creator_may_narrow_the_slice_of_a_plan(conn):
    ann, bob = (new_token(conn, "state:read", name=name) for name in ("ann", "bob"))
    plan = {"state": "b", "slice": "plan", "writes": ["terraform_data.a"]}
    act(conn, ann)
    call(conn, "create_slice", **plan, permanent=False)
    act(conn, bob)
    with refused(conn, "KL001"):
        call(conn, "narrow_slice", **plan, reads=[])
    act(conn, ann)
    assert call(conn, "narrow_slice", **plan, reads=[])
