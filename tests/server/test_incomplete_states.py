"""A result that hidden states may make partial says so, and no other result does."""

import re
from collections.abc import Iterator

import pytest

from tests.support.estates.measuring import settle
from tests.support.servers.clusters import Cluster, Database
from tests.support.servers.guarded import Guarded
from tests.support.servers.placing import move_environment, run_kld
from tests.support.servers.service import Server, running_server
from tests.support.servers.writing import put
from tests.support.states.documents import ENCRYPTED, instance, resource, state, without_schema

NOTICE = (
    "results may be incomplete: queries cannot fully see {};"
    " the view incomplete_states has the remedy"
)
VAULT = "vault (encrypted)"
OLD = "team/old (no schema, 2 objects of acme_widget)"
BOTH = [VAULT, OLD]


@pytest.fixture(scope="module")
def server(cluster: Cluster) -> Iterator[Server]:
    with cluster.clone() as database, running_server(database) as server:
        server.backend("clear").post(state(1, resource("a"))).raise_for_status()
        server.backend("team/old").post(without_schema("a", "b")).raise_for_status()
        server.backend("vault").post(ENCRYPTED).raise_for_status()
        server.superuser.execute(
            "create view public.mine as select address from kl.resources;"
            " grant select on public.mine to kl_analyst;"
            " create function public.own_count() returns bigint"
            " return (select count(attributes) from kl.resources);"
            " grant execute on function public.own_count to kl_analyst"
        )
        yield server


def warnings_of(server: Server, sql: str) -> list[str] | None:
    response = server.client.post("/v1/query", json={"sql": sql})
    assert response.status_code == 200, response.text
    warnings: list[str] | None = response.json().get("warnings")
    return warnings


def test_the_view_names_cause_objects_and_remedy(server: Server) -> None:
    rows = server.rows(
        "select state_name, cause, objects, detail, remedy ~ 'kl provider import'"
        " from incomplete_states order by 1"
    )
    assert rows == [
        ("team/old", "no schema", 2, "acme_widget", True),
        ("vault", "encrypted", None, None, False),
    ]


@pytest.mark.variant
@pytest.mark.parametrize(
    ("sql", "hidden"),
    [
        ("select address from resources where attributes ->> 'size' = 'large'", BOTH),
        ("table inventory", BOTH),
        ("table inventory_history", BOTH),
        ("table mine", [VAULT]),
        ("table resource_history", BOTH),
        ("table resource_changes", BOTH),
        ("table resource_references", BOTH),
        ("select * from search_resources('widget')", BOTH),
        ("select * from resources_at('team/old')", [OLD]),
        ("table outputs", [VAULT]),
        ("table check_results", [VAULT]),
        ("table resource_dependencies", [VAULT]),
    ],
)
def test_each_cause_gets_a_line(server: Server, sql: str, hidden: list[str]) -> None:
    assert warnings_of(server, sql) == [NOTICE.format(words) for words in hidden]


@pytest.mark.variant
@pytest.mark.parametrize(
    "sql",
    [
        "select address from inventory",
        "table remote_state_reads",
        "select count(*) from resources where attributes ->> 'color' = 'red'",
        "select properties #>> '{rule,0,port}', tags, account, region from inventory",
        "select action, count(*) from resource_changes group by 1",
        'select address from inventory_history where properties @> \'{"color": "red"}\'',
    ],
)
def test_hidden_strings_that_a_query_does_not_read_cause_no_warning(server, sql):
    assert warnings_of(server, sql) == [NOTICE.format(VAULT)]


@pytest.mark.variant
@pytest.mark.parametrize(
    "sql",
    [
        "select resource_id from inventory",
        "select address from inventory where properties::text like '%large%'",
        "select to_jsonb(i) from inventory as i",
        "select changes from resource_changes",
        "select address from resource_references",
        "select address from mine, own_count()",
    ],
)
def test_a_query_that_may_read_hidden_strings_is_warned(server, sql):
    assert warnings_of(server, sql) == [NOTICE.format(VAULT), NOTICE.format(OLD)]


@pytest.mark.variant
def test_the_view_names_the_hidden_attributes(server):
    query = "select attributes from incomplete_states order by state_name"
    assert server.rows(query) == [(["id", "size"],), (None,)]


