"""Every name, link and message of a page is true, for each kind of user and in each environment."""

import uuid

import pytest
from playwright.sync_api import expect

from tests.support.servers.browsing import Visitor
from tests.support.servers.guarded import Guarded
from tests.support.servers.service import running_server
from tests.support.states.activity import apply, refresh, save
from tests.support.states.documents import instance, lock_info, resource, state
from tests.support.states.policies import stored

pytestmark = pytest.mark.slow

POLL_MILLISECONDS = 5100
NOTHING = "select state_name, address, 'no' as message from planned_resources where false"
EVERYTHING = "select state_name, address, 'no' as message from planned_resources"
LONG_NAME = "wide/" + "_".join(["customer_notifications"] * 8)

BROKEN_LINKS = """async () => {
    const links = [...document.querySelectorAll("main a[href^='/']")]
    const broken = []
    for (const link of new Set(links.map((each) => each.getAttribute("href")))) {
        if (!(await fetch(link)).ok) broken.push(link)
    }
    return broken
}"""


@pytest.fixture(scope="module", autouse=True)  # it cannot start after a browser
def server(newest_cluster):
    with newest_cluster.clone() as database, running_server(database, KL_AUTH="database") as server:
        server.client.headers["Authorization"] = f"Bearer {Guarded(server).token('admin')}"
        yield server


@pytest.fixture(scope="module")
def lab(server):
    """The prefix of a second environment."""
    return server.call("create_environment", workspace="default", name="lab") + "/"


@pytest.fixture
def sign_in(server, browser):
    """Return a visitor with a new token, which by default may view everything."""
    with browser.new_context() as context:

        def sign_in(permission="state:view", **limits):
            token = Guarded(server).token(permission, name="Zoe", **limits)
            context.add_cookies(
                [{"name": "kilolock_token", "value": token, "domain": "127.0.0.1", "path": "/ui"}]
            )
            return Visitor(server, context.new_page())

        yield sign_in


def begin_run(backend, actor):
    run = {"state": backend.name, "apply_id": str(uuid.uuid4())}
    lane = {"lane": "full-trunk-fallback", "slice": ""}
    backend.server.call("begin_scoped_apply", actor=actor, who=actor, **lane, **run)
    return run


def apply_with_kl(backend, *names):
    """Return the ID of the run."""
    run = begin_run(backend, "job")
    apply(backend, "job", " ".join(names))
    backend.server.call("finish_scoped_apply", status="committed", **run)
    return run["apply_id"]


def refuse(backend, who):
    assert backend.lock(lock_info(str(uuid.uuid4()), Who=who)).is_error


def menu(page):
    return page.locator(".top nav a").all_inner_texts()


@pytest.mark.costly
def test_activity_shows_refusals_and_overrides(server, lab, sign_in):
    backend = server.backend(f"{lab}rules/app")
    apply(backend, "ann", "a")
    with stored(server, "names", NOTHING, environment="default/lab", enforced=True):
        refuse(backend, "bob")
        run = begin_run(backend, "carol")
        overriding = {"passed": [], "ignored": ["names"]} | run
        server.client.post(
            "/v1/call/admit_apply", json=overriding, headers={"Kilolock-Actor": "carol"}
        ).raise_for_status()
        server.call("finish_scoped_apply", status="committed", **run)
    visitor = sign_in()
    rows = visitor.page.locator("tbody tr")

    visitor.open("/ui/activity?prefix=rules/")
    expect(rows).to_contain_text(["Overrode the enforced policy names", "Refused", "v1"])
    expect(rows.locator(".by a")).to_have_text(["carol", "bob", "ann"])
    expect(rows.locator(".name")).to_have_text([backend.name] * 3)
    expect(rows.get_by_role("link", name="run", exact=True)).to_have_count(1)
    assert visitor.page.evaluate(BROKEN_LINKS) == []

    for query, authors in {
        f"prefix={lab}rules/&author=bob": ["bob"],
        "prefix=rules/&until=1h": [],
        "prefix=ws_": [],
    }.items():
        visitor.open(f"/ui/activity?{query}")
        expect(rows.locator(".by a")).to_have_text(authors)

    outsider = sign_in(environment="default/default")
    outsider.open("/ui/activity?prefix=rules/")
    expect(outsider.page.locator("main")).to_contain_text("No changes match")


