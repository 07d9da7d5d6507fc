"""The Inventory page, and the list of views on the query page."""

import csv
import io
import json
import re
from collections.abc import Iterator

import pytest
from playwright.sync_api import Locator, Page, expect
from psycopg.rows import namedtuple_row

from server.web.view_list import ANALYST_VIEWS, VIEWS
from tests.support.estates.estate import AWS, HOSTILE
from tests.support.servers.browsing import Visitor
from tests.support.servers.clusters import Cluster
from tests.support.servers.guarded import Guarded
from tests.support.servers.service import Server, running_server
from tests.support.states.documents import ENCRYPTED, Json, encoded, instance, resource, state

pytestmark = pytest.mark.variant

SHOP, LAB = "111122223333", "444455556666"
ODD_KEY = "o'dd %s {0}&=_"
ODD_VALUES = (HOSTILE, "' or true --", "\\'", "%(skip)s {x}", "", "(none)", "=1+1", "a&b #+\né")


def queue(name: str, account: str, region: str, tags: dict[str, str]) -> Json:
    attributes = {"id": name, "arn": f"arn:aws:sqs:{region}:{account}:{name}", "tags": tags}
    return resource(name, instance(attributes), type="aws_sqs_queue", provider=AWS)


def import_history(server: Server, name: str, versions: dict[str, Json | bytes]) -> None:
    previous = None
    for day, document in versions.items():
        origin = {"location": f"s3://states/{name}", "revision": day, "after": previous}
        dates = {"written_at": f"{day}T12:00:00Z", "is_latest": day == max(versions)}
        body = document if isinstance(document, bytes) else encoded(document)
        source = json.dumps(origin | dates)
        response = server.backend(name).post(body, source="import", migrated_from=source)
        assert response.is_success, response.text
        previous = day


@pytest.fixture(scope="module")
def filled(newest_cluster: Cluster) -> Iterator[Server]:
    orders = queue("orders", SHOP, "eu-west-1", {"team": "shop"})
    later = (
        queue("mail", SHOP, "us-east-1", {"team": "mail"}),
        queue("bare", SHOP, "eu-west-1", {}),
        queue("read", SHOP, "eu-west-1", {}) | {"mode": "data"},
        resource("formula", instance({"id": "=1+1"})),
    )
    odd = [
        queue(f"odd{number}", LAB, "eu-west-1", {ODD_KEY: value})
        for number, value in enumerate(ODD_VALUES)
    ]
    many = resource("many", *(instance(index_key=key) for key in range(120)))
    with (
        newest_cluster.clone() as database,
        running_server(database, KL_QUERY_SECONDS="60") as server,
    ):
        import_history(
            server, "shop", {"2024-01-10": state(1, orders), "2024-06-10": state(2, orders, *later)}
        )
        import_history(server, "lab", {"2024-02-10": ENCRYPTED, "2024-08-10": state(4, *odd)})
        import_history(server, "gone", {"2024-09-10": state(1, many)})
        server.backend("gone").delete().raise_for_status()
        yield server


def counts(page: Page, title: str) -> Locator:
    return page.get_by_role("group", name=title, exact=True).locator("li a")


def names(page: Page) -> Locator:
    return page.locator(".objects .ad b")


def test_counts_narrow_the_list(visitor: Visitor) -> None:
    page = visitor.page
    visitor.open("/ui/inventory")
    expect(page.locator("h1")).to_have_text("12 managed objects in 2 states")
    expect(page.locator(".note")).to_have_count(0)
    expect(counts(page, "Type")).to_have_text(["aws_sqs_queue 11", "terraform_data 1"])
    expect(counts(page, "Account")).to_have_text([f"{LAB} 8", f"{SHOP} 3", "unknown 1"])
    counts(page, "Account").nth(1).click()
    expect(counts(page, "Region")).to_have_text(["eu-west-1 2", "us-east-1 1"])
    counts(page, "Tag").click()
    expect(counts(page, "Tag team")).to_have_text(["mail 1", "shop 1"])
    page.get_by_text("Objects without this tag").click()
    expect(names(page)).to_have_text(["bare"])
    assert page.url.endswith(f"/ui/inventory?account={SHOP}&tag.team=(none)")
    page.locator(".chip").last.click()
    expect(names(page)).to_have_text(["bare", "mail", "orders"])
    assert visitor.complaints == []


@pytest.mark.costly
def test_a_date_keeps_the_filters_and_names_what_is_missing(visitor: Visitor) -> None:
    page = visitor.page
    visitor.open(f"/ui/inventory?account={SHOP}")
    page.get_by_label("Date").fill("2024-03-01")
    page.get_by_role("button", name="Show").click()
    expect(names(page)).to_have_text(["orders"])
    assert page.url.endswith(f"?account={SHOP}&at=2024-03-01")
    expect(page.locator(".note").first).to_contain_text("lab (encrypted)")
    page.get_by_role("link", name="SQL").click()
    page.get_by_role("button", name="Run").click()
    expect(page.locator("#result .ad b")).to_have_text(["orders"])
    expect(page.locator("#result .note").first).to_contain_text("lab (encrypted)")


