"""Lists, searches and dependencies across states."""

import html
import re

import pytest
from click.testing import CliRunner

from server.commands import kld
from tests.support.estates.many_states import name, remote_state
from tests.support.estates.measuring import settle
from tests.support.processes.waiting import wait_for
from tests.support.servers.service import running_server
from tests.support.states.documents import ENCRYPTED, instance, resource, state
from tests.support.states.readers import marks

pytestmark = pytest.mark.slow

STATES = 104
REMOTE = "data.terraform_remote_state.network"


def reader(source, own_id="id"):
    """Return a state in which a depends on the outputs of `source`, b on a, and c on nothing."""
    return state(
        1,
        remote_state(source, token="treetops"),
        resource("a", instance({"id": own_id, "arn": f"arn:{own_id}"}, dependencies=[REMOTE])),
        resource("b", instance(dependencies=["terraform_data.a"])),
        resource("c"),
    )


@pytest.fixture(scope="module")
def estate(newest_cluster):
    with newest_cluster.clone() as database, running_server(database) as server:
        for no in range(STATES):
            backend, document = server.backend(name(no)), reader(name(0), f"i-{no}")
            backend.post(document).raise_for_status()
            document["resources"][-1]["instances"][0]["attributes"]["size"] = f"drifted-{no}"
            backend.post(document | {"serial": 2}, source="refresh").raise_for_status()
        yield server


def listed(server, path):
    """Return the state names on each page, following the links to the next one."""
    text = server.client.get(path).raise_for_status().text
    names = [re.sub("<.*?>", "", n) for n in re.findall(r'<a class="name".*?>(.*?)</a>', text)]
    following = re.search(r'rel="next" href="(.*?)"', text)
    return [names, *(listed(server, html.unescape(following[1])) if following else [])]


def test_pages_list_each_state_once(estate):
    names = sorted(map(name, range(STATES)))
    assert listed(estate, "/ui") == [names[:50], names[50:100], names[100:]]
    european = [n for n in names if "/eu/" in n]
    assert listed(estate, "/ui?q=/EU/") == [european[:50], european[50:]]
    first, second = listed(estate, "/ui/outputs")
    assert sorted(first[1:] + second) == names


@pytest.mark.costly
def test_sorting_covers_all_pages_and_keeps_the_filters(estate):
    newest_first = [name(no) for no in reversed(range(STATES))]
    pages = listed(estate, "/ui?sort=-refreshed")
    assert pages == [newest_first[:50], newest_first[50:100], newest_first[100:]]
    european = sorted((n for n in newest_first if "/eu/" in n), reverse=True)
    assert listed(estate, link(estate, "/ui?q=/EU/", "State")) == [european[:50], european[50:]]
    assert listed(estate, "/ui?sort=-drift") == listed(estate, "/ui")  # ties are in name order


@pytest.mark.costly
def test_drift_is_paginated_and_filtered(estate):
    names = sorted(map(name, range(STATES)))
    assert listed(estate, "/ui/drift") == [names[:50], names[50:100], names[100:]]
    european = [n for n in names if "/eu/" in n]
    assert listed(estate, "/ui/drift?q=/EU/") == [european[:50], european[50:]]
    page = estate.client.get("/ui/drift?skip=999").text
    assert f"<h1>{STATES} objects changed" in page
    assert '<span class="n">99+</span>' in page
    for query in ("q=prod/us/service-0001", f"state={name(12)}"):
        page = estate.client.get(f"/ui/drift?{query}").text
        assert re.findall(r"drifted-\d+", page) == ["drifted-12"]


def link(server, path, text):
    page = server.client.get(path).raise_for_status().text
    return html.unescape(re.search(f'href="([^"]+)">{text}<', page)[1])


def test_a_hub_links_to_all_its_readers(estate):
    names = sorted(map(name, range(STATES)))
    first, second = listed(estate, link(estate, f"/ui/state?name={name(0)}", r"All \d+ readers"))
    assert sorted(first[1:] + second) == names
    assert listed(estate, f"/ui/outputs?source={name(1)}") == [[]]
    impact = f"/ui/impact?state={name(0)}&address=terraform_data.c"
    pages = listed(estate, link(estate, impact, "Dependents in other states"))
    assert pages == [names[:50], names[50:100], names[100:]]