@pytest.mark.costly
def test_activity_pages_through_refusals(server, sign_in):
    backend, authors = server.backend("refused/app"), [f"user{no}" for no in range(101)]
    apply(backend, "first", "a")
    with stored(server, "names", NOTHING, enforced=True):
        for author in authors:
            refuse(backend, author)
    apply(backend, "last", "b")
    visitor = sign_in()
    shown = visitor.page.locator(".by a")
    visitor.open("/ui/activity?prefix=refused/")
    expect(shown).to_have_text(["last", *authors[:1:-1]])
    visitor.page.get_by_role("link", name="Older changes").click()
    expect(shown).to_have_text(["user1", "user0", "first"])


@pytest.mark.costly
@pytest.mark.usefixtures("lab")
@pytest.mark.parametrize(
    ("environment", "text"),
    [
        ("default/lab", "may view no state of this environment"),
        ("default/typo", 'environment "default/typo" not found'),
        ("default/default", "No policies in default/default"),
    ],
)
def test_only_a_visible_environment_has_no_policies(sign_in, environment, text):
    visitor = sign_in(environment="default/default")
    visitor.open(f"/ui/policies?environment={environment}")
    expect(visitor.page.locator(".head")).to_contain_text(text)


@pytest.mark.costly
def test_all_violations_can_be_reached(server, lab, sign_in):
    instances = [instance(index_key=f"k{no:03}") for no in range(130)]
    server.backend(f"{lab}many").post(state(1, resource("a", *instances))).raise_for_status()
    visitor = sign_in()
    addresses = visitor.page.locator("tbody .ad b")
    with stored(
        server, "all", f"{EVERYTHING} where state_name = 'many'", environment="default/lab"
    ):
        visitor.open(f"/ui/policies?environment={lab.rstrip('/')}")
        expect(addresses).to_have_count(100)
        visitor.page.get_by_role("link", name="Next").click()
        expect(addresses).to_have_text([f'a["k{no}"]' for no in range(100, 130)])
        visitor.page.get_by_role("link", name="Previous").click()
        expect(addresses.first).to_have_text('a["k000"]')


@pytest.mark.costly
@pytest.mark.parametrize("path", ["/ui/ask", "/ui/state?name=theirs"])
def test_a_refusal_names_the_user_and_leads_back(sign_in, path):
    visitor = sign_in(state_prefix="mine/")
    page = visitor.page
    visitor.open(path)
    expect(page.locator("h1")).to_have_text("Access denied")
    expect(page.locator(".caller")).to_have_text("Zoe")
    assert "Query" not in menu(page)
    page.locator("main").get_by_role("link").click()
    expect(page.locator("h1")).to_have_text("No state yet")


@pytest.mark.costly
@pytest.mark.parametrize(
    ("permission", "limits", "has_query"),
    [
        ("state:view", {}, True),
        ("state:read", {}, False),
        ("state:view", {"environment": "default/default"}, False),
    ],
)
def test_the_menu_has_the_query_page_only_if_it_opens(sign_in, permission, limits, has_query):
    visitor = sign_in(permission, **limits)
    visitor.open("/ui/versions")
    assert ("Query" in menu(visitor.page)) == has_query
    visitor.open("/ui/ask")
    expect(visitor.page.locator("h1")).to_have_text("Query" if has_query else "Access denied")


def test_a_token_that_may_view_nothing_gets_no_menu(sign_in):
    visitor = sign_in("metrics:read")
    visitor.open("/ui")
    expect(visitor.page.locator(".caller")).to_have_text("Zoe")
    assert menu(visitor.page) == []
    visitor.page.get_by_role("button", name="Sign in with another token").click()
    expect(visitor.page.locator("h1")).to_have_text("Sign in")


@pytest.mark.costly
def test_signing_out_clears_the_sql_of_all_tabs_and_history_entries(sign_in):
    visitor, other_tab = sign_in(), sign_in()
    page = visitor.page
    for each in (visitor, other_tab):
        each.open("/ui/ask")
        each.page.locator("textarea").fill("select 'treetop'")
    visitor.open("/ui/versions")
    page.get_by_role("button", name="Sign out").click()
    expect(page.locator("h1")).to_have_text("Sign in")

    sign_in()
    page.go_back()
    page.go_back()
    expect(page.locator("textarea")).to_have_value("")
    assert "treetop" not in page.evaluate("JSON.stringify([sessionStorage, history.state])")
    other_tab.page.reload()
    expect(other_tab.page.locator("textarea")).to_have_value("")