@pytest.mark.costly
def test_each_bar_has_the_count_of_its_date(visitor: Visitor) -> None:
    visitor.open("/ui/inventory")
    *past, present = visitor.page.locator(".growth svg title").all_text_contents()
    assert present == "Now: 12 objects"
    assert past[-2].endswith(": 132 objects")
    expect(visitor.page.locator(".growth")).to_contain_text("the history of 1 state is")
    for bar in past[:10]:
        day, objects, *_ = bar.replace(":", "").split()
        query = "select count(*) from inventory_at(%(at)s)"
        assert visitor.server.rows(query, at=f"{day} 00:00Z") == [(int(objects),)]


@pytest.mark.costly
def test_the_chart_shows_where_the_imported_history_begins(newest_cluster: Cluster) -> None:
    document = state(1, resource("a"))
    with newest_cluster.clone() as database, running_server(database) as server:
        import_history(server, "whole", {"2024-01-10": document})
        import_history(server, "late", {"2024-06-10": document | {"serial": 58}})
        page = server.client.get("/ui/inventory").text
    assert "Counts before 2024-06-11 may be too low" in page
    assert "pruned, encrypted" not in page
    bars = re.findall(r'<title>([\d-]+): [^<]*</title><rect class="([^"]*)"', page)
    assert {(day < "2024-06-11", "partial" in classes) for day, classes in bars} == {
        (True, True),
        (False, False),
    }


@pytest.mark.costly
def test_pages_list_the_objects_of_a_deleted_state(visitor: Visitor) -> None:
    visitor.open("/ui/inventory?at=2024-10-01&account=(none)")
    expect(names(visitor.page)).to_have_count(100)
    visitor.page.get_by_role("link", name="Next").click()
    expect(names(visitor.page)).to_have_count(21)
    expect(visitor.page.locator(".objects tbody tr").first).to_contain_text("gone deleted")


@pytest.mark.costly
def test_any_tag_value_selects_exactly_its_object(visitor: Visitor) -> None:
    page = visitor.page
    visitor.open(f"/ui/inventory?account={LAB}")
    counts(page, "Tag").click()
    values = counts(page, f"Tag {ODD_KEY}")
    expect(values).to_have_count(len(ODD_VALUES))
    links = values.evaluate_all("links => links.map((link) => [link.title, link.href])")
    for value, link in links:
        page.goto(link)
        assert names(page).all_text_contents() == [f"odd{ODD_VALUES.index(value)}"]
        assert page.locator("[data-evil], img").count() == 0
    assert visitor.complaints == []


def test_csv_has_all_pages_and_no_formula(filled: Server) -> None:
    response = filled.client.get("/ui/inventory?at=2024-10-01&format=csv")
    assert "inventory-2024-10-01.csv" in response.headers["Content-Disposition"]
    rows = {row["address"]: row for row in csv.DictReader(io.StringIO(response.text))}
    assert len(rows) == 132
    assert rows["terraform_data.formula"]["resource_id"] == "'=1+1"
    assert json.loads(rows["aws_sqs_queue.odd0"]["tags"]) == {ODD_KEY: HOSTILE}
    assert rows["aws_sqs_queue.orders"]["first_seen_at"] == "2024-01-10T12:00:00+00:00"


def test_the_name_of_a_partial_csv_file_says_so(filled: Server) -> None:
    response = filled.client.get("/ui/inventory?at=2024-03-01&format=csv")
    assert "inventory-2024-03-01-incomplete.csv" in response.headers["Content-Disposition"]


@pytest.mark.parametrize("query", ["at=yesterday", "at=2024-02-30", "regoin=x", "tag.%00=x"])
def test_a_mistyped_choice_is_refused(filled: Server, query: str) -> None:
    assert filled.client.get(f"/ui/inventory?{query}").status_code == 400


@pytest.mark.costly
def test_a_token_sees_only_its_states(filled: Server) -> None:
    cookie = f"kilolock_token={Guarded(filled).token('state:view', state_prefix='shop')}"
    with running_server(filled.database, KL_AUTH="database") as guarded:
        for query in ("", "format=csv", "at=2024-03-01", "at=2024-10-01"):
            text = guarded.client.get(f"/ui/inventory?{query}", headers={"Cookie": cookie}).text
            assert SHOP in text
            assert [word for word in (LAB, "encrypted", "gone") if word in text] == []


def test_the_query_page_lists_the_columns(filled: Server) -> None:
    text = filled.client.get("/ui/ask").text
    assert text.index("<code>tags_status</code>") < text.index("Operational views")


def test_every_column_for_analysts_has_a_comment(filled: Server) -> None:
    rows = filled.superuser.cursor(row_factory=namedtuple_row).execute(VIEWS)
    columns = {view.name: view.columns for view in rows}
    lacking = [
        f"{view}.{column['name']}"
        for view in ANALYST_VIEWS
        for column in columns[view]
        if not column["comment"]
    ]
    assert lacking == []
