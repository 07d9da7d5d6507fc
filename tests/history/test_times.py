"""One young, pruned or imported state never fails a query over all states."""

from datetime import timedelta

import psycopg
import pytest

from tests.support.servers.service import running_server
from tests.support.states.histories import History, day, queue


@pytest.fixture(scope="module")
def server(newest_cluster):
    with newest_cluster.clone() as database, running_server(database) as server:
        for name, serial, first_day in (
            ("old", 1, 1),
            ("young", 1, 8),
            ("pruned", 1, 1),
            ("midway", 58, 8),
            ("midway2", 58, 8),
        ):
            history = History(server.backend(name))
            history.import_version(serial, day(first_day), [queue("a", "1")])
            history.import_version(serial + 1, day(9), [queue("a", "1"), queue("b", "2")])
        server.call("prune_state", state="pruned", keep="0 seconds", apply=True)
        yield server


def ask(server, sql):
    return server.client.post("/v1/query", json={"sql": sql}).raise_for_status().json()


_OMISSIONS = [
    "the result leaves out pruned (pruned)",
    "the result leaves out midway, midway2 (unknown history)",
]


@pytest.mark.parametrize("time", [f"'{day(5)}'", f"timestamptz '{day(5)}'", "date '2024-01-06'"])
def test_a_state_is_empty_or_unknown_before_its_first_version(server, time):
    each = "select s.state_name, count(*) from states as s, {} group by 1 order by 1"
    listed = ask(server, each.format(f"resources_at(s.state, {time})"))
    assert (listed["rows"], listed["warnings"]) == ([["old", 1]], _OMISSIONS)
    added = ask(server, each.format(f"diff_versions(s.state, {time})"))
    assert (added["rows"], added["warnings"]) == ([["old", 1], ["young", 2]], _OMISSIONS)


def test_either_side_of_a_diff_can_be_a_time(server):
    query = "select change, address from kl.diff_versions('old', %(old)s, %(new)s)"
    server.superuser.execute("set datestyle = 'SQL, DMY'")
    for old, new in ((day(2), day(10)), ("v1", day(10)), (day(9) - timedelta(seconds=1), "v2")):
        assert server.rows(query, old=old, new=new) == [("added", "aws_sqs_queue.b")]
    server.superuser.execute("reset datestyle")


@pytest.mark.variant
@pytest.mark.parametrize(
    "sql",
    [
        "select from states as s, diff_versions(s.state)",
        "select from states as s, changed_modules(s.state, '@1')",
        "select from states as s, resource_at(s.state, 'aws_sqs_queue.a', 'previous')",
        f"select from states as s, version_author(s.state, '{day(5)}')",
        "select version_no(s.state, 'previous') from states as s",
        "select v.raw_state from state_versions as v",
    ],
)
def test_the_other_functions_name_a_pruned_state(server, sql):
    assert _OMISSIONS[0] in ask(server, sql)["warnings"]


@pytest.mark.variant
@pytest.mark.parametrize("name", ["young", "pruned", "midway"])
def test_whatever_is_no_query_refuses_such_a_time(server, name):
    time = day(5).isoformat()
    calls = {
        "rollback_state": {"to": time},
        "set_tag": {"tag": "then", "version": time},
        "resources_at": {"version": time},
        "diff_versions": {"from": time},
    }
    for function, arguments in calls.items():
        response = server.client.post(f"/v1/call/{function}", json={"state": name} | arguments)
        assert (function, response.status_code) == (function, 404)
    assert server.backend(name).get(time).status_code == 404
    for write in ("rollback_state(%(name)s, %(time)s)", "set_tag(%(name)s, 'then', %(time)s)"):
        with pytest.raises(psycopg.Error) as refused:
            server.rows(f"select kl.{write}", name=name, time=time)
        assert refused.value.sqlstate == "KL202"


@pytest.mark.variant
def test_a_call_does_not_change_later_queries_of_its_transaction(history):
    history.apply([])
    past = "select from kl.resources_at(%(name)s, now() - interval '1 year')"
    with history.server.superuser.transaction():
        history.server.rows("""select kl.call('unqualified_name', '{"name": "a"}')""")
        assert history.server.rows(past, name=history.name) == []
