"""A mock of the routes with which GitHub and GitLab keep the comments of pull request 7."""

import json
import threading
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, HTTPServer
from urllib.parse import parse_qsl, urlsplit

TOKEN = "comment-token"
REPOSITORY = "acme/infra"
_BOT = "github-actions[bot]"
_GITHUB, _GITLAB = f"/repos/{REPOSITORY}", "/projects/20/merge_requests/7"


class CommentApi(HTTPServer):
    def __init__(self):
        super().__init__(("127.0.0.1", 0), _Handler)
        self.url = f"http://127.0.0.1:{self.server_port}"
        self.comments = []
        self.head = ""  # the newest commit of the pull request
        self.allowed_methods = {"GET", "POST", "PUT", "PATCH"}
        self.credentials = set()  # the Authorization headers that it has received

    def add(self, body, author=_BOT):
        authors = {"user": {"login": author}, "author": {"id": author}}
        self.comments.append({"id": len(self.comments), "body": body} | authors)

    def respond(self, method, url, body):
        """Return the response to an authorized request, or None for an unknown route."""
        if url.path == "/user":
            return {"id": _BOT}
        if url.path == f"{_GITHUB}/pulls/7":
            return {"head": {"sha": self.head}}
        if url.path == _GITLAB:
            return {"sha": self.head}
        if url.path in (f"{_GITHUB}/issues/7/comments", f"{_GITLAB}/notes"):
            if method == "POST":
                self.add(json.loads(body)["body"])
                return {}
            query = dict(parse_qsl(url.query))
            size, page = int(query["per_page"]), int(query["page"])
            return self.comments[size * (page - 1) : size * page]
        parent, _, number = url.path.rpartition("/")
        updates = {"PATCH": f"{_GITHUB}/issues/comments", "PUT": f"{_GITLAB}/notes"}
        if parent == updates.get(method):
            self.comments[int(number)]["body"] = json.loads(body)["body"]
            return {}
        return None


class _Handler(BaseHTTPRequestHandler):
    def do_GET(self):
        api, credential = self.server, self.headers["Authorization"]
        api.credentials.add(credential)
        body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        status, response = 403, None
        if credential == f"Bearer {TOKEN}" and self.command in api.allowed_methods:
            response = api.respond(self.command, urlsplit(self.path), body)
            status = 404 if response is None else 200
        self.send_response(status)
        self.end_headers()
        self.wfile.write(json.dumps(response).encode())

    do_POST = do_PUT = do_PATCH = do_GET  # noqa: N815

    def log_message(self, *_):
        pass


@contextmanager
def running_api():
    with CommentApi() as api:
        threading.Thread(target=api.serve_forever, args=(0.02,), daemon=True).start()
        try:
            yield api
        finally:
            api.shutdown()