@pytest.mark.costly
def test_the_runs_of_a_deleted_state_have_no_broken_link(server, lab, sign_in):
    backend = server.backend(f"{lab}gone")
    run_id = apply_with_kl(backend, "a")
    refresh(backend)
    backend.delete().raise_for_status()
    visitor = sign_in()
    visitor.open("/ui/runs")
    expect(visitor.page.locator("main")).to_contain_text(f"refresh {lab}gone (since deleted)")
    assert visitor.page.evaluate(BROKEN_LINKS) == []
    visitor.open(f"/ui/runs?id={run_id}")
    expect(visitor.page.locator("tbody .name")).to_have_text(f"{lab}gone")
    assert visitor.page.evaluate(BROKEN_LINKS) == []


@pytest.mark.costly
def test_no_page_links_to_a_pruned_version(server, sign_in):
    backend = server.backend("pruned")
    run_id = apply_with_kl(backend, "kept")
    save(backend, "kept", "b")
    save(backend, "kept", "c")
    server.call("prune_state", state="pruned", keep="0s", apply=True)
    save(backend, "kept", "d")
    visitor = sign_in()
    for path in (
        f"runs?id={run_id}",
        "state?name=pruned",
        "history?name=pruned",
        "activity?prefix=pruned",
        "resource?state=pruned&address=terraform_data.kept",
        "resource?state=pruned&address=terraform_data.c",
        "changes?name=pruned&to=v3",
    ):
        visitor.open(f"/ui/{path}")
        assert visitor.page.evaluate(BROKEN_LINKS) == [], path
    expect(visitor.page.locator("[name=to] option")).to_contain_text(["v4", "v3"])
    expect(visitor.page.locator("[name=to] option")).to_have_count(2)


def test_a_first_lock_names_its_environment(server, lab, sign_in):
    backend, lock = server.backend(f"{lab}new"), lock_info("first")
    backend.lock(lock).raise_for_status()
    visitor = sign_in()
    visitor.open("/ui")
    expect(visitor.page.locator("#locks .name")).to_have_text(f"{lab}new")
    backend.unlock(lock).raise_for_status()


def watching(visitor, path):
    visitor.page.clock.install()
    visitor.open(path)
    return visitor.page


@pytest.mark.costly
def test_the_overview_follows_an_apply_between_two_polls(server, sign_in):
    backend = server.backend()
    apply(backend, "ann", "a")
    page = watching(sign_in(), f"/ui/state?name={backend.name}")
    apply(backend, "bob", "a b")
    page.clock.run_for(POLL_MILLISECONDS)
    expect(page.locator(".facts")).to_contain_text("Version 2")

    server.call("finish_scoped_apply", status="failed", error="quota", **begin_run(backend, "job"))
    page.clock.run_for(POLL_MILLISECONDS)
    expect(page.locator("main")).to_contain_text("The last apply failed")


@pytest.mark.costly
def test_the_list_follows_an_apply_and_keeps_a_typed_filter(server, sign_in):
    backend = server.backend("live/app")
    apply(backend, "ann", "a")
    page = watching(sign_in(), "/ui?prefix=live/")
    page.get_by_label("Filter by state name").fill("half a wo")
    apply(backend, "bob", "a b")
    apply(server.backend("live/new"), "carol", "a")
    page.clock.run_for(POLL_MILLISECONDS)
    expect(page.locator("tbody tr")).to_contain_text(["bob", "carol"])
    expect(page.get_by_label("Filter by state name")).to_have_value("half a wo")

    server.call("finish_scoped_apply", status="failed", error="quota", **begin_run(backend, "job"))
    page.clock.run_for(POLL_MILLISECONDS)
    expect(page.locator("tbody")).to_contain_text("apply failed")


