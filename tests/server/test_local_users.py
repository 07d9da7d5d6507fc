"""With --auth open, the server accepts only its own user and root."""

import os
import socket
import subprocess
import sys
from contextlib import contextmanager

import pytest

from server import peers
from tests.support.servers.daemons import require
from tests.support.servers.service import serving
from tests.support.states.documents import resource, state

pytestmark = pytest.mark.variant

GUEST, OTHER_GUEST = 54321, 54322
OPEN = ("/healthz", "/readyz", "/metrics", "/versionz", "/v1/version")
CLOSED = ("/v1/states/local-users", "/ui", "/ui/ask")
POSTED = ("/v1/query", "/v1/call/list_states")

needs_root = pytest.mark.skipif(os.geteuid() != 0, reason="only root can act as another user")
on_linux = pytest.mark.skipif(sys.platform != "linux", reason="needs Linux")


def statuses(user, url, paths, *options):
    """Request all paths as a user, over one connection where possible."""
    command = [require("curl"), "-sg", "--noproxy", "*", "-w", "%{stderr}%{http_code} ", *options]
    done = subprocess.run(
        [*command, *(url + path for path in paths)], user=user, capture_output=True, check=True
    )
    return [int(status) for status in done.stderr.split()]


@contextmanager
def connected(listen, target):
    """Yield a client's socket, and the two endpoints as the server sees them."""
    family = socket.AF_INET6 if ":" in listen else socket.AF_INET
    with (
        socket.create_server((listen, 0), family=family) as listener,
        socket.create_connection((target, listener.getsockname()[1])) as client,
        listener.accept()[0] as accepted,
    ):
        yield client, (accepted.getpeername()[:2], accepted.getsockname()[:2])


@needs_root
def test_another_user_gets_only_health_checks_and_metrics(service):
    service.backend("local-users").post(state(1, resource()))
    body = ("-d", '{"sql": "select 1"}')
    assert statuses(0, service.url, CLOSED) == [200, 200, 200]
    assert statuses(GUEST, service.url, (*OPEN, *CLOSED)) == [200] * len(OPEN) + [403, 403, 403]
    assert statuses(GUEST, service.url, POSTED, *body) == [403, 403]
    for method in ("POST", "LOCK", "UNLOCK", "DELETE"):
        assert statuses(GUEST, service.url, CLOSED[:1], "-X", method, *body) == [403]


@needs_root
@pytest.mark.parametrize(("words", "status"), [("--listen=[::1]:0", 403), ("--insecure-open", 200)])
def test_ipv6_and_insecure_open(service, words, status):
    with serving(words, KL_DATABASE_URL=service.database.conninfo()) as (_, url):
        assert statuses(0, url, ["/ui"]) == [200]
        assert statuses(GUEST, url, ["/ui"]) == [status]


@needs_root
@on_linux
def test_a_server_that_is_not_root_accepts_its_user_and_root(service):
    # The guest may be unable to read this installation, so the server changes its user late.
    prelude = f"""
import os
from server import peers

async def find_owner(*endpoints, real=peers._find_owner):
    await real(*endpoints)  # imports what it needs
    os.seteuid({GUEST})
    return await real(*endpoints)

peers._find_owner = find_owner
"""
    with serving(prelude=prelude, KL_DATABASE_URL=service.database.conninfo()) as (_, url):
        # This route rejects an empty body before it needs the database.
        found = [
            statuses(user, url, ["/v1/call/list_states"], "-d", "[")
            for user in (0, GUEST, OTHER_GUEST)
        ]
    assert found == [[400], [400], [403]]


@on_linux
def test_a_server_that_cannot_identify_its_connections_says_so(service, capfd):
    prelude = "from server import peers\npeers._SOCKET_TABLES = ()"
    with serving(prelude=prelude, KL_DATABASE_URL=service.database.conninfo()) as (_, url):
        assert statuses(None, url, ["/ui"]) == [403]
    assert "does not tell which user owns a connection" in capfd.readouterr().err


@pytest.mark.parametrize(
    "find", [pytest.param(peers.search_proc_net, marks=on_linux), peers.search_processes]
)
@pytest.mark.parametrize(
    ("listen", "target"),
    [("127.0.0.1", "127.0.0.1"), ("::1", "::1"), ("127.0.0.1", "::ffff:127.0.0.1")],
)
def test_only_an_open_socket_has_an_owner(find, listen, target):
    with connected(listen, target) as (client, endpoints):
        assert find(*endpoints) == os.geteuid()
        client.close()
        assert find(*endpoints) is None
