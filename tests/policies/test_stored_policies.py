"""kld policy, the permissions of a check, and the web UI's page."""

import pytest

from pyengine.client.policies.checking import check_plans, stored_policies
from pyengine.client.policies.plans import read_plan
from pyengine.settings import load
from tests.support.servers.service import serving
from tests.support.states.policies import HIDDEN, TAKEN, change, plan, queues, stored

pytestmark = pytest.mark.slow

ADD_JOBS = plan(change("queue.new", "create", None, "jobs"))
FAILING = "select *, (attributes ->> 'name')::int as message from planned_resources"


def test_add_replace_list_and_delete(server, kld):
    server.backend("shop").post(queues(a="jobs", b="jobs"))
    added = kld("policy", "add", "cycle", "-", sql=f"{TAKEN}; -- the end")
    assert added == "Added the mandatory policy cycle. It finds 2 existing violations."
    assert kld("policy", "add", "cycle", "-", "--advisory", sql=TAKEN).startswith("Replaced")
    assert kld("policy", "list") == "cycle  default/default  advisory"
    kld("policy", "delete", "cycle")
    assert 'has no policy "cycle"' in kld("policy", "delete", "cycle")
    events = "select kind from kl.events where detail ->> 'name' = 'cycle' order by event_id"
    assert server.rows(events) == [("add_policy",), ("add_policy",), ("delete_policy",)]


@pytest.mark.parametrize(
    ("sql", "message"),
    [
        ("select state_name,\n  adress from planned_changes", 'line 2, column 3: column "adress"'),
        ("with a as (select 1)\nselect * from resources", "line 2: the result lacks the column"),
        ("-- é\ndelete from resources", "line 2: DELETE is not allowed"),
        ("with a as (\n\ndelete from resources) select 1", "line 3: DELETE is not allowed"),
        ("select 1;\nselect 2;", "line 2: there are 2 statements"),
        ("", "line 1: there are 0 statements"),
        (FAILING, "invalid input syntax for type integer"),
    ],
)
def test_a_faulty_statement_is_refused(server, kld, sql, message):
    server.backend("shop").post(queues(a="jobs"))
    assert message in kld("policy", "add", "faulty", "-", sql=sql)
    assert server.call("list_policies") == []


def test_no_policy_is_added_while_queries_are_disabled(kld):
    assert "queries are disabled" in kld("policy", "add", "a", "-", sql=TAKEN, KL_QUERY_URL=None)


def test_a_policy_sees_only_its_environment(invocation, server, check, kl):
    other = server.call("create_environment", workspace="default", name="other")
    server.backend("shop").post(queues(a="jobs", b="jobs"))
    server.backend(f"{other}/shop").post(queues(c="jobs"))
    with stored(server, "names", TAKEN, environment="default/other"):
        assert stored_policies(invocation, load()) == []
        assert kl("check").lines == ["1 policy, 0 violations."]
        assert check({"shop": ADD_JOBS, f"{other}/shop": ADD_JOBS}).lines[:-1] == [
            f"policy names: queue.c in {other}/shop: the name jobs is taken",
            f"policy names: queue.new in {other}/shop: the name jobs is taken",
        ]


@pytest.mark.parametrize(
    ("name", "limit"),
    [("app", {"state_prefix": "app"}), ("app?slice=mine", {"slice": "mine"})],
    ids=["prefix", "slice"],
)
def test_a_limited_token_gets_only_counts_of_other_states(server, check, sign_in, name, limit):
    server.backend("app").post(queues())
    server.backend("app").slice("mine", "queue.new")
    server.backend("shop").post(queues(a="jobs"))
    sign_in("state:read", **limit)
    with stored(server, "names", TAKEN):
        assert check({name: ADD_JOBS}).lines[:-1] == [
            f"policy names: queue.new in app: {HIDDEN}",
            "policy names: 1 violation in states that this token cannot view",
        ]


def test_a_limited_token_gets_no_error_message(server, kl, sign_in):
    server.backend("shop").post(queues(a="jobs"))
    sign_in("state:read", state_prefix="app")
    with stored(server, "numbers", FAILING):
        assert kl("check").lines[0].startswith("policy numbers could not run: SQLSTATE 22P02;")


