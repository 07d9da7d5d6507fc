"""A server with states in it, and a browser. Without chromium, these tests are skipped."""

from collections.abc import Iterator

import pytest
from playwright.sync_api import Browser, BrowserContext, sync_playwright

from tests.support.estates import estate
from tests.support.servers.browsing import Visitor, chromium, launch
from tests.support.servers.clusters import Cluster
from tests.support.servers.service import Server, running_server


@pytest.fixture(scope="session")
def filled(newest_cluster: Cluster) -> Iterator[Server]:
    """A server with the states of a company."""
    with newest_cluster.clone() as database, running_server(database) as server:
        estate.fill(server, estate.SERVICES[:4])
        estate.add_hostile_names(server)
        yield server


# Playwright has an event loop in this thread, and tests in other files need their own.
@pytest.fixture(scope="module")
def browser(filled: Server) -> Iterator[Browser]:  # noqa: ARG001 - it cannot start after a browser
    """Chromium without a window."""
    if chromium() is None:
        pytest.skip("chromium is not installed")
    with sync_playwright() as playwright:
        started = launch(playwright)
        yield started
        started.close()


@pytest.fixture(scope="module")
def context(browser: Browser) -> BrowserContext:
    """What all visitors share, such as the cache."""
    return browser.new_context()


@pytest.fixture
def visitor(filled: Server, context: BrowserContext) -> Iterator[Visitor]:
    """Somebody with a browser, on a page of their own."""
    page = context.new_page()
    yield Visitor(filled, page)
    page.close()
