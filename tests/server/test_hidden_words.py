"""A word that is not plain shows nowhere, and hiding it changes no other answer."""

import json
from pathlib import Path

import psycopg
import pytest

from tests.support.servers.placing import move_environment
from tests.support.servers.service import running_server
from tests.support.servers.writing import put
from tests.support.states.documents import output, state
from tests.support.states.findings import Team, aws
from tests.support.states.old_states import block
from tests.support.states.readers import pages, query_results

MASK, NEW_MASK = "(sensitive value)", "(new sensitive value)"
OLD, NEW = "k7Qx9Lm2Vb8Rt4Zp6Hn3", "p2Wd7Yc4Ks9Fj3Gu8Ea5"
KEY = "3f0c9a52-7d1e-4b6a-9c38-5e2f8a41d7b0"
ROLE = "Shop-Role-1A2B3C4D5E6F"


def agent(word):
    document = json.dumps({"salt": word, "size": 1})
    env = [{"RELEASE": word, "SEED": word}]
    return {"id": "a", "script": f"agent join {word}", "document": document, "env": env}


def app(serial, word):
    return state(serial, block("acme_agent", agent(word)), outputs={"code": output(word)})


def fill(server):
    while server.call("fill_cache"):
        pass


def warnings_of(server, sql):
    response = server.client.post("/v1/query", json={"sql": sql})
    assert response.status_code == 200, response.text
    return response.json().get("warnings", [])


@pytest.fixture(scope="module")
def server(newest_cluster):
    with newest_cluster.clone() as database, running_server(database) as server:
        for serial, word in enumerate((OLD, NEW), start=1):
            server.backend("app").post(app(serial, word)).raise_for_status()
        yield server


@pytest.fixture(scope="module")
def drifted(server):
    team = Team(server.backend("drifted"))
    team.blocks["x_thing.a"] = ["script", "document", "env"]
    team.apply(aws("x_thing.a", **agent(OLD)))
    team.refresh(aws("x_thing.a", **agent(NEW)))
    return team


@pytest.mark.variant
@pytest.mark.usefixtures("drifted")
def test_no_view_or_page_shows_a_hidden_word(server):
    with server.database.connect("kl_query") as analyst:
        seen = dict(query_results(analyst))
        fill(server)
        seen |= {f"cached: {query}": rows for query, rows in query_results(analyst)}
        found = analyst.execute("select * from kl.search_resources(%s)", [NEW]).fetchall()
    seen |= dict(pages(server))
    assert [place for place, text in seen.items() if OLD in text or NEW in text] == []
    assert found == []
    assert f"agent join {MASK}" in seen["select * from kl.resources"]


def test_drift_says_that_a_hidden_word_has_changed(drifted):
    assert sorted(drifted.findings()) == [
        f"document.salt {MASK} -> {NEW_MASK}",
        f"env[0].RELEASE {MASK} -> {MASK}",
        f"env[0].SEED {MASK} -> {MASK}",
        f'script "agent join {MASK}" -> "agent join {NEW_MASK}"',
    ]
    assert NEW not in str(drifted.news())


def test_a_diff_says_that_a_hidden_word_has_changed(server):
    query = "select changes from kl.diff_versions('app', 'v1', 'v2') where type = 'acme_agent'"
    [(changes,)] = server.as_kl_server(query)
    assert {
        "path": "script",
        "old": f"agent join {MASK}",
        "new": f"agent join {NEW_MASK}",
    } in changes


@pytest.mark.parametrize(
    ("query", "advice"),
    [
        ("select from inventory where properties ->> 'script' ~ 'x'", "('acme_agent', 'script')"),
        ("select from resources where attributes #>> '{env,0,SEED}' = 'x'", ", 'env.SEED')"),
        ("select from resources where attributes::text like '%x%'", "(TYPE, ATTRIBUTE)"),
        ("select distinct properties ->> 'script' from inventory", "'script')"),
        ("""select from find_resources('acme_agent', '{"script": "x"}')""", "'script')"),
        (
            (
                "with a as (select * from inventory), b as (select * from resources)"
                " select from a join b on a.properties ->> 'script' = b.address"
            ),
            "'script')",
        ),
        ("select from outputs where value #>> '{}' = 'x'", "('output', NAME)"),
    ],
)
def test_a_comparison_is_warned(server, query, advice):
    [warning] = [text for text in warnings_of(server, query) if "kl.exempt_attribute(" in text]
    assert advice in warning


