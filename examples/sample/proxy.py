"""A proxy in front of a server, which keeps the requests that succeed."""

from collections.abc import Iterator
from contextlib import contextmanager
from threading import Thread

import httpx
from werkzeug import wrappers
from werkzeug.serving import make_server

from examples.sample.recording import Request, find_ids

_FORWARDED_HEADERS = ("Content-Type", "Content-MD5", "Kilolock-Actor")


class Proxy:
    """Forwards each request to `server`, which may change while the proxy's URL stays."""

    url: str
    server: httpx.Client

    def __init__(self) -> None:
        self.requests: list[Request] = []

    def forward(self, request: wrappers.Request) -> wrappers.Response:
        """Return the server's response."""
        target, body = request.environ["REQUEST_URI"], request.get_data(as_text=True)
        headers = {name: value for name, value in request.headers if name in _FORWARDED_HEADERS}
        response = self.server.request(request.method, target, content=body, headers=headers)
        if response.is_success:
            self.requests.append(Request(request.method, target, body, find_ids(response.text)))
        return wrappers.Response(
            response.content, response.status_code, content_type="application/json"
        )


@contextmanager
def running_proxy() -> Iterator[Proxy]:
    """Run a proxy on a free port."""
    proxy = Proxy()
    application = wrappers.Request.application(proxy.forward)
    listener = make_server("127.0.0.1", 0, application, threaded=True)
    proxy.url = f"http://127.0.0.1:{listener.server_port}"
    Thread(target=listener.serve_forever, daemon=True).start()
    try:
        yield proxy
    finally:
        listener.shutdown()