@pytest.mark.costly
def test_the_lock_notice_of_a_resource_follows_an_apply(server, sign_in):
    backend, lock = server.backend(), lock_info("apply", Who="bob")
    apply(backend, "ann", "a")
    page = watching(sign_in(), f"/ui/resource?state={backend.name}&address=terraform_data.a")
    notice = page.get_by_text("has locked this resource")
    backend.lock(lock).raise_for_status()
    page.clock.run_for(POLL_MILLISECONDS)
    expect(notice).to_contain_text("bob")

    page.route("**/ui/held?*", lambda route: route.abort(), times=1)
    page.clock.run_for(POLL_MILLISECONDS)
    expect(page.get_by_role("alert")).to_contain_text("The locks are unknown")
    expect(notice).to_be_hidden()

    changed = resource("a", instance({"id": "a", "size": "large"}))
    backend.post(state(2, changed), lock["ID"]).raise_for_status()
    backend.unlock(lock).raise_for_status()
    page.clock.run_for(POLL_MILLISECONDS)
    expect(page.locator(".attrs")).to_contain_text("large")
    expect(notice).to_have_count(0)
    expect(page.locator("#locks")).to_be_hidden()


@pytest.mark.costly
@pytest.mark.parametrize("search", ["q=ann's", "q=former", "q=10.9.8.7&state=searched"])
def test_an_empty_search_offers_a_query_that_finds_the_object(server, sign_in, search):
    backend = server.backend("searched")
    if not backend.versions():
        former = resource("former", instance({"id": "i-1", "ip": "10.9.8.7", "name": "Ann's"}))
        backend.post(state(1, former)).raise_for_status()
        save(backend, "other")
    visitor = sign_in()
    page = visitor.page
    visitor.open(f"/ui/find?{search}")
    expect(page.locator("#found")).to_contain_text("covers only current addresses and IDs")
    page.get_by_role("link", name="Search past objects and all attributes").click()
    page.get_by_role("button", name="Run").click()
    expect(page.locator("#result .ad")).to_have_text(["terraform_data.former"])


@pytest.mark.costly
def test_an_empty_search_offers_no_query_that_would_be_refused(sign_in):
    visitor = sign_in(state_prefix="mine/")
    visitor.open("/ui/find?q=former")
    expect(visitor.page.locator("#found")).to_contain_text("which you may not run here")
    assert visitor.page.evaluate(BROKEN_LINKS) == []


@pytest.mark.costly
def test_old_diffs_have_previous_and_next(server, sign_in):
    backend = server.backend("long")
    apply(backend, "ann", "a")
    apply(backend, "bob", "a b", "a b c")
    for number in range(202):
        backend.post(state(4 + number, resource(f"r{number}"))).raise_for_status()
    visitor = sign_in()
    page = visitor.page
    visitor.open("/ui/changes?name=long&to=v1")
    expect(page.get_by_role("link", name="Previous")).to_have_count(0)
    page.get_by_role("link", name="Next").click()
    expect(page.locator("li.obj .ad b")).to_have_text(["b", "c"])
    for link, version in [("Next", 4), ("Next", 5), ("Next", 6), ("Previous", 5)]:
        page.get_by_role("link", name=link).click()
        expect(page.locator("[name=to]")).to_have_value(f"v{version}")


@pytest.fixture(scope="module")
def wide(server, lab):
    block = resource("notifications", module="module.customer_notification_service")
    for name in (LONG_NAME, f"{lab}wide/app", "wide/db"):
        server.backend(name).post(state(1, block)).raise_for_status()


@pytest.mark.costly
@pytest.mark.usefixtures("wide")
@pytest.mark.parametrize(
    "path",
    [
        "?q=wide",
        "/find?q=notifications",
        "/activity?prefix=wide",
        f"/state?name={LONG_NAME}",
        f"/resource?state={LONG_NAME}&address=module.customer_notification_service",
    ],
    ids=["states", "search", "activity", "state", "resource"],
)
def test_a_long_name_pushes_nothing_off_the_screen(sign_in, path):
    visitor = sign_in()
    visitor.open(f"/ui{path}")
    for width in (1280, 800, 375):
        visitor.page.set_viewport_size({"width": width, "height": 800})
        assert visitor.page.evaluate("document.documentElement.scrollWidth") <= width


@pytest.mark.costly
@pytest.mark.usefixtures("wide")
def test_a_search_result_has_the_width_of_a_phone(sign_in):
    visitor = sign_in()
    visitor.page.set_viewport_size({"width": 375, "height": 800})
    visitor.open("/ui/find?q=service")
    assert visitor.page.locator("tbody td").first.bounding_box()["width"] > 280
