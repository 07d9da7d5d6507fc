"""Tokens, environments and analysts: who may do what, and where."""

import json
from collections.abc import Iterator
from contextlib import suppress

import psycopg
import pytest

from tests.support.servers.callers import act, new_environment, new_token, refused, value
from tests.support.servers.clusters import Cluster, Connection, Database
from tests.support.servers.writing import put
from tests.support.states.documents import Json, instance, lock_info, resource, state

MARK = "mk7q"
LIMITED = "kl_test_limited"
PERMISSIONS = ("state:read", "state:write", "outputs:read", "admin")


def granted(conn: Connection, name: str) -> set[str]:
    """Return the permissions that the caller has for a state."""
    found = set()
    for permission in PERMISSIONS:
        with suppress(psycopg.errors.DatabaseError), conn.transaction():
            conn.execute("select kl.require_access(%s, %s)", (name, permission))
            found.add(permission)
    return found


@pytest.mark.parametrize(
    ("permission", "gives"),
    [
        ("state:read", {"state:read", "outputs:read"}),
        ("state:write", {"state:write"}),
        ("outputs:read", {"outputs:read"}),
        ("admin", set(PERMISSIONS)),
    ],
)
def test_a_token_gives_its_permissions(conn: Connection, permission: str, gives: set[str]) -> None:
    act(conn, new_token(conn, permission))
    assert granted(conn, "a") == gives


def test_a_token_ends(conn: Connection) -> None:
    for token in (new_token(conn, "admin", lifetime="-1 second"), "kl_0", ""):
        act(conn, token)
        assert granted(conn, "a") == set()
        with refused(conn, "KL101"):
            conn.execute("select kl.require_admin()")
    token = new_token(conn, "admin", name="mine")
    conn.execute("select kl.revoke_token('mine')")
    act(conn, token)
    with refused(conn, "KL101"):
        conn.execute("select kl.require_admin()")


def test_a_token_reaches_its_environment_and_prefix(conn: Connection) -> None:
    ours, theirs = new_environment(conn, "ours"), new_environment(conn, "theirs")
    token = new_token(conn, "admin", environment="ours/ours", state_prefix="net/")
    act(conn, token)
    assert granted(conn, f"{ours}/net/a") == set(PERMISSIONS)
    for name in (f"{ours}/app", f"{theirs}/net/a", "net/a"):
        assert granted(conn, name) == set()
    with refused(conn, "KL102"):
        conn.execute("select kl.require_admin()")
    with refused(conn, "KL206"):
        conn.execute("select kl.require_access('ws_0/env_0/a', 'state:read')")


def test_a_prefix_covers_only_the_start_of_a_name(conn: Connection) -> None:
    act(conn, new_token(conn, "admin", state_prefix="net/"))
    assert granted(conn, "net/a") == set(PERMISSIONS)
    assert granted(conn, "prod/net/a") == set()


def test_outputs_can_be_read_without_the_resources(database: Database) -> None:
    output = {"value": "x", "type": "string", "sensitive": True}
    put(database, "s", *(state(serial, resource("a"), outputs={"o": output}) for serial in (1, 2)))
    with database.connect(autocommit=False) as conn:
        act(conn, new_token(conn, "outputs:read"))
        head = value(conn, "select r.head from kl.read_state('s') as r")
        assert json.loads(head + "]}")["outputs"] == {"o": output}
        page = (
            "select p.resources from kl.read_state('s') as r,"
            " kl.read_state_page('s', r.version_id, '', 10) as p"
        )
        assert value(conn, page) is None
        with refused(conn, "KL102"):
            conn.execute("select * from kl.read_state('s', 'v1')")
        assert value(conn, "select count(*) from kl.states") == 0


def test_only_the_hash_of_a_token_is_kept(owner_conn: Connection) -> None:
    token = new_token(owner_conn, "state:read", name="ci", lifetime="90 days")
    assert len(token) == 67
    kept = value(owner_conn, "select json_agg(t)::text from kl_internal.tokens as t")
    assert token not in kept
    assert token[:9] in kept
    detail = value(
        owner_conn, "select e.detail::text from kl.events as e where e.kind = 'create_token'"
    )
    assert token not in detail
    act(owner_conn, token)
    owner_conn.execute("select kl.touch_token()")
    act(owner_conn, auth="open")
    query = "select t.last_used_at is not null from kl.list_tokens() as t where t.name = 'ci'"
    assert value(owner_conn, query)


