"""A proxy that lets requests through and loses chosen answers."""

import http.client
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from threading import Thread
from urllib.parse import urlsplit


class Proxy(ThreadingHTTPServer):
    """`lose` has methods. The next answer to each is dropped, and the connection with it."""

    lose: list[str]
    target: str
    unavailable: str | None = None  # a path that gets status 503
    swallows_uploads = False  # it answers the upload of a state itself, with upload_status
    upload_status = 200

    @property
    def url(self) -> str:
        """Return where it listens."""
        return f"http://127.0.0.1:{self.server_port}"


@contextmanager
def losing_answers(url: str) -> Iterator[Proxy]:
    """Run a proxy for a server inside the block."""
    with Proxy(("127.0.0.1", 0), _Handler) as proxy:
        proxy.lose, proxy.target = [], urlsplit(url).netloc
        thread = Thread(target=proxy.serve_forever, args=(0.01,))
        thread.start()
        try:
            yield proxy
        finally:
            proxy.shutdown()
            thread.join()


class _Handler(BaseHTTPRequestHandler):
    server: Proxy

    def __getattr__(self, name: str) -> object:
        """Handle every method, LOCK and UNLOCK included."""
        if name.startswith("do_"):
            return self._forward
        raise AttributeError(name)

    def log_message(self, format: str, *args: object) -> None:  # noqa: A002 - the name of the base class
        """Print nothing."""

    def _forward(self) -> None:
        body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        if self.path == self.server.unavailable:
            self.send_response(503)
            self.send_header("Retry-After", "0")
            self.end_headers()
            return
        is_upload = self.command == "POST" and self.path.startswith("/v1/states/")
        if is_upload and self.server.swallows_uploads:
            self.send_response(self.server.upload_status)
            self.end_headers()
            return
        connection = http.client.HTTPConnection(self.server.target)
        try:
            connection.request(self.command, self.path, body, dict(self.headers))
            answer = connection.getresponse()
            content = answer.read()
        except (OSError, http.client.HTTPException):  # the target is down
            self.close_connection = True
            return
        finally:
            connection.close()
        if self.command in self.server.lose:
            self.server.lose.remove(self.command)
            return
        with suppress(ConnectionError):  # who asked is gone
            self._answer(answer, content)

    def _answer(self, answer: http.client.HTTPResponse, content: bytes) -> None:
        self.send_response(answer.status)
        for name in ("Content-Type", "Content-Encoding"):
            if name in answer.headers:
                self.send_header(name, answer.headers[name])
        self.send_header("Content-Length", str(len(content)))
        self.end_headers()
        self.wfile.write(content)
