"""Take the screenshots of the web UI (`make shots`)."""

from pathlib import Path

from playwright.sync_api import sync_playwright

from examples.sample.recording import replay
from tests.support.servers.browsing import launch
from tests.support.servers.clusters import running_cluster
from tests.support.servers.service import running_server

DIRECTORY = Path(__file__).parents[1] / "pictures"
PICTURES = {
    "state.png": ("/ui/state?name=sample/shop", 1280, 820),
    "changes.png": ("/ui/changes?name=sample/database&to=v3", 1280, 640),
    "inventory.png": ("/ui/inventory?tag.team=(any)", 1280, 820),
}


def take() -> None:
    """Start a server with the sample company, and write the screenshots."""
    with (
        running_cluster() as cluster,
        cluster.clone() as database,
        running_server(database) as server,
        sync_playwright() as playwright,
    ):
        replay(server.url)
        browser = launch(playwright)
        for name, (path, width, height) in PICTURES.items():
            page = browser.new_page(viewport={"width": width, "height": height})
            page.goto(server.url + path)
            page.screenshot(path=DIRECTORY / name)
        browser.close()


if __name__ == "__main__":
    take()
