"""A chat service's webhook."""

import json
from collections.abc import Iterator
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, HTTPServer
from itertools import chain, repeat
from threading import Thread


@contextmanager
def running_chat() -> Iterator[tuple[str, list[str]]]:
    """Yield the URL of a webhook that fails once, and the texts that it got."""
    texts: list[str] = []
    statuses = chain([503], repeat(200))

    class Webhook(BaseHTTPRequestHandler):
        def do_POST(self) -> None:
            body = self.rfile.read(int(self.headers["Content-Length"]))
            status = next(statuses)
            if status == 200:
                texts.append(json.loads(body)["text"])
            self.send_response(status)
            self.end_headers()

        def log_message(self, *_: object) -> None:
            pass

    with HTTPServer(("127.0.0.1", 0), Webhook) as server:
        Thread(target=server.serve_forever, daemon=True).start()
        yield f"http://127.0.0.1:{server.server_port}/secret", texts
        server.shutdown()
