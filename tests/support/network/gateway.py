"""A gateway in front of one server. It records requests, and can respond in the server's place."""

import http.client
from contextlib import closing, contextmanager
from http.server import BaseHTTPRequestHandler, HTTPServer
from threading import Thread
from urllib.parse import urlsplit


@contextmanager
def running_gateway(target, tls=None):
    """`script` has the next responses as (status, headers, body). None forwards the request.

    Requests for the path `refused` get `refusal`, by default status 500. Those for the release are
    apart: they have `release_script`, and are recorded in `release_requests`.
    """
    with HTTPServer(("127.0.0.1", 0), _Handler) as gateway:
        if tls:
            gateway.socket = tls.wrap_socket(gateway.socket, server_side=True)
        gateway.url = f"{'https' if tls else 'http'}://127.0.0.1:{gateway.server_port}"
        gateway.target, gateway.script, gateway.requests = target, [], []
        gateway.release_script, gateway.release_requests = [], []
        gateway.refused, gateway.refusal = None, (500, {}, b"")
        thread = Thread(target=gateway.serve_forever, args=(0.01,))
        thread.start()
        try:
            yield gateway
        finally:
            gateway.shutdown()
            thread.join()


class _Handler(BaseHTTPRequestHandler):
    def do_GET(self):
        self.do_POST()

    def do_POST(self):
        script, requests = self.server.script, self.server.requests
        if urlsplit(self.path).path.endswith(("/v1/version", "/versionz")):
            script, requests = self.server.release_script, self.server.release_requests
        requests.append((self.path, self.headers))
        body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        scripted = script.pop(0) if script else None
        if self.path == self.server.refused:
            scripted = self.server.refusal
        status, headers, content = scripted or self._forward(body)
        self.send_response_only(status)
        for header in (headers | {"Content-Length": len(content)}).items():
            self.send_header(*header)
        self.end_headers()
        self.wfile.write(content)

    def _forward(self, body):
        with closing(http.client.HTTPConnection(urlsplit(self.server.target).netloc)) as connection:
            connection.request(self.command, self.path.removeprefix(self.server.target), body)
            response = connection.getresponse()
            return response.status, {"Content-Type": "application/json"}, response.read()