@pytest.mark.variant
@pytest.mark.parametrize(
    "query",
    [
        "select attributes ->> 'script', attributes::text, length(attributes::text) from resources",
        "select name, value from outputs",
        "select from resources where state_name = 'none' and attributes::text like '%x%'",
    ],
)
def test_no_warning_without_a_comparison_of_hidden_words(server, query):
    assert "exempt_attribute" not in str(warnings_of(server, query))


@pytest.mark.variant
def test_a_word_that_only_a_past_version_has(server):
    def document(serial, word):
        return state(serial, block("acme_job", {"id": "j", "env": [{"SEED": word, "ZONE": "a"}]}))

    def is_warned(source, condition):
        query = f"select from {source} where type = 'acme_job' and {condition}"
        return "past values of env.SEED in jobs" in str(warnings_of(server, query))

    for serial, word in enumerate((OLD, "sunshine"), start=1):
        server.backend("jobs").post(document(serial, word)).raise_for_status()
    for _ in ("not indexed", "indexed"):
        assert is_warned("resource_history", "attributes #>> '{env,0,SEED}' = 'x'")
        assert is_warned("inventory_history", "properties::text like '%x%'")
        assert not is_warned("resource_history", "attributes #>> '{env,0,ZONE}' = 'x'")
        assert not is_warned("resources", "attributes #>> '{env,0,SEED}' = 'x'")
        fill(server)


def test_a_hidden_word_counts_in_the_size(server):
    rows = server.as_kl_server(Path("sql/queries/largest_resources.sql").read_text())
    assert [row[-1] for row in rows if row[0] == "app"] == [len(json.dumps(agent(NEW)))]


def test_a_hidden_word_is_still_a_reference(server):
    user = {"id": "i", "script": f"unseal {KEY}", "role": ROLE}
    role = block("aws_iam_role", {"id": ROLE, "name": ROLE})
    key = block("aws_kms_key", {"id": KEY, "key_id": KEY})
    server.backend("keys").post(state(1, key)).raise_for_status()
    server.backend("user").post(state(1, block("aws_instance", user), role)).raise_for_status()
    for _ in ("not cached", "cached"):
        links = server.as_kl_server("select attribute, identifier from kl.resource_references")
        assert sorted(links) == [("role", ROLE), ("script", KEY)]
        users = server.as_kl_server("select state_name, attribute from kl.object_users('keys')")
        assert users == [("user", "script")]
        shown = server.as_kl_server(
            "select r.attributes ->> 'role', i.identifier from kl.resources as r"
            " join kl.resource_identifiers as i using (state_id, address)"
            " where i.attribute = 'script'"
        )
        assert [(name, identifier[:7]) for name, identifier in shown] == [(MASK, "hidden:")]
        fill(server)
    assert server.call("verify_state", state="user") == []


def test_an_upload_leaves_words_to_the_server(database):
    backlog = "select count(*) from kl_internal.cache_backlog"
    with database.connect("postgres") as conn:
        put(database, "plain", app(1, "sunshine"), source="http_backend")
        assert conn.execute(backlog).fetchone() == (0,)
        put(database, "random", app(1, OLD), source="http_backend")
        assert conn.execute(backlog).fetchone() == (1,)