@pytest.mark.variant
@pytest.mark.parametrize(
    "sql",
    [
        "with resources as (select 'inventory') table resources",
        "table states",
        "select state_name, serial from state_versions",
        "table freshness",
        "table state_locks",
        "table incomplete_states",
        "explain table resources",
    ],
)
def test_other_queries_get_none(server: Server, sql: str) -> None:
    assert warnings_of(server, sql) is None


def test_the_query_page_shows_the_line(server: Server) -> None:
    page = server.client.post("/ui/ask", data={"sql": "table resources"}).text
    assert NOTICE.format(VAULT) in page
    assert NOTICE.format(OLD) in page


@pytest.mark.variant
def test_only_a_missing_schema_is_unhealthy(server: Server) -> None:
    assert server.rows("select status, message from health_checks() where name = 'coverage'") == [
        ("ok", "queries cannot fully see 1 state (encrypted)"),
        ("warning", "queries cannot fully see 1 state (no schema)"),
    ]


def notices_of(conn, *, history=False):
    return [notice for (notice,) in conn.execute("select kl.incomplete_notices(%s)", [history])]


@pytest.mark.parametrize(("prefix", "notice"), [("team/", NOTICE.format(OLD)), ("clear", None)])
def test_a_token_learns_only_of_its_states(server: Server, prefix: str, notice: str | None) -> None:
    token = Guarded(server).token("state:view", state_prefix=prefix)
    with server.database.rolled_back("kl_server") as conn:
        conn.execute("select set_config('kl.token', %s, true)", (token,))
        assert notices_of(conn, history=True) == ([notice] if notice else [])


@pytest.mark.variant
def test_the_warning_of_a_past_inventory_comes_first(server: Server) -> None:
    own, general = warnings_of(server, "select * from inventory_at(now())") or ()
    assert own.endswith(VAULT)
    assert general == NOTICE.format(OLD)


@pytest.mark.variant
def test_a_long_series_of_warnings_says_that_it_is_cut(server: Server) -> None:
    days = "generate_series(now(), now() + interval '20 days', '1 day') as day"
    warnings = warnings_of(server, f"select count(*) from {days}, inventory_at(day)")
    assert "further warnings are not shown" in warnings


@pytest.mark.variant
def test_hidden_history_concerns_only_queries_of_the_past(database: Database) -> None:
    put(database, "cleaned", without_schema("a"), state(2, resource("b")))
    put(database, "decrypted", ENCRYPTED, state(4, resource("b")))
    put(database, "deleted", without_schema("a", "b"))
    hidden = [
        NOTICE.format("decrypted (encrypted in history)"),
        NOTICE.format("cleaned, deleted (no schema in history, 3 objects of acme_widget)"),
    ]
    with database.connect("postgres") as conn:
        conn.execute("select kl.delete_state('deleted')")
        assert (notices_of(conn), notices_of(conn, history=True)) == ([], hidden)
        while conn.execute("select kl.fill_cache()").fetchone() != (0,):
            pass
        assert (notices_of(conn), notices_of(conn, history=True)) == ([], hidden)


@pytest.mark.slow
@pytest.mark.costly
def test_very_many_objects_are_not_counted(database: Database) -> None:
    many = [instance({"id": str(key)}, index_key=key) for key in range(10_001)]
    put(database, "large", state(1, resource("a", *many, type="acme_gadget")))
    for name in ("a", "b", "c"):
        put(database, name, without_schema("widget"))
    with database.connect("postgres") as conn:
        settle(conn)
        (notice,) = notices_of(conn)
        assert notice == NOTICE.format("a, b, c (no schema, 3 objects of acme_widget)")

        gadget = without_schema("gadget")
        gadget["resources"][0]["type"] = "acme_gadget"
        put(database, "d", gadget)
        settle(conn)
        (notice,) = notices_of(conn)
    words = r"[abc], d and perhaps more \(no schema, some objects of acme_gadget, acme_widget\)"
    assert re.fullmatch(NOTICE.format(words), notice)


@pytest.mark.slow
def test_a_pruned_period_is_named_only_where_it_may_matter(database: Database) -> None:
    put(database, "app", *(state(serial, resource(f"r{serial}")) for serial in (1, 2, 3)))
    with running_server(database) as server:
        server.call("prune_state", state="app", keep="0 seconds", apply=True)
        pruned = NOTICE.format("app (pruned history)")
        assert warnings_of(server, "table resource_changes") == [pruned]
        assert warnings_of(server, "table inventory") is None
        assert warnings_of(server, "select * from inventory_at(now())") is None