def test_an_underestimated_join_reads_each_view_once(estate):
    estate.superuser.execute("analyze")
    # The conditions hold for one resource of each state, but the planner expects one in all.
    sql = """
        select count(f.last_write_at), current_setting('enable_nestloop'), (
            select sum(pg_stat_get_xact_tuples_returned(c.oid))
            from pg_class as c
            where starts_with(c.relname, 'state') and count(r.address) > 0  -- after the join
        )
        from resources as r left join freshness as f using (state_id)
        where left(r.attributes ->> 'id', 2) = 'i-' and left(r.attributes ->> 'arn', 3) = 'arn'
    """
    response = estate.client.post("/v1/query", json={"sql": sql}).raise_for_status()
    [[found, nested_loops, rows_read]] = response.json()["rows"]
    assert (found, nested_loops) == (STATES, "on")
    assert rows_read < STATES**2 / 4


def test_filters_and_directories(estate):
    assert listed(estate, "/ui?prefix=prod/&q=0001+us") == [[name(12)]]
    assert listed(estate, "/ui/find?q=prod/us/service-0001") == [[name(12)]]
    assert listed(estate, "/ui/outputs?q=prod/us/service-0001") == [[name(0), name(12)]]
    page = estate.client.get("/ui?prefix=prod/").text
    groups = re.findall(r'prefix=([^"]+)"><span.*?"q">\((\d+)\)<', page)
    assert groups == [("prod%2Feu%2F", "13"), ("prod%2Fus%2F", "13")]
    for query in ("q=%25", "q=_", "q=%5C", "prefix=pro_"):
        assert "No state matches" in estate.client.get(f"/ui?{query}").text


@pytest.mark.parametrize(
    "path", ["/ui?q=eu", "/ui/outputs?q=eu", "/ui/find?q=i-1", f"/ui/history?name={name(0)}"]
)
def test_a_link_past_the_last_page_shows_the_first(estate, path):
    first, beyond = (
        re.findall('href="(.*?)"', estate.client.get(url).raise_for_status().text.split("<main")[1])
        for url in (path, f"{path}&skip=999")
    )
    assert beyond == first


def test_a_whole_id_comes_before_partial_matches(estate):
    for text in ("i-10", "arn:i-10"):
        assert [r["state"] for r in estate.call("locate_resources", text=text)] == [name(10)]
    assert "<h1>1 resource " in estate.client.get("/ui/find?q=i-10").text
    assert "<h1>5 resources " in estate.client.get("/ui/find?q=i-10&partial=1").text


@pytest.mark.parametrize(
    "text", ['"i-10"', "'i-10'", "`i-10`", '"arn:i-10",', "[id=i-10]", "i-10\r\n", "\xa0i-10\t"]
)
def test_a_pasted_id_is_found(estate, text):
    found = estate.call("locate_resources", text=text)
    assert [(r["state"], r["exact"]) for r in found] == [(name(10), True)]


@pytest.mark.parametrize(
    ("text", "numbers"), [("I-103", [103]), ('"N:I-103"', [103]), ('""', []), (",", [])]
)
def test_a_part_of_an_id_is_found_in_any_case(estate, text, numbers):
    found = estate.call("locate_resources", text=text)
    assert [r["state"] for r in found] == [name(no) for no in numbers]


def test_a_quoted_key_is_searched_in_addresses(service, backend):
    ids = {"user": "alice", "key": "AKIA"}
    blocks = [resource(n, instance({"id": i}, index_key="alice")) for n, i in ids.items()]
    backend.post(state(1, *blocks)).raise_for_status()
    assert len(service.call("locate_resources", text='"alice"', state=backend.name)) == 2


def test_scrolling_past_the_end_appends_nothing(estate):
    page = estate.client.get("/ui/find?q=terraform_data").text
    more = html.unescape(re.search('hx-get="(/ui/find.*?)"', page)[1])
    assert "<tbody>" in estate.client.get(more).text
    assert "<tbody>" not in estate.client.get(more.replace("skip=100", "skip=9999")).text


