"""A user who is limited to shop/ learns nothing of the states of payments."""

import json
import uuid
from pathlib import Path

import msgspec
import pytest
from psycopg import sql

from pyengine.client.policies.plans import read_plan
from server.web import _VIEWS as PAGES
from tests.support.servers.browsing import Visitor
from tests.support.servers.guarded import Guarded
from tests.support.servers.service import running_server
from tests.support.states.documents import instance, resource, state
from tests.support.states.policies import change, plan

pytestmark = pytest.mark.slow

OVERLAPS = (Path(__file__).parents[2] / "sql/policies/overlapping_vpcs.sql").read_text()
POLICIES = {
    "overlaps": OVERLAPS,
    "columns": """
        select 'shop/app' as state_name, address, 'no' as message from planned_resources
        union all select 'shop/' || state_name, '', 'no' from planned_resources
    """,
    "exceptions": """
        select state_name, address, 'only payments/net may' as message from planned_resources
        where state_name <> 'payments/net' and type <> 'payments_vault'
    """,
    "fails": "select *, state_name::int as message from planned_resources order by state_name",
    "invalid": "select *, payments as message from planned_resources",
}
FAILED = "terraform exited with status 1 at aws_vpc.main"
INVOCATION = str(uuid.uuid4())


def vpc(name, cidr):
    return state(1, resource(name, instance({"id": name, "cidr_block": cidr}), type="aws_vpc"))


def leaks(text):
    return [word for word in ("payments", "ledger", "10.7.0.0") if word in text]


@pytest.fixture(scope="module", autouse=True)  # it cannot start after a browser
def guarded(newest_cluster):
    with newest_cluster.clone() as database, running_server(database, KL_AUTH="database") as server:
        made = Guarded(server)
        server.client.headers["Authorization"] = f"Bearer {made.token('admin')}"
        server.backend("payments/net").post(vpc("ledger", "10.7.0.0/16")).raise_for_status()
        server.backend("shop/app").post(vpc("main", "10.7.1.0/24")).raise_for_status()
        for name, statement in POLICIES.items():
            server.superuser.execute("select kl.add_policy(%s, %s)", (name, statement))
        for root, result, reason in [
            ("payments/net", "failed", "the plan failed at aws_vpc.ledger"),
            ("shop/app", "not run", "payments/net failed"),
            ("shop/db", "failed", FAILED),
        ]:
            info = {"invocation": INVOCATION, "root": root}
            server.call(
                "record_apply_result",
                state=root,
                result=result,
                reason=reason,
                actor="ci",
                info=info,
            )
        yield made


@pytest.fixture
def token(guarded):
    return guarded.token("state:read", "state:view", state_prefix="shop/")


def test_her_pages(guarded, browser, token):
    with browser.new_context() as context:
        visitor = Visitor(guarded.server, context.new_page())
        page = visitor.page
        visitor.open("/ui/policies")
        page.fill("[name=token]", token)
        page.keyboard.press("Enter")
        overlap = page.locator("section", has_text="overlaps").locator("tbody tr").inner_text()
        assert "aws_vpc.main" in overlap
        assert "violates the policy" in overlap
        assert leaks(page.content()) == []

        visitor.open(f"/ui/runs?id={INVOCATION}")
        assert "not run: the reason is hidden" in page.inner_text("main")
        assert FAILED in page.inner_text("main")
        assert leaks(page.content()) == []

        for path in PAGES:
            visitor.open(f"{path}?name=shop/app&state=shop/app&address=aws_vpc.main&q=vpc")
            assert leaks(page.content()) == [], path


@pytest.mark.variant
@pytest.mark.parametrize("has_plan", [False, True])
def test_her_checks(guarded, token, has_plan):
    new = change("aws_vpc.new", "create", None, {"cidr_block": "10.7.2.0/24"})
    plans = [msgspec.json.decode(read_plan(plan(new), "shop/app").encoded)] if has_plan else []
    answer = guarded.request(token, "POST", "/v1/check", json={"plans": plans})
    assert leaks(answer.text) == []
    results = {result["name"]: result for result in answer.json()["policies"]}
    (violation,) = results["overlaps"]["violations"]
    assert violation["address"] == ("aws_vpc.new" if has_plan else "aws_vpc.main")
    assert results["fails"]["error"]
    assert results["invalid"]["error"]
    assert "10.7.0.0/16" in guarded.server.client.post("/v1/check", json={"plans": plans}).text


@pytest.mark.quick
@pytest.mark.parametrize(
    ("function", "arguments"),
    [
        ("list_policies", {}),
        ("list_apply_runs", {"state": "shop/app"}),
        ("state_status", {"state": "shop/app"}),
    ],
)
def test_her_calls(guarded, token, function, arguments):
    path = f"/v1/call/{function}"
    answer = guarded.request(token, "POST", path, json=arguments)
    assert answer.status_code == 200
    assert leaks(answer.text) == []


def test_what_is_hidden_from_her_is_shown_to_a_reader_of_all_states(guarded):
    everything = guarded.token("state:view")
    assert (
        "payments/net failed"
        in guarded.server.client.get(
            f"/ui/runs?id={INVOCATION}", headers={"Cookie": f"kilolock_token={everything}"}
        ).text
    )
    assert leaks(guarded.request(everything, "POST", "/v1/call/list_policies", json={}).text)


def test_she_cannot_ask_for_the_statements(guarded, token):
    calls = {"/v1/call/policies_to_run": {"environment": ""}, "/v1/query": {"sql": "select 1"}}
    for path, body in calls.items():
        assert guarded.request(token, "POST", path, json=body).is_client_error


def test_no_view_tells_her(guarded, token):
    views = guarded.server.rows("select viewname from pg_views where schemaname = 'kl'")
    with guarded.server.database.connect("kl_query") as conn, conn.transaction():
        conn.execute("select set_config('kl.token', %s, true)", (token,))
        for (view,) in views:
            query = sql.SQL("select shown::text from kl.{} as shown").format(sql.Identifier(view))
            assert leaks(json.dumps(conn.execute(query).fetchall())) == [], view


@pytest.mark.costly
def test_a_token_of_an_environment_gets_the_text_of_policies_that_stay_in_it(guarded):
    server = guarded.server
    prefix = server.call("create_environment", workspace="default", name="lab")
    server.backend(f"{prefix}/app").post(vpc("main", "10.9.0.0/16")).raise_for_status()
    select = "select *, (select max(state_name) from {}) as message from planned_resources"
    sources = {"inside": "planned_resources", "view": "resources", "call": "kl.inventory_at(now())"}
    sources["xml"] = "concat(query_to_xml('table kl.states', true, true, '')) as state_name"
    for name, source in sources.items():
        add = "select kl.add_policy(%s, %s, false, 'default/lab')"
        server.superuser.execute(add, (name, select.format(source)))
    token = guarded.token("state:view", environment="default/lab")
    answer = guarded.request(token, "POST", "/v1/check", json={"environment": "default/lab"}).json()
    messages = {each["name"]: each["violations"][0]["message"] for each in answer["policies"]}
    assert messages["inside"] == "app"
    assert "hidden" in messages["view"]
    assert "hidden" in messages["call"]
    assert "hidden" in messages["xml"]
