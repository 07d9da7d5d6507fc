"""What people do with the page: keyboard, polling, questions, forms without script."""

import pytest
from playwright.sync_api import Browser, expect

from tests.support.estates.estate import RECORDS
from tests.support.servers.browsing import Visitor
from tests.support.servers.service import Server, running_server
from tests.support.states.documents import lock_info

pytestmark = pytest.mark.slow


@pytest.mark.costly
def test_an_open_page_shows_new_locks(visitor: Visitor) -> None:
    visitor.page.clock.install()
    visitor.open("/ui")
    backend = visitor.server.backend("network/prod")
    assert backend.lock(lock_info("new", Who="zoe@laptop")).status_code == 200
    try:
        visitor.page.clock.run_for(6000)
        expect(visitor.page.locator(".locks")).to_contain_text("zoe@laptop")
    finally:
        backend.unlock(lock_info("new"))
    visitor.page.clock.run_for(6000)
    expect(visitor.page.locator(".locks")).not_to_contain_text("zoe@laptop")
    assert visitor.complaints == []


def test_keyboard(visitor: Visitor) -> None:
    page = visitor.page
    visitor.open("/ui")
    page.keyboard.press("/")
    page.keyboard.type("alarm cpu")
    page.keyboard.press("Enter")
    expect(page.locator("h1")).to_contain_text("matching “alarm cpu”")
    page.keyboard.press("j")
    page.keyboard.press("Enter")
    expect(page.locator("h1")).to_contain_text("aws_cloudwatch_metric_alarm.cpu")
    page.keyboard.press("g")
    page.keyboard.press("d")
    expect(page.locator("h1")).to_contain_text("changed outside Terraform")
    page.keyboard.press("t")
    expect(page.locator("html")).to_have_attribute("data-theme", "dark")
    page.evaluate("localStorage.clear()")
    page.keyboard.press("?")
    expect(page.locator("dialog")).to_be_visible()
    visitor.open("/ui/changes?name=payments/prod&to=v5")
    page.keyboard.press("[")
    expect(page.locator(".facts")).to_contain_text("version 4")
    assert visitor.complaints == []


@pytest.mark.costly
def test_longer_lists_load_when_they_are_reached(visitor: Visitor) -> None:
    visitor.open("/ui/find?state=edge/dns")
    rows = visitor.page.locator("#found tbody tr")
    expect(rows).to_have_count(101)  # the last one is the link
    visitor.page.keyboard.press("End")
    expect(rows).to_have_count(RECORDS)
    assert visitor.complaints == []


@pytest.mark.costly
def test_questions_in_sql(visitor: Visitor) -> None:
    page = visitor.page
    visitor.open("/ui/ask?sql=select+41")
    expect(page.locator("textarea")).to_have_value("select 41")
    expect(page.locator("#result table")).to_have_count(0)  # a link runs nothing
    page.locator("textarea").fill("select 40 + 2 as answer")
    page.keyboard.press("Control+Enter")
    expect(page.locator("#result td")).to_contain_text("42")
    assert visitor.complaints == []
    page.locator("textarea").fill("select adress from resources")
    page.get_by_role("button", name="Run").click()
    expect(page.get_by_role("alert")).to_contain_text('line 1, column 8: column "adress" does not')


@pytest.mark.costly
def test_everything_works_without_script(filled: Server, browser: Browser) -> None:
    page = browser.new_page(java_script_enabled=False)
    page.goto(f"{filled.url}/ui/changes?name=payments/prod")
    page.locator("select[name=to]").select_option("v7")
    page.locator("select[name=from]").select_option("v5")
    page.get_by_role("button", name="Compare").click()
    expect(page.locator(".facts")).to_contain_text("version 7")
    page.locator("#find").fill("kms")
    page.locator("#find").press("Enter")
    expect(page.locator("#found tbody")).to_contain_text("aws_kms_key.payments")
    page.goto(f"{filled.url}/ui")
    for direction in ("descending", "ascending"):
        page.get_by_role("link", name="Objects", exact=True).click()
        expect(page.locator(f"th[aria-sort={direction}]")).to_have_text("Objects")
    page.goto(f"{filled.url}/ui/ask")
    page.locator("textarea").fill("select 40 + 2 as answer")
    page.get_by_role("button", name="Run").click()
    expect(page.locator("#result td")).to_contain_text("42")
    page.close()


@pytest.mark.costly
def test_signing_in_and_out(filled: Server, browser: Browser) -> None:
    settings = {"KL_AUTH": "static", "KL_STATIC_TOKEN": "a token"}
    with running_server(filled.database, **settings) as server:
        page = browser.new_page()
        page.goto(f"{server.url}/ui/drift")
        page.get_by_label("Token").fill("a token")
        page.get_by_role("button", name="Sign in").click()
        expect(page.locator("h1")).to_contain_text("changed outside Terraform")
        page.get_by_role("button", name="Sign out").click()
        expect(page.locator("h1")).to_have_text("Sign in")
        page.get_by_label("Token").fill("a token")
        page.get_by_role("button", name="Sign in").click()
        page.clock.install()
        page.goto(f"{server.url}/ui")
        page.context.clear_cookies()  # as when the token ends while the page is open
        page.clock.run_for(6000)
        expect(page.locator("h1")).to_have_text("Sign in")
        page.close()


@pytest.mark.costly
def test_the_graph_of_states_is_under_dependencies(visitor):
    visitor.open("/ui")
    visitor.page.keyboard.type("go")
    expect(visitor.page.locator(".arcs")).to_be_visible()
    expect(visitor.page.locator(".top [aria-current]")).to_have_text("Dependencies")


@pytest.mark.costly
@pytest.mark.parametrize(
    ("width", "upper", "lower"),
    [(390, "Recent changes", "Resources by"), (1280, "Resources by", "Recent changes")],
)
def test_only_a_phone_shows_the_recent_changes_before_the_map(visitor, width, upper, lower):
    visitor.page.set_viewport_size({"width": width, "height": 900})
    visitor.open("/ui/state?name=payments/prod")

    def top_of(heading):
        return visitor.page.get_by_role("heading", name=heading).bounding_box()["y"]

    assert top_of(upper) < top_of(lower)
