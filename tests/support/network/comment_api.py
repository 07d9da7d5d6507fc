"""A mock of the routes with which GitHub and GitLab serve pull requests, comments and artifacts.

As on the platforms, lists come in pages, artifacts expire, and a route needs a token's permission.
Both platforms share the data, so a test describes its situation once.
"""

import io
import json
import threading
import zipfile
from contextlib import contextmanager
from dataclasses import dataclass, field
from datetime import UTC, datetime, timedelta
from http.server import BaseHTTPRequestHandler, HTTPServer
from itertools import count
from urllib.parse import parse_qsl, urlsplit

REPOSITORY = "acme/infra"
BOT = "github-actions[bot]"


@dataclass
class PullRequest:
    number: int
    base: str
    head: str = ""
    merged_at: str | None = None
    # The commits that its merge has added to the base branch.
    commits: list[str] = field(default_factory=list)
    comments: list[dict] = field(default_factory=list)

    @property
    def last_comment(self):
        return self.comments[-1]["body"]

    def on_github(self):
        return {
            "number": self.number,
            "state": "closed" if self.merged_at else "open",
            "merged_at": self.merged_at,
            "head": {"sha": self.head},
            "base": {"ref": self.base},
        }

    def on_gitlab(self):
        return {
            "iid": self.number,
            "state": "merged" if self.merged_at else "opened",
            "merged_at": self.merged_at,
            "sha": self.head,
            "target_branch": self.base,
        }


class RefusalError(Exception):
    """Its argument is the HTTP status."""


class CommentApi(HTTPServer):
    def __init__(self):
        super().__init__(("127.0.0.1", 0), _Handler)
        self.url = f"http://127.0.0.1:{self.server_port}"
        self.ids = count(100)
        self.pull_requests = {}
        # The files of each artifact by name, or None if it has expired.
        self.artifacts = {}
        self.allowed_methods = {"GET", "POST", "PUT", "PATCH"}
        self.credentials = set()  # the Authorization headers that it has received
        # Called when a request to write a comment arrives, so that a test can get ahead of it.
        self.before_write = lambda: None
        # How many more lookups of a commit's pull requests find none, as just after a merge.
        self.lagging_lookups = 0
        self._permissions = {}

    def now(self):
        """Return a time that is later than all earlier ones."""
        time = datetime(2026, 1, 1, tzinfo=UTC) + timedelta(seconds=next(self.ids))
        return time.strftime("%Y-%m-%dT%H:%M:%SZ")

    def new_token(self, permissions):
        """Return a token with permissions in the form of a GitHub workflow."""
        token = f"token-{next(self.ids)}"
        self._permissions[f"Bearer {token}"] = permissions
        return token

    def add_comment(self, request, body, author=BOT):
        comment = {"id": next(self.ids), "body": body, "updated_at": self.now()}
        request.comments.append(comment | {"user": {"login": author}, "author": {"id": author}})

    def expire_artifacts(self):
        self.artifacts = dict.fromkeys(self.artifacts)

    def respond(self, credential, method, url, body):
        """Return JSON, the bytes of a file, or a string that is the target of a redirect."""
        path, query = url.path.strip("/").split("/"), dict(parse_qsl(url.query))
        if path[0] == "storage":  # the redirect is its authorization
            return _zipped(self.artifacts[int(path[1])])
        if credential not in self._permissions:
            raise RefusalError(401)
        granted = self._permissions[credential].get(
            "actions" if "artifacts" in path else "pull-requests"
        )
        is_granted = granted == "write" or (granted, method) == ("read", "GET")
        if not is_granted or method not in self.allowed_methods:
            raise RefusalError(403)

        if method != "GET":
            self.before_write()
        if path == ["user"]:
            return {"id": BOT}
        if path[:3] == ["repos", *REPOSITORY.split("/")]:
            return self._github(method, path[3:], query, body)
        if path[:2] == ["projects", "20"]:
            return self._gitlab(method, path[2:], query, body)
        raise RefusalError(404)

    def _github(self, method, path, query, body):
        match method, *path:
            case "GET", "commits", commit, "pulls":
                return [request.on_github() for request in self._requests_of(commit)]
            case "GET", "pulls", number:
                return self.pull_requests[int(number)].on_github()
            case "GET", "issues", number, "comments":
                return _page(self.pull_requests[int(number)].comments, query, default_size=30)
            case "POST", "issues", number, "comments":
                return self.add_comment(self.pull_requests[int(number)], body["body"])
            case "PATCH", "issues", "comments", number:
                return self._update_comment(int(number), body["body"])
            case "GET", "actions", "artifacts", number, "zip" if int(number) in self.artifacts:
                if self.artifacts[int(number)] is None:
                    raise RefusalError(410)
                return f"/storage/{number}"
        raise RefusalError(404)

    def _gitlab(self, method, path, query, body):
        match method, *path:
            case "GET", "repository", "commits", commit, "merge_requests":
                return [request.on_gitlab() for request in self._requests_of(commit)]
            case "GET", "merge_requests", number:
                return self.pull_requests[int(number)].on_gitlab()
            case "GET", "merge_requests", number, "notes":
                notes = self.pull_requests[int(number)].comments
                ordered = notes if query.get("sort") == "asc" else notes[::-1]
                return _page(ordered, query, default_size=20)
            case "POST", "merge_requests", number, "notes":
                return self.add_comment(self.pull_requests[int(number)], body["body"])
            case "PUT", "merge_requests", _, "notes", number:
                return self._update_comment(int(number), body["body"])
            case "GET", "jobs", number, "artifacts", name:
                if name in (files := self.artifacts.get(int(number)) or {}):
                    return files[name]
        raise RefusalError(404)

    def _requests_of(self, commit):
        if self.lagging_lookups:
            self.lagging_lookups -= 1
            return []
        return [request for request in self.pull_requests.values() if commit in request.commits]

    def _update_comment(self, number, text):
        comments = (each for request in self.pull_requests.values() for each in request.comments)
        (comment,) = (each for each in comments if each["id"] == number)
        comment.update(body=text, updated_at=self.now())
        return comment


def _page(items, query, *, default_size):
    size, page = min(int(query.get("per_page", default_size)), 100), int(query.get("page", 1))
    return items[size * (page - 1) : size * page]


def _zipped(files):
    with zipfile.ZipFile(content := io.BytesIO(), "w") as archive:
        for name, data in files.items():
            archive.writestr(name, data)
    return content.getvalue()


class _Handler(BaseHTTPRequestHandler):
    def do_GET(self):
        api, credential = self.server, self.headers["Authorization"]
        api.credentials.add(credential)
        body = json.loads(self.rfile.read(int(self.headers.get("Content-Length", 0))) or "null")
        try:
            response = api.respond(credential, self.command, urlsplit(self.path), body)
        except RefusalError as refusal:
            self.send_error(*refusal.args)
            return
        if isinstance(response, str):
            self.send_response(302)
            self.send_header("Location", response)
        else:
            self.send_response(200)
        self.end_headers()
        self.wfile.write(response if isinstance(response, bytes) else json.dumps(response).encode())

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
