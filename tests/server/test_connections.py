"""What a client can do with connections, before the server knows who it is."""

import socket
from contextlib import ExitStack
from urllib.parse import urlsplit

import httpx
import pytest

from server.connections import MOST_CONNECTIONS
from tests.support.servers.service import Server


def _connect(server: Server, text: str) -> socket.socket:
    url = urlsplit(server.url)
    connection = socket.create_connection((url.hostname, url.port), timeout=60)
    connection.sendall(text.encode())
    return connection


def test_half_sent_requests_make_room_for_others(service: Server) -> None:
    with ExitStack() as stack:
        held = [
            stack.enter_context(_connect(service, "GET / HTTP/1.1\r\nHost: "))
            for _ in range(MOST_CONNECTIONS + 10)
        ]
        # The shared client may have an idle connection, which the server closes as the oldest.
        assert httpx.get(f"{service.url}/healthz", timeout=60).status_code == 200
        assert held[0].recv(1) == b""


@pytest.mark.parametrize(
    "name", ["Content-Length ", "Content-Length\t", " Content-Length", "", "é"]
)
def test_an_invalid_header_name_ends_the_connection(service: Server, name: str) -> None:
    second = "GET /versionz HTTP/1.1\r\nHost: 127.0.0.1\r\n\r\n"
    first = f"POST /v1/query HTTP/1.1\r\nHost: 127.0.0.1\r\n{name}: {len(second)}\r\n\r\n"
    with _connect(service, first + second) as connection, connection.makefile("rb") as answer:
        text = answer.read()
    assert text.startswith(b"HTTP/1.1 400 ")
    assert text.count(b"HTTP/1.1") == 1