def test_a_version_links_to_all_its_states(estate):
    assert listed(estate, link(estate, "/ui/versions", f"all {STATES}")) == listed(estate, "/ui")
    assert "No state matches" in estate.client.get("/ui?version=0.1.0").text


def test_every_directory_can_be_reached(service):
    for no in range(64):
        service.backend(f"many/d{no // 2:02}/{no}").post(state(1)).raise_for_status()
    page = service.client.get(link(service, "/ui?prefix=many/", "and 2 more")).text
    assert len(set(re.findall(r"prefix=many%2Fd\d+", page))) == 32


def test_readers_stand_below_the_state_that_they_read(service):
    reads = {"a2": "a1", "a3": "a2", "b2": "b1", "c1": "c2", "c2": "c1", "c0": "c2"}
    for own in ("a1", "b1", *reads):
        document = reader(f"tree/{reads[own]}") if own in reads else state(1)
        service.backend(f"tree/{own}").post(document).raise_for_status()
    expected = [f"tree/{own}" for own in ("a1", "a2", "a3", "b1", "b2", "c1", "c2", "c0")]
    assert listed(service, "/ui/outputs?q=tree/") == [expected]


def test_analysts_get_sound_estimates_and_index_lookups(estate):
    estate.superuser.execute("analyze")
    with estate.database.connect("kl_query") as analyst:
        view = "kl_internal.secured_states"  # kl.states never claims fewer than 1,000 rows
        (([plan],),) = estate.superuser.execute(f"explain (format json) select * from {view}")
        assert plan["Plan"]["Plan Rows"] > 0.9 * STATES
        for column in ("resource_id", "arn"):
            lines = analyst.execute(f"explain select address from resources where {column} = 'x'")
            assert f"resource_cache_{column}_idx" in str(lines.fetchall())


def test_the_planner_expects_few_uncached_objects(estate):
    """Masking them is so costly that it would hide the difference between two kinds of join."""
    settle(estate.superuser)
    view = "kl_internal.secured_resources"  # kl.resources never claims fewer than 1,000 rows
    (([plan],),) = estate.superuser.execute(f"explain (format json) select address from {view}")
    ((objects,),) = estate.superuser.execute(f"select count(*) from {view}")
    assert plan["Plan"]["Plan Rows"] == pytest.approx(objects, rel=0.05)


def test_a_token_finds_only_its_states(estate):
    ((token,),) = estate.rows(
        "select token from kl.create_token('t', '{state:read}', p_state_prefix => 'prod/')"
    )
    with estate.database.connect() as conn:
        conn.execute("select set_config('kl.token', %s, false)", (token,))
        for query in (
            "select state_name from resources",
            "select state from locate_resources('a')",
            "select state from locate_resources('i-')",
            f"select state_name from output_consumers('{name(0)}')",
            f"select dependent_state from blast_radius('{name(0)}', 'terraform_data.c', true)",
            f"select state from blast_radius_across_states('{name(0)}', 'terraform_data.c')",
        ):
            assert {n for (n,) in conn.execute(query)} == set(map(name, range(0, STATES, 4)))


@pytest.mark.parametrize("hidden", [["password"], ["address"], []])
def test_a_sensitive_url_is_masked_and_keeps_its_link(backend, hidden):
    source = remote_state("hub", token="treetops")
    source["instances"][0]["sensitive_attributes"] = [[s for (s,) in marks("config", *hidden)]]
    backend.post(state(1, source)).raise_for_status()
    reads = backend.rows("select reads_state from remote_state_reads where state_name = %(name)s")
    shown = str(backend.rows("select * from resources where state_name = %(name)s"))
    assert reads == [("hub",)]
    assert ("/hub" in shown) == (hidden == ["password"])
    assert "treetops" not in shown


def radius(server, start, address):
    found = server.call("blast_radius", state=start, address=address, across_states=True)
    assert [r for r in found if not r["hops"]] == server.call(
        "blast_radius", state=start, address=address
    )
    rows = [(row["hops"], row["dependent_state"], row["address"]) for row in found]
    same = server.call("blast_radius_across_states", state=start, address=address)
    assert {row[1:] for row in rows} == {(row["state"], row["address"]) for row in same}
    return [(hops, name, address.rpartition(".")[2]) for hops, name, address in rows]


