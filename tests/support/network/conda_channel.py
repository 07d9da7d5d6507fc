"""A conda channel on this machine. Its package `postgresql` runs the PostgreSQL of the tests."""

import hashlib
import io
import json
import tarfile
import threading
from contextlib import contextmanager, suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from pyengine.embedded import programs

_PLACEHOLDER = "/opt/anaconda1anaconda2anaconda3"


class Channel:
    def __init__(self):
        self.url = ""
        self.records, self.archives = {}, {}  # by file name
        self.requests = []  # the path and the Authorization header of each
        self.faults = []  # for the next downloads of packages: "status 503" or "broken body"
        self.is_open = threading.Event()  # while it is clear, downloads of packages hang
        self.is_open.set()

    @property
    def downloads(self):
        return [path.rpartition("/")[2] for path, _ in self.requests if path.endswith(".tar.bz2")]

    def publish(self, release):
        """Add a package, and return its file name. Its binaries need their final path."""
        binaries = programs.find_server()[1].parent
        files = {
            f"bin/{name}": f'#!/bin/sh\n[ -x "{_PLACEHOLDER}/bin/{name}" ] || exit 1\n'
            f'exec "{binaries / name}" "$@"\n'
            for name in ("postgres", "initdb", "psql")
        }
        paths = [
            {"_path": path, "path_type": "hardlink", "file_mode": "text"}
            | {"prefix_placeholder": _PLACEHOLDER}
            for path in files
        ]
        record = {"name": "postgresql", "version": release, "build": "0", "build_number": 0}
        record |= {"depends": [], "subdir": "noarch", "noarch": "generic"}
        files["info/index.json"] = json.dumps(record)
        files["info/paths.json"] = json.dumps({"paths_version": 1, "paths": paths})
        name, archive = f"postgresql-{release}-0.tar.bz2", _pack(files)
        self.archives[name] = archive
        self.records[name] = record | {"sha256": hashlib.sha256(archive).hexdigest()}
        return name

    def read(self, path):
        if path.endswith("/repodata.json"):
            return json.dumps({"packages": self.records if "/noarch/" in path else {}}).encode()
        if archive := self.archives.get(path.rpartition("/")[2]):
            self.is_open.wait()
        return archive


@contextmanager
def running_channel(tls=None):
    channel = Channel()

    class Handler(BaseHTTPRequestHandler):
        def do_HEAD(self):
            """Report that no compressed index exists. The client would retry the default, 501."""
            self.send_error(404)

        def do_GET(self):
            channel.requests.append((self.path, self.headers["Authorization"]))
            body = channel.read(self.path)
            fault = channel.faults.pop(0) if channel.faults and ".tar" in self.path else None
            with suppress(ConnectionError):  # a test has killed the client
                self.send_response(503 if fault == "status 503" else 200 if body else 404)
                self.send_header("Content-Length", str(len(body or b"")))
                self.end_headers()
                self.wfile.write(b"" if fault == "broken body" else body or b"")

    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        if tls:
            server.socket = tls.wrap_socket(server.socket, server_side=True)
        channel.url = f"{'https' if tls else 'http'}://127.0.0.1:{server.server_port}/conda-forge"
        threading.Thread(target=server.serve_forever, args=[0.02], daemon=True).start()
        try:
            yield channel
        finally:
            channel.is_open.set()
            server.shutdown()


def _pack(files):
    packed = io.BytesIO()
    with tarfile.open(fileobj=packed, mode="w:bz2") as archive:
        for path, text in files.items():
            entry = tarfile.TarInfo(path)
            entry.size, entry.mode = len(text.encode()), 0o755
            archive.addfile(entry, io.BytesIO(text.encode()))
    return packed.getvalue()
