"""Pages of somebody else attack a server without tokens, in a real browser."""

import threading
from collections.abc import Iterator
from http.server import BaseHTTPRequestHandler, HTTPServer

import pytest
from playwright.sync_api import sync_playwright

from tests.support.servers import browsing
from tests.support.servers.service import Backend
from tests.support.states.documents import lock_info, state

pytestmark = pytest.mark.variant

# Does what a page may try, and returns what it could read. A form can send the same as "no-cors".
ATTACK = """async (address) => {
    const read = []
    for (const method of ["GET", "POST", "LOCK", "UNLOCK", "DELETE"])
        for (const mode of ["cors", "no-cors"]) {
            const body = method === "GET" ? undefined : "{}"
            const signal = AbortSignal.timeout(5000)
            try { read.push(await (await fetch(address, {method, mode, body, signal})).text()) }
            catch {}
        }
    return read.join("")
}"""


class _EmptyPage(BaseHTTPRequestHandler):
    def do_GET(self) -> None:
        self.send_response(200)
        self.send_header("Content-Type", "text/html")
        self.end_headers()
        self.wfile.write(b"<!doctype html><title>Free pictures</title>")

    def log_message(self, *_: object) -> None:
        """Print nothing."""


@pytest.fixture
def elsewhere() -> Iterator[int]:
    """The port of another web site."""
    with HTTPServer(("127.0.0.1", 0), _EmptyPage) as site:
        threading.Thread(target=site.serve_forever, daemon=True).start()
        yield site.server_port
        site.shutdown()


def test_other_pages_read_and_change_nothing(backend: Backend, elsewhere: int) -> None:
    if browsing.chromium() is None:
        pytest.skip("chromium is not installed")
    assert backend.post(state(1)).status_code == 200
    backend.lock(lock_info("held"))
    before = backend.get().content
    port = backend.server.url.rpartition(":")[2]
    with sync_playwright() as playwright:
        # As if the attacker's name server answered with the address of this machine.
        browser = browsing.launch(playwright, "--host-resolver-rules=MAP *.example 127.0.0.1")
        page = browser.new_page()
        page.goto(f"http://evil.example:{elsewhere}/")
        assert page.evaluate(ATTACK, backend.address) == ""
        rebound = f"http://evil.example:{port}{backend.path}"
        answer = page.goto(rebound)
        assert answer is not None
        assert answer.status == 403
        assert "lineage" not in page.evaluate(ATTACK, rebound)
        browser.close()
    assert backend.get().content == before
    assert [kind for kind, _ in backend.events() if "lock" in kind] == ["lock"]