def test_an_exemption_and_its_end(database):
    query = """
        select resource.attributes -> 'env' -> 0, output.value
        from kl.resources as resource, kl.outputs as output
    """
    exempt = """
        select kl.exempt_attribute('acme_agent', 'env[0].RELEASE', %(on)s),
            kl.exempt_attribute('output', 'code', %(on)s)
    """
    put(database, "app", app(1, OLD))
    with database.connect("postgres") as admin, database.connect("kl_query") as analyst:
        for is_exempt, word in ((True, OLD), (False, MASK)):
            admin.execute(exempt, {"on": is_exempt})
            assert analyst.execute(query).fetchone() == ({"RELEASE": word, "SEED": MASK}, word)
            while admin.execute("select kl.fill_cache()").fetchone() != (0,):
                pass
            assert analyst.execute(query).fetchone() == ({"RELEASE": word, "SEED": MASK}, word)
        events = admin.execute("select from kl.events where kind = 'exempt_attribute'")
        assert events.rowcount == 4
        with pytest.raises(psycopg.Error, match="is not exempt"):
            admin.execute(exempt, {"on": False})
        with pytest.raises(psycopg.errors.InsufficientPrivilege):
            analyst.execute(exempt, {"on": True})


def test_a_script_in_the_views(database):
    script = f"#!/bin/sh\nlogin treetop {OLD}"
    for serial, text in enumerate((script + " --old", script), start=1):
        put(database, "app", state(serial, block("acme_agent", {"boot": text})))
    query = "select attributes ->> 'boot', hidden_words from kl.resources"
    with database.connect("postgres") as admin:
        assert admin.execute(query).fetchone() == (MASK, ["boot"])
        diff = admin.execute("select changes from kl.diff_versions('app', 'v1', 'v2')")
        assert diff.fetchone() == ([{"path": "boot", "old": MASK, "new": MASK}],)
        admin.execute("select kl.exempt_attribute('acme_agent', 'boot')")
        assert admin.execute(query).fetchone() == (script.replace(OLD, MASK), ["boot"])


@pytest.mark.variant
def test_a_filter_by_a_tag_is_warned_only_if_that_tag_is_hidden(server):
    tagged = block("aws_vpc", {"id": "v", "tags_all": {"Name": "web-01", "Build": OLD}})
    server.backend("tagged").post(state(1, tagged)).raise_for_status()
    query = "select address from inventory where type = 'aws_vpc' and tags ->> '{}' = 'web-01'"
    assert len(server.as_kl_server(query.replace("inventory", "kl.inventory").format("Name"))) == 1
    assert "exempt_attribute" not in str(warnings_of(server, query.format("Name")))
    [warning] = warnings_of(server, query.format("Build"))
    assert "kl.exempt_attribute('aws_vpc', 'tags_all')" in warning


@pytest.mark.variant
def test_an_exemption_unmasks_no_secret(database):
    put(database, "app", state(1, block("acme_agent", {"env": {"DB_PASSWORD": OLD}})))
    with database.connect("postgres") as admin:
        admin.execute("select kl.exempt_attribute('acme_agent', 'env')")
        shown = admin.execute("select attributes from kl.resources").fetchone()
    assert shown == ({"env": {"DB_PASSWORD": MASK}},)


@pytest.mark.costly
def test_a_word_in_another_database(newest_cluster):
    user = block("aws_instance", {"id": "i", "script": f"unseal {KEY}", "role": ROLE})
    role = block("aws_iam_role", {"id": ROLE, "name": ROLE})
    earlier = block("aws_instance", {"id": "i", "seed": OLD})
    with newest_cluster.clone() as main, newest_cluster.empty_database() as away:
        with main.connect("postgres") as conn:
            conn.execute("select kl.create_workspace('acme')")
            (prefix,) = conn.execute("select kl.create_environment('acme', 'prod')").fetchone()
        put(main, "keys", state(1, block("aws_kms_key", {"id": KEY})), login="postgres")
        put(main, f"{prefix}/user", state(1, earlier), login="postgres")
        put(main, f"{prefix}/user", state(2, user, role), login="postgres")
        move_environment(main, "acme/prod", away)
        with main.connect("kl_query") as analyst:
            query = "select attributes ->> 'script', hidden_words from resources where type = %s"
            rows = analyst.execute(query, ["aws_instance"]).fetchall()
            assert rows == [(f"unseal {MASK}", ["role", "script"])]
            links = analyst.execute("select state_name, identifier from resource_references")
            assert sorted(links) == [("user", KEY), ("user", ROLE)]
            past = analyst.execute("select state_name, attribute from past_hidden_words")
            assert past.fetchall() == [("user", "seed")]