@pytest.mark.parametrize(
    ("permission", "body"),
    [
        ("state:read", {"plans": [{"state": "app"}, {"state": "shop"}]}),
        ("state:view", {"plans": [{"state": "app"}]}),
        ("state:view", {"policies": [{"name": "draft", "statement": TAKEN}]}),
        ("outputs:read", {}),
    ],
)
def test_checks_that_a_limited_token_may_not_run(server, sign_in, permission, body):
    headers = {"Authorization": f"Bearer {sign_in(permission, state_prefix='app')}"}
    assert server.client.post("/v1/check", json=body, headers=headers).status_code == 403


def test_the_servers_role_runs_no_policy(server):
    ((result,),) = server.as_kl_server("select kl.run_policy(%(sql)s, array[''], 1)", sql=TAKEN)
    assert result == {"error": "policies run only as the query role"}


@pytest.mark.parametrize(("advisory", "status"), [(False, 1), (True, 0)])
def test_a_policy_that_fails_has_not_passed(server, check, advisory, status):
    with stored(server, "numbers", FAILING, advisory=advisory):
        assert check({"app": ADD_JOBS}).exit_code == status


@pytest.mark.costly
def test_a_timeout_affects_no_other_policy(server, kl, monkeypatch):
    monkeypatch.setenv("KL_DATABASE_URL", server.database.conninfo())
    monkeypatch.setenv("KL_QUERY_URL", server.database.conninfo("kl_query"))
    monkeypatch.setenv("KL_QUERY_SECONDS", "3")
    endless = "select '' as state_name, '' as address, pg_sleep(600) as message"
    with stored(server, "endless", endless), stored(server, "names", TAKEN):
        first, second = kl("check", "-json").json["policies"]
    assert "KL_QUERY_SECONDS" in first["error"]
    assert second["error"] is None


@pytest.mark.usefixtures("kl")
def test_a_server_without_a_query_role_passes_nothing(invocation, server, monkeypatch):
    plans = [read_plan(ADD_JOBS, "app")]
    with serving(KL_DATABASE_URL=server.database.conninfo()) as (_, url):
        monkeypatch.setenv("KL_STATE_URL", url)
        with stored(server, "names", TAKEN):
            enforced, ignored = (
                check_plans(invocation, load(), plans),
                check_plans(invocation, load(), plans, ["names"]),
            )
    assert enforced.refusal.endswith("add -ignore-policy names")
    assert ignored.refusal is None


def test_the_web_ui_shows_the_violations_that_a_token_may_view(server, sign_in):
    for name in ("app", "shop"):
        server.backend(name).post(queues(a="<b>"))
    cookie = {"Cookie": f"kilolock_token={sign_in('state:view', state_prefix='app')}"}
    with stored(server, "names", TAKEN):
        page = server.client.get("/ui/policies", headers=cookie).text
        cookie = {"Cookie": f"kilolock_token={sign_in('state:view')}"}
        whole = server.client.get("/ui/policies", headers=cookie).text
    assert "the name &lt;b&gt; is taken" in whole
    assert HIDDEN in page
    assert "1 violation in states that you cannot view" in page
    assert "shop" not in page


def test_rows_of_another_environment_are_only_counted(server, kl):
    server.call("create_environment", workspace="default", name="apart")
    server.backend("shop").post(queues(a="jobs"))
    everything = "select state_name, address, attributes ->> 'name' as message from resources"
    with stored(server, "all", everything, environment="default/apart"):
        (result,) = kl("check", "-json").json["policies"]
    assert result["violations"] == []
    assert result["hidden_count"] == 1


def test_a_second_environment_is_refused_and_not_dropped(kld):
    printed = kld(
        "policy", "add", "names", "-", "--environment=a/b", "--environment=a/c", sql=TAKEN
    )
    assert "a policy has one environment" in printed


@pytest.mark.parametrize(
    ("source", "warning"),
    [
        ("module_calls /* not planned_resources */", "this policy cannot stop any plan"),
        ("resources as planned_resources", "this policy cannot stop any plan"),
        ("planned_resources where mode = 'data'", "a data source cannot stop a plan"),
        ("resources join planned_changes using (state_name, address)", None),
        ("planned_resources", None),
    ],
)
def test_adding_a_policy_that_no_plan_affects_warns(kld, source, warning):
    statement = f"select state_name, address, 'no' as message from {source}"
    added, *warnings = kld("policy", "add", "rule", "-", sql=statement).splitlines()
    assert added.startswith("Added")
    assert [line.split(",")[0] for line in warnings] == ([f"Warning: {warning}"] if warning else [])
