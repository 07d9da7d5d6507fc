"""A proxy in front of a real service, which records, delays, holds back or refuses requests."""

import re
import time
from contextlib import contextmanager, suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from threading import Event, Lock, Thread

_HOP_HEADERS = {"host", "connection", "content-length", "content-encoding", "transfer-encoding"}


class Link(ThreadingHTTPServer):
    """Forwards plain HTTP on loopback through `upstream`, a client of httpx."""

    request_queue_size = 128

    def __init__(self, upstream):
        super().__init__(("127.0.0.1", 0), _Handler)
        self.upstream = upstream
        self.url = f"http://127.0.0.1:{self.server_port}"
        # The method and the path of each request.
        self.requests = []
        # A path that matches this regular expression gets status 503.
        self.unavailable = None
        # The seconds that each response is delayed, for measurements.
        self.latency = 0.0
        self._hold, self._mutex = None, Lock()

    @contextmanager
    def holding_write(self, pattern):
        """Hold back the first write to a matching path until the block ends.

        Yield an event that is set once that write has arrived.
        """
        arrived, released = Event(), Event()
        self._hold = (pattern, arrived, released)
        try:
            yield arrived
        finally:
            self._hold = None
            released.set()

    def wait_if_held(self, method, path):
        with self._mutex:
            if method == "GET" or not self._hold or not re.search(self._hold[0], path):
                return
            (_, arrived, released), self._hold = self._hold, None
        arrived.set()
        released.wait()


@contextmanager
def running_link(upstream):
    with Link(upstream) as link:
        thread = Thread(target=link.serve_forever, args=(0.01,))
        thread.start()
        try:
            yield link
        finally:
            link.shutdown()
            thread.join()


class _Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def __getattr__(self, name):
        """Handle every method, including Vault's LIST."""
        if name.startswith("do_"):
            return self._forward
        raise AttributeError(name)

    def log_message(self, *_):
        """Print nothing."""

    def _forward(self):
        link = self.server
        body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        link.requests.append((self.command, self.path))
        if link.unavailable and re.search(link.unavailable, self.path):
            self.send_error(503)
            return
        link.wait_if_held(self.command, self.path)
        time.sleep(link.latency)
        headers = _end_to_end(self.headers)
        response = link.upstream.request(self.command, self.path, content=body, headers=headers)
        with suppress(ConnectionError):  # the client has exited
            self.send_response_only(response.status_code)
            for name, value in _end_to_end(response.headers).items():
                self.send_header(name, value)
            self.send_header("Content-Length", str(len(response.content)))
            self.end_headers()
            self.wfile.write(response.content)


def _end_to_end(headers):
    return {name: value for name, value in headers.items() if name.lower() not in _HOP_HEADERS}