def test_invalid_arguments_are_refused(conn: Connection) -> None:
    act(conn, auth="open")
    for call in (
        "kl.create_token('x', '{}')",
        "kl.create_token('x', '{read}')",
        "kl.create_token('x', null)",
        "kl.create_token('', '{admin}')",
        "kl.create_workspace('a/b')",
        "kl.create_workspace('default')",
        "kl.create_environment('default', 'default')",
        "kl.revoke_token('nobody')",
        "kl.limit_analyst('nobody', '{default/default}')",
    ):
        with refused(conn, "KL001"):
            conn.execute(f"select {call}".encode())
    for call in ("kl.create_token('x', '{admin}', 'no/no')", "kl.create_environment('no', 'x')"):
        with refused(conn, "KL206"):
            conn.execute(f"select {call}".encode())
    assert value(conn, "select e.state_count from kl.list_environments() as e") == 0


@pytest.mark.parametrize(
    ("auth", "gives"),
    [("open", set(PERMISSIONS)), ("static", set(PERMISSIONS)), ("database", set())],
)
def test_without_a_token_the_mode_of_the_server_decides(
    conn: Connection, auth: str, gives: set[str]
) -> None:
    act(conn, auth=auth)
    assert granted(conn, "a") == gives


@pytest.fixture(scope="module")
def world(cluster: Cluster) -> Iterator[tuple[Database, str, str]]:
    """A database with a state full of marks, its environment, and another environment."""
    with cluster.clone() as database, database.connect("postgres") as root:
        if not value(root, "select count(*) from pg_roles where rolname = %s", LIMITED):
            root.execute(f"create role {LIMITED} login in role kl_analyst".encode())
        theirs, ours = new_environment(root, "theirs"), new_environment(root, "ours")
        name = f"{theirs}/{MARK}-name"
        values = {"id": f"{MARK}-id", "password": f"{MARK}-password"}
        outputs = {f"{MARK}o": {"value": f"{MARK}-output", "type": "string"}}
        for serial in (1, 2):
            document: Json = state(
                serial,
                resource("a", instance(values | {"serial": serial})),
                lineage=f"{MARK}-lineage",
                outputs=outputs,
            )
            put(database, name, document)
        info = lock_info(f"{MARK}-lock", Who=f"{MARK}-who")
        with database.connect() as server:
            server.execute("select kl.lock_state(%s, %s)", (name, json.dumps(info)))
            server.execute("select kl.set_tag(%s, %s)", (name, f"{MARK}-tag"))
        yield database, name, ours


# By the name of a parameter, then by its type.
_ARGUMENTS: Json = {
    "address": "terraform_data.a",
    "addresses": ["terraform_data.a"],
    "moves": [{"address": "terraform_data.a", "to": "terraform_data.b"}],
    "version": "v1",
    "from": "v1",
    "to": "current",
    "type": "terraform_data",
    "permission": "state:read",
    "permissions": ["state:read"],
    "lifetime": "1 hour",
    "lease": "1 minute",
    "text": "x",
    "text[]": ["x"],
    "uuid": "00000000-0000-4000-8000-000000000000",
    "boolean": True,
    "json": {},
    "jsonb": {},
    "interval": "1 hour",
}


@pytest.mark.variant
def test_strangers_learn_and_change_nothing(world: tuple[Database, str, str]) -> None:
    database, name, ours = world
    with database.connect("postgres") as root, database.connect() as session:
        everything = [new_token(root, *PERMISSIONS, environment=ours)]
        everything.append(new_token(root, *PERMISSIONS, state_prefix="other"))
        functions = session.execute("select f.name, f.arguments from kl.functions as f").fetchall()
        before = value(root, "select json_agg(s)::text from kl_internal.states as s")
        assert len(functions) > 20
        for token in everything:
            for function, parameters in functions:
                given = {
                    p["name"]: name
                    if p["name"] in ("state", "to_state")
                    else _ARGUMENTS.get(p["name"], _ARGUMENTS.get(p["type"], 1))
                    for p in parameters
                }
                with session.transaction(force_rollback=True):
                    act(session, token)
                    try:
                        query = "select kl.call(%s, %s)::text"
                        said = str(value(session, query, function, json.dumps(given)))
                    except psycopg.Error as exc:
                        said = f"{exc} {exc.diag.message_detail}"
                assert MARK not in said.replace(name, ""), (function, said)
        assert value(root, "select json_agg(s)::text from kl_internal.states as s") == before


