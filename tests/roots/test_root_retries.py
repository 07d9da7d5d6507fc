"""Applies behind a proxy that fails, as it does while the server restarts."""

from contextlib import ExitStack, contextmanager
from dataclasses import replace
from http.server import BaseHTTPRequestHandler, HTTPServer
from threading import Thread

import httpx
import pytest

from tests.support.processes.waiting import wait_for

pytestmark = pytest.mark.costly


class Front:
    """A proxy. After forwarding, it returns 502 if `fails`, and stops listening if `stops`."""

    def __init__(self, target, stack):
        self.target, self._stack, self.port = target, stack, 0
        self.fails = self.stops = lambda _: False
        self.listen()

    def listen(self):
        server = HTTPServer(("127.0.0.1", self.port), _Handler)
        server.front, server.timeout, self.port = self, 0.01, server.server_port
        self._stack.enter_context(_serving(server))


@contextmanager
def _serving(server):
    def serve():
        while server.is_open:
            server.handle_request()

    server.is_open = True
    thread = Thread(target=serve)
    thread.start()
    with server:
        yield
        server.is_open = False
        thread.join()


class _Handler(BaseHTTPRequestHandler):
    def forward(self):
        front = self.server.front
        body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        url = front.target + self.path
        response = httpx.request(self.command, url, content=body, verify=False)  # noqa: S501 - http
        if front.stops(f"{self.command} {self.path}"):
            self.server.is_open = False
            self.server.server_close()
        status, content = (
            (502, b"") if front.fails(self.path) else (response.status_code, response.content)
        )
        self.send_response_only(status)
        self.send_header("Retry-After", "0")
        self.send_header("Content-Type", "application/json")
        self.send_header("Content-Length", str(len(content)))
        self.end_headers()
        self.wfile.write(content)

    def log_message(self, *_):
        pass

    do_GET = do_POST = do_LOCK = do_UNLOCK = forward  # noqa: N815 - the names of the base class


@pytest.fixture
def front(repository):
    with ExitStack() as stack:
        front = Front(repository.url, stack)
        repository.url = f"http://127.0.0.1:{front.port}"
        yield front


def _kl_in(repository, directory):
    client = repository.client()
    return replace(client, program=(client.program[0], f"-chdir={repository.top / directory}"))


def test_every_call_of_an_apply_outlives_a_gateway_error(repository, front):
    calls = []

    def every_other(path):
        if path.startswith("/v1/call/") and path != "/v1/call/apply_run_status":  # also polled
            calls.append(path.removeprefix("/v1/call/"))
            return len(calls) % 2 == 1
        return False

    front.fails = every_other
    repository.root("a", 'output "x" { value = 1 }')
    repository.root("b", 'READ(a)\nR "b" { input = O.a.x }')
    done = repository.apply("-jobs=1")
    assert done.results == {"a": "applied", "b": "applied"}
    repository.edit("b/main.tf", "input = ", "input = 1 + ")
    scoped = _kl_in(repository, "b").attempt("apply", "-f=main.tf", "-auto-approve")
    assert scoped.exit_code == 0, scoped.err
    assert "cannot" not in done.out + done.err + scoped.err
    assert calls[::2] == calls[1::2]
    assert {"record_root", "record_state_reads", "delete_slice"} <= set(calls)
    assert "record_inventory" in calls
    assert "create_slice" in calls  # the native lane


@pytest.mark.parametrize("scope", ["-recursive", "-f=main.tf"])
def test_an_apply_outlives_a_refused_connection(repository, front, scope):
    repository.root("a", 'R "a" {}')
    repository.plain("a", "init")
    seen = []

    def after_the_apply(request):
        seen.append(request)
        return request.startswith("UNLOCK") and any("?ID=" in each for each in seen)

    front.stops = after_the_apply
    with _kl_in(repository, "a").running("apply", scope, "-auto-approve") as kl:
        wait_for(lambda: "retrying" in kl.log.read_text() or kl.process.poll() is not None)
        assert "the server is unavailable; retrying" in kl.log.read_text()
        front.stops = lambda _: False
        front.listen()
        done = kl.finish()
    assert done.exit_code == 0, done.out
    assert "cannot" not in done.out


def test_records_that_cannot_be_stored_fail_no_root(repository, front):
    failed = set()

    def bookkeeping(path):
        name = path.removeprefix("/v1/call/")
        if name == "record_run_inputs":  # the guards need it, so an apply does not begin without it
            return False
        if name.startswith("record_") or name == "delete_slice":
            failed.add(name)
        return name in failed

    front.fails = bookkeeping
    others = "".join(f'R "other{number}" {{}}\n' for number in range(9))  # so that a scope is small
    repository.root("a", 'output "x" { value = 1 }')
    repository.root(
        "b", 'READ(a)\nR "b" { input = O.a.x }\nR "c" { input = T.b.output }\n' + others
    )
    done = repository.apply(TF_HTTP_RETRY_MAX="0")
    assert done.results == {"a": "applied", "b": "applied"}
    assert "cannot record the directory of this root module" in done.out + done.err
    assert "2 roots: 2 unchanged" in repository.apply(TF_HTTP_RETRY_MAX="0").out
    repository.edit("a/main.tf", "1", "2")
    done = repository.apply(TF_HTTP_RETRY_MAX="0")
    assert done.table["b"] == ("applied", "2 to update")
    assert "cannot delete the slice of the previous round" in done.out
    assert {"record_root", "record_state_reads", "record_receipts", "delete_slice"} <= failed