def reached(*states):
    return [(hops, s, r) for hops, s in enumerate(states, 1) for r in ("network", "a", "b")]


def test_blast_radius_follows_readers_around_a_cycle(service):
    one, two, three = (service.backend() for _ in range(3))
    for backend, source in ((one, three), (two, one), (three, two)):
        backend.post(reader(source.name)).raise_for_status()
    assert radius(service, one.name, "terraform_data.a") == [
        (0, one.name, "b"),
        *reached(two.name, three.name, one.name)[:-1],  # b is listed once
    ]
    for missing in ({"state": one.name, "address": "a.b"}, {"state": "nope", "address": "a.b"}):
        response = service.client.post("/v1/call/blast_radius_across_states", json=missing)
        assert response.status_code == 404


def test_blast_radius_of_an_output_skips_instances_that_read_other_states(service):
    hub, spoke = service.backend(), service.backend()
    hub.post(state(1, outputs={"o": {"value": 1, "type": "number"}})).raise_for_status()
    document = reader(hub.name)
    document["resources"][0]["instances"] = [
        remote_state(source)["instances"][0] | {"index_key": key}
        for key, source in enumerate(("elsewhere", hub.name))
    ]
    spoke.post(document).raise_for_status()
    assert [row[2] for row in radius(service, hub.name, "output.o")] == ["network[1]", "a", "b"]


def test_blast_radius_refuses_an_encrypted_state(service, backend):
    backend.post(ENCRYPTED).raise_for_status()
    arguments = {"state": backend.name, "address": "a.b", "across_states": True}
    response = service.client.post("/v1/call/blast_radius", json=arguments)
    assert response.json()["error"] == "unsupported_capability"


@pytest.mark.costly
def test_readers_in_another_database(newest_cluster):
    with (
        newest_cluster.clone() as main,
        newest_cluster.empty_database() as away,
        running_server(main) as server,
    ):

        def run(*words):
            env = {"KL_DATABASE_URL": main.conninfo("postgres")}
            result = CliRunner().invoke(kld, words, env=env)
            assert result.exit_code == 0, (result.output, result.exception)
            return result.output

        run("workspace", "create", "acme")
        created = run("environment", "create", "acme", "far")
        far = re.search(r"ws_\w+/env_\w+", created)[0] + "/middle"
        for own, source in (("first", "none"), (far, "first"), ("last", far)):
            server.backend(own).post(reader(source, f"id-{own}")).raise_for_status()
        run("environment", "place", "acme/far", "--database-url", away.conninfo("postgres"))

        for source, consumer in (("first", "middle"), (far, "last")):
            page = server.client.get("/ui/state", params={"name": source}).raise_for_status()
            assert f"{consumer}</a>" in page.text
            found = server.call("output_consumers", state=source)
            assert [row["state_name"] for row in found] == [consumer]
        assert server.rows("select count(reads_state_id) from remote_state_reads") == [(2,)]
        assert listed(server, "/ui/outputs") == [["first", far, "last"]]
        assert listed(server, f"/ui/outputs?q={far}") == [["first", far, "last"]]
        assert server.call("blast_radius", state=far, address=REMOTE, across_states="false")
        assert listed(server, "/ui") == [["first", "last", far]]
        assert listed(server, "/ui?sort=-applied") == [["last", far, "first"]]
        for column in ("objects", "actor", "drift", "refreshed", "terraform"):  # all are ties
            assert listed(server, f"/ui?sort=-{column}") == [["first", "last", far]]
        assert radius(server, "first", "terraform_data.c") == reached(far, "last")
        assert radius(server, far, REMOTE) == [(0, far, "a"), (0, far, "b"), *reached("last")]
        assert listed(server, f"/ui/downstream?state={far}&address={REMOTE}") == [["last"]]
        assert [row["state"] for row in server.call("locate_resources", text=f"id-{far}")] == [far]
        with away.connect("postgres") as conn:  # the server fills the cache there too
            wait_for(lambda: conn.execute("select from kl_internal.resource_cache").fetchall())