def test_views_show_each_caller_his_states(world: tuple[Database, str, str]) -> None:
    database, name, ours = world
    with database.connect("postgres") as root:
        act(root, auth="open")
        root.execute("select kl.limit_analyst(%s, %s)", (LIMITED, [ours]))
        views = [
            view
            for (view,) in root.execute(
                "select v.viewname from pg_views as v where v.schemaname = 'kl'"
            ).fetchall()
        ]
    with database.connect(LIMITED) as limited, database.connect("kl_query") as analyst:
        for view in views:
            # The condition would tell what it saw, if it were asked before the view hides rows.
            query = (
                f"select v.* from kl.{view} as v where case when v::text ~ '{MARK}'"
                " then 1 / (length(v::text) * 0) else 1 end = 1"
            )
            assert MARK not in str(limited.execute(query.encode()).fetchall()), view
        assert value(analyst, "select count(*) from kl.states") == 1
        assert value(analyst, "select count(*) from kl.resources_at(%s)", name) == 1
        with refused(limited, "KL102"):
            limited.execute("select * from kl.resources_at(%s)", (name,))


@pytest.mark.parametrize("is_cached", [True, False])
def test_the_search_filter_skips_hidden_states(world, is_cached):
    """Otherwise the row counts of EXPLAIN ANALYZE would confirm a guess about their attributes."""
    database, name, ours = world
    calls = "select pg_stat_get_xact_function_calls('kl_internal.may_mention'::regproc)"
    with database.connect("postgres") as root, root.transaction(force_rollback=True):
        act(root, auth="open")
        root.execute("select kl.limit_analyst(%s, %s)", (LIMITED, [ours]))
        root.execute("select kl.fill_cache()")
        root.execute("""
            insert into kl_internal.identifier_cache (state_id, id)  -- not indexed yet
            select state_id, id from kl_internal.resource_cache
        """)
        if not is_cached:
            root.execute("select kl.reset_cache(%s)", (name,))
        root.execute("set local track_functions = 'pl'")
        root.execute("select set_config('kl.searched', %s, true)", (f"{{{MARK}}}",))
        root.execute(f"set local session authorization {LIMITED}".encode())
        root.execute("select from kl.resource_identifiers")
        root.execute("reset session authorization")
        assert not value(root, calls)
        root.execute("select from kl.resource_identifiers")
        assert value(root, calls) > 0


def test_an_analyst_calls_only_what_masks(analyst_conn: Connection) -> None:
    for call in (
        "kl.read_state('a')",
        "kl.reveal('a', 'b.c')",
        "kl.delete_state('a')",
        "kl.set_tag('a', 't')",
        "kl.create_token('x', '{admin}')",
        "kl_internal.caller()",
    ):
        with refused(analyst_conn, "42501"):
            analyst_conn.execute(f"select {call}".encode())


def test_revealing_is_an_event(world: tuple[Database, str, str]) -> None:
    database, name, _ = world
    with database.connect("postgres") as root:
        query = "select kl.reveal(%s, %s)"
        assert value(root, query, name, "terraform_data.a")["password"] == f"{MARK}-password"
        assert value(root, query, name, f"output.{MARK}o") == f"{MARK}-output"
        events = (
            "select e.detail ->> 'address' from kl.events as e where e.kind = 'reveal' order by 1"
        )
        assert root.execute(events.encode()).fetchall() == [
            (f"output.{MARK}o",),
            ("terraform_data.a",),
        ]
        with refused(root, "KL203"):
            root.execute(query.encode(), (name, "terraform_data.b"))
    with database.connect() as server, refused(server, "KL102"):
        server.execute(query.encode(), (name, "terraform_data.a"))
