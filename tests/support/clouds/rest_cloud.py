"""A cloud of JSON objects for the restapi provider, which starts much faster than that of AWS."""

import json
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, HTTPServer
from itertools import count

from tests.support.states.documents import Json

_ETAGS = count()
PROVIDER = """
terraform {
  required_providers {
    restapi = { source = "hashicorp/restapi" }
  }
}
provider "restapi" {
  uri                  = "%s"
  write_returns_object = true
}
"""


class RestCloud(HTTPServer):
    """Stores each object at /KIND/ID, and lists those of a kind at /KIND."""

    request_queue_size = 128  # several providers send ten requests at once

    def __init__(self) -> None:
        super().__init__(("127.0.0.1", 0), _Handler)
        self.url = f"http://127.0.0.1:{self.server_port}"
        self.objects: dict[str, Json] = {}
        self.requests = 0
        self.reads: list[str] = []  # the path of each GET
        self.has_etags = False  # whether each response with an object has a new field "etag"
        self.refused: set[str] = set()  # the paths of objects that cannot be written

    def take_reads(self) -> list[str]:
        """Return the paths that were read since the last call."""
        reads, self.reads = self.reads, []
        return sorted(reads)


@contextmanager
def running_rest_cloud() -> Iterator[RestCloud]:
    with RestCloud() as cloud:
        threading.Thread(target=cloud.serve_forever, daemon=True).start()
        try:
            yield cloud
        finally:
            cloud.shutdown()


class _Handler(BaseHTTPRequestHandler):
    server: RestCloud

    def do_GET(self) -> None:
        objects = self.server.objects
        self.server.reads.append(self.path)
        listed = [each for path, each in objects.items() if path.startswith(f"{self.path}/")]
        self._respond(objects.get(self.path, listed))

    def do_POST(self) -> None:
        given = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        kind = self.path.split("/")[1]
        path = f"/{kind}/{given['id']}"
        if path in self.server.refused:
            self.send_error(403)
            return
        self.server.objects[path] = given
        self._respond(given)

    def do_DELETE(self) -> None:
        self._respond(self.server.objects.pop(self.path, None))

    def do_PUT(self) -> None:
        self.do_POST()

    def log_message(self, *_: object) -> None:
        pass

    def _respond(self, found: object) -> None:
        self.server.requests += 1
        if self.server.has_etags and isinstance(found, dict):
            found = found | {"etag": f"W/{next(_ETAGS)}"}
        self.send_response(200 if found else 404)
        self.end_headers()
        self.wfile.write(json.dumps(found).encode())
