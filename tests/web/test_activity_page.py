"""Find out in the browser what has changed, with a team's token."""

import re
import uuid

import pytest

from tests.support.servers.browsing import Visitor
from tests.support.servers.guarded import Guarded
from tests.support.servers.service import running_server
from tests.support.states.activity import apply, refresh, save, set_time
from tests.support.states.documents import ENCRYPTED, instance, resource, state

pytestmark = pytest.mark.slow

OLD_CHANGES = 101


@pytest.fixture(scope="module", autouse=True)  # it cannot start after a browser
def guarded(newest_cluster):
    with newest_cluster.clone() as database, running_server(database, KL_AUTH="database") as server:
        made = Guarded(server)
        server.client.headers["Authorization"] = f"Bearer {made.token('admin', name='deploy')}"
        for number in range(OLD_CHANGES):
            save(server.backend("pay/old"), f"a{number}")
        set_time(server, "pay/old", "2020-07-01 12:00+00")
        server.call("prune_state", state="pay/old", keep="0s", apply=True)
        save(server.backend("pay/preview"), "a")
        server.backend("pay/preview").delete().raise_for_status()
        server.backend("pay/vault").post(ENCRYPTED).raise_for_status()
        apply(server.backend("web/site"), "bob@desk", "a")
        apply(server.backend("pay/api"), "ann@laptop", "queue", "queue topic")
        refresh(server.backend("pay/api"))
        run = {"state": "pay/db", "apply_id": str(uuid.uuid4())}
        server.call(
            "begin_scoped_apply",
            lane="full-trunk-fallback",
            slice="",
            actor="job",
            who="job",
            **run,
        )
        apply(server.backend("pay/db"), "job", "cluster")
        server.call("finish_scoped_apply", status="failed", error="quota exceeded", **run)
        yield made


@pytest.fixture
def member(guarded, browser):
    """A member of the team that owns pay/, in a time zone far from UTC."""
    with browser.new_context(timezone_id="Pacific/Auckland") as context:
        visitor = Visitor(guarded.server, context.new_page())
        visitor.open("/ui/activity")
        visitor.page.fill("[name=token]", guarded.token("state:view", state_prefix="pay/"))
        visitor.page.keyboard.press("Enter")
        visitor.page.wait_for_selector("table.activity")
        visitor.complaints.clear()  # the form comes with status 401
        yield visitor


def changes(page):
    return [" ".join(text.split()) for text in page.locator("td.state").all_inner_texts()]


@pytest.mark.costly
def test_a_team_finds_its_changes_with_their_diffs_and_runs(member):
    page = member.page
    assert changes(page)[:5] == [
        "v1 pay/db",
        "v2 pay/api",
        "v1 pay/vault",
        "v1 pay/preview (since deleted)",
        f"v{OLD_CHANGES} pay/old",
    ]
    assert "bob@desk" not in page.content()
    assert page.locator("tr", has_text="pay/preview").locator(".state a").count() == 0
    assert "encrypted" in page.locator("tr", has_text="pay/vault").inner_text()

    page.locator("tr", has_text="failed").get_by_role("link", name="run").click()
    page.wait_for_url("**/ui/runs?id=*")
    assert "quota exceeded" in page.inner_text("main")

    page.go_back()
    page.get_by_role("link", name="ann@laptop").click()
    page.wait_for_url("**/ui/activity?author=ann%40laptop")
    assert changes(page) == ["v2 pay/api"]
    assert page.locator(".addresses b").all_inner_texts() == ["queue", "topic"]
    page.get_by_role("link", name="v2").click()
    page.wait_for_url("**/ui/changes?*")
    assert page.locator("li.obj .ad b").all_inner_texts() == ["queue", "topic"]
    assert member.complaints == []


@pytest.mark.costly
def test_the_filters_last_through_all_pages(member):
    page = member.page
    page.get_by_label("State prefix").fill("pay/")
    page.get_by_label("Until").fill("24h")
    page.get_by_role("button", name="Filter").click()
    page.wait_for_url("**until=24h")
    found = changes(page)
    page.get_by_role("link", name="Older changes").click()
    page.wait_for_url("**before=*")
    assert found + changes(page) == [f"v{no} pay/old" for no in range(OLD_CHANGES, 0, -1)]
    assert page.get_by_label("Until").input_value() == "24h"
    assert "2020-07-01 12:00" in page.inner_text("tbody")
    assert page.get_by_role("link", name="Older changes").count() == 0


def get(guarded, query):
    cookie = {"Cookie": f"kilolock_token={guarded.token('state:view')}"}
    return guarded.server.client.get(f"/ui/activity?{query}", headers=cookie)


@pytest.mark.parametrize(
    ("query", "rows"),
    [
        ("since=24h", 5),
        ("since=24H", 5),
        ("since=1w", 5),
        ("since=+1 day 12h+", 5),
        ("since=99y", 100),
        ("since=20200702", 5),
        ("since=2020-07-01t12:01z", 5),
        ("prefix=+web/%09", 1),
        ("author=+ann@laptop+", 1),
        ("author=+&since=24h&until=+", 5),
        ("since=2020-07-02", 5),
        ("since=2020-07-01 12:00", 100),
        ("since=2020-07-01T12:01", 5),
        ("since=2020-07-01T14:00%2B02:00", 100),
        ("since=2020-07-01T14:00+02:00", 100),
        ("since=2020-07-01T11:00-02:00", 5),
        ("since=24h&until=48h", 0),
        ("prefix=%25", 0),
        ("prefix=pay_", 0),
        ("prefix=web%00", 1),
        ("author=ann", 0),
    ],
)
def test_a_filter_selects(guarded, query, rows):
    assert get(guarded, query).raise_for_status().text.count('<td class="state">') == rows


@pytest.mark.parametrize(
    "query",
    [
        "since=yesterday",
        "since=24",
        "since=-1h",
        "since=1x",
        "since=9999y",
        "since=999999999y",
        "until=2026-02-30",
        "until=0001-01-01T00:00%2B05",
        "before=1_2_3_4",
    ],
)
def test_a_bad_value_is_named(guarded, query):
    response = get(guarded, query)
    assert response.status_code == 400
    assert re.search(rf">{query.partition('=')[0]} (must be|is not valid)", response.text)


def test_a_row_names_its_first_addresses_safely(service, backend):
    keys = ["<script>", "k" * 900, "x", "y", "z"]
    instances = [instance(index_key=key) for key in keys]
    backend.post(state(1, resource("a", *instances))).raise_for_status()
    page = service.client.get("/ui/activity", params={"prefix": backend.name}).text
    escaped, abbreviated, last = re.findall(r"terraform_data\.<wbr><b>(.*?)</b>", page)
    assert escaped == "a[&#34;&lt;script&gt;&#34;]"
    assert abbreviated.endswith("kkk…")
    assert last == "a[&#34;x&#34;]"
    assert "and 2 more" in page