@pytest.mark.slow
def test_a_purged_state_is_no_gap(database: Database) -> None:
    put(database, "app", state(2, resource("a")), ENCRYPTED)
    with running_server(database) as server:
        [(moment,)] = server.rows("select clock_timestamp()")
        past = f"select * from inventory_at('{moment}')"
        server.call("delete_state", state="app")
        causes = "select cause from kl.incomplete_states order by 1"
        assert server.rows(causes) == [("encrypted in history",), ("unknown history",)]
        assert warnings_of(server, past) is not None

        server.call("prune_state", state="app", keep="0 seconds", apply=True)
        assert server.rows(causes) == []
        assert warnings_of(server, past) is None
        assert warnings_of(server, "select * from inventory_at('2020-01-01')") is None
        assert warnings_of(server, "table resource_changes") is None


@pytest.mark.variant
def test_objects_in_the_flat_format_are_named(database: Database) -> None:
    flat = resource("a", {"schema_version": 0, "attributes_flat": {"id": "x"}})
    put(database, "flat", state(1, flat, terraform_version="0.12.31"))
    with database.connect("kl_query") as conn:
        rows = conn.execute("select cause, objects from incomplete_states").fetchall()
    assert rows == [("old Terraform", 1)]


@pytest.mark.variant
def test_terraform_before_0_15_has_its_own_remedy(database: Database) -> None:
    put(database, "ancient", without_schema("a") | {"terraform_version": "0.14.11"})
    with database.connect("kl_query") as conn:
        rows = conn.execute("select cause, remedy from incomplete_states").fetchall()
    assert rows == [("old Terraform", "apply a change with Terraform 0.15 or later")]


@pytest.mark.slow
def test_pages_tell_a_hidden_value_from_a_secret(newest_cluster: Cluster) -> None:
    with newest_cluster.clone() as database, running_server(database) as server:
        for serial, source in ((1, "import"), (2, "refresh")):
            document = without_schema("a", serial=serial)
            document["resources"][0]["instances"][0] |= {
                "attributes": {"pin": f"xyzzy-{serial}", "rule": [{"a b": f"plugh-{serial}"}]},
                "sensitive_attributes": [[{"type": "get_attr", "value": "pin"}]],
            }
            server.backend("old").post(document, source=source).raise_for_status()
        labels = ["sensitive", "hidden: no schema"]
        for page, expected in {
            "changes?name=old": labels,
            "drift": labels,
            "resource?state=old&address=acme_widget.a": [*labels, *labels],  # also in the history
        }.items():
            text = server.client.get(f"/ui/{page}").text
            assert re.findall(r'"mask"><span>(.*?)<', text) == expected
            assert not re.search("xyzzy|plugh", text)
        assert "kl provider import" in text


@pytest.mark.costly
def test_states_in_another_database_count(newest_cluster: Cluster) -> None:
    with (
        newest_cluster.clone() as main,
        newest_cluster.empty_database() as away,
        running_server(main) as server,
    ):
        server.backend("clear").post(state(1, resource("a"))).raise_for_status()
        assert warnings_of(server, "table resources") is None

        run_kld(main, "workspace", "create", "acme")
        far, *_ = re.findall(
            r"ws_\w+/env_\w+", run_kld(main, "environment", "create", "acme", "far")
        )
        server.backend(f"{far}/old").post(without_schema("a")).raise_for_status()
        move_environment(main, "acme/far", away)
        assert server.rows("select count(*) from kl.placed_databases()") == [(1,)]
        notice = NOTICE.format(f"{far}/old (no schema, 1 object of acme_widget)")
        assert warnings_of(server, "table resources") == [notice]
        assert server.call("incomplete_notices", environment="acme/far") == [notice]
        assert server.call("incomplete_notices", environment="") == []
        (typo,) = warnings_of(server, "select from resources where attributes ? 'sizee'") or ()
        assert typo.endswith("the nearest name is size")

        server.superuser.execute(f'alter database "{away.name}" allow_connections false'.encode())
        (warning,) = warnings_of(server, "select * from resources_at('clear')") or ()
        assert warning.startswith("could not check whether the result is complete")
