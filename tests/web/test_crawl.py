"""Every link of the sample leads to a page."""

from collections import deque
from urllib.parse import parse_qsl, urlsplit

import pytest

from examples.sample.recording import replay
from server.web import _VIEWS as PAGES
from tests.support.servers.service import running_server

pytestmark = pytest.mark.costly

# The browser requests and parses each page, but need not draw it.
FETCH = """async (url) => {
    const response = await fetch(url)
    const page = new DOMParser().parseFromString(await response.text(), "text/html")
    const links = [...page.querySelectorAll("a[href^='/']")].map((a) => a.getAttribute("href"))
    return [response.status, links.map((link) => link.split("#")[0])]
}"""
# The filters of these pages can be combined in millions of ways.
FILTERED = ("/ui", "/ui/inventory", "/ui/find", "/ui/activity", "/ui/ask")


@pytest.fixture(scope="module", autouse=True)  # it cannot start after a browser
def sample(newest_cluster):
    with newest_cluster.clone() as database, running_server(database) as server:
        replay(server.url)
        yield server


def kind_of(link):
    """Return what stands for a link. Of those that combine the same filters, one is followed."""
    parts = urlsplit(link)
    names = [name.partition(".")[0] for name, _ in parse_qsl(parts.query)]  # tag.KEY is one filter
    if parts.path in FILTERED and (len(names) > 1 or names == ["sql"]):
        return (parts.path, frozenset(names))
    return link


def test_every_link_leads_to_a_page(sample, context):
    page = context.new_page()
    page.goto(f"{sample.url}/ui")
    waiting, seen = deque([("/ui", "")]), {"/ui"}
    paths, failures = set(), []
    while waiting:
        assert len(seen) < 3000, "the links do not end"
        link, source = waiting.popleft()
        status, links = page.evaluate(FETCH, link)
        paths.add(urlsplit(link).path)
        if status != 200:
            failures.append(f"{source} links to {link}: {status}")
        for found in links:
            if kind_of(found) not in seen:
                seen.add(kind_of(found))
                waiting.append((found, link))
    assert failures == []
    assert paths >= PAGES.keys() - {"/ui/held", "/ui/history"}  # polled; for longer histories
