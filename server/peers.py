"""With --auth open, accept only the server's own user and root.

Terraform's `http` backend cannot use a Unix socket, so the user is the owner of the TCP socket at
the client's end. Such a server listens on loopback, so that socket is on this machine.
"""

import asyncio
import os
import socket
import struct
import sys
from contextlib import suppress
from ipaddress import IPv6Address, ip_address
from pathlib import Path
from typing import Final

from sanic import Request

from pyengine.errors import KilolockError
from server.auth import is_public

# An IP address and a port.
Endpoint = tuple[str, int]

_ROOT: Final = 0
# An IPv6 socket can connect to an IPv4 address, too.
_SOCKET_TABLES: Final = (Path("/proc/net/tcp"), Path("/proc/net/tcp6"))
_ESTABLISHED: Final = "01"
_READINGS: Final = 3  # a reading can miss a socket while others close


async def refuse_other_users(request: Request) -> None:
    """Raise `forbidden` if the connection belongs to another user, or to an unknown one."""
    if is_public(request) or request.path == "/metrics" or request.route is None:
        return
    connection = request.conn_info
    assert connection is not None
    if not hasattr(connection.ctx, "owner"):
        connection.ctx.owner = await _find_owner(connection.peername, connection.sockname)
    if connection.ctx.owner is None:
        raise KilolockError(
            "forbidden",
            "this server needs no token, and cannot confirm that this connection belongs to the"
            " user who started it; start kld serve with --auth database, and use a token",
        )
    if connection.ctx.owner not in (os.geteuid(), _ROOT):
        raise KilolockError(
            "forbidden",
            "this server needs no token, so it accepts only the user who started it, and root;"
            " for other users, start kld serve with --auth database, and give them tokens",
        )


def can_find_owners(host: str) -> bool:
    """Return whether this system names the owner of a connection that the server makes itself."""
    family = socket.AF_INET6 if ":" in host else socket.AF_INET
    with (
        socket.create_server((host, 0), family=family) as listener,
        socket.create_connection(listener.getsockname()[:2]) as client,
        listener.accept()[0],
    ):
        return _search(client.getsockname(), client.getpeername()) is not None


async def _find_owner(client: Endpoint | None, server: Endpoint | None) -> int | None:
    if not client or not server:  # the client has already disconnected
        return None
    return await asyncio.to_thread(_search, client, server)


def _search(client: Endpoint, server: Endpoint) -> int | None:
    search = search_proc_net if sys.platform == "linux" else search_processes
    return search(client[:2], server[:2])


def search_proc_net(client: Endpoint, server: Endpoint) -> int | None:
    """Return the user ID of a client's socket, as the kernel has it.

    psutil cannot do this job on Linux. It knows a socket's owner only from the open files of each
    process, so it is slow on a busy machine, and an ordinary user cannot recognize root with it.
    Netlink's socket diagnostics would be faster, but gVisor lacks them.
    """
    wanted = _normalized(client), _normalized(server)
    port = f":{client[1]:04X} "
    for table in _SOCKET_TABLES * _READINGS:
        with suppress(OSError), table.open() as lines:
            for line in lines:
                if port in line:
                    _, source, target, status, _, _, _, user_id, *_ = line.split()
                    # The kernel reports root as the owner of a closed socket.
                    if status == _ESTABLISHED and (_parsed(source), _parsed(target)) == wanted:
                        return int(user_id)
    return None


def _parsed(text: str) -> Endpoint:
    """Read an endpoint such as 0100007F:1F90. The address is 32-bit numbers in native order."""
    address, _, port = text.partition(":")
    words = struct.unpack(f">{len(address) // 8}I", bytes.fromhex(address))
    packed = struct.pack(f"={len(words)}I", *words)
    return _normalized((str(ip_address(packed)), int(port, 16)))


def search_processes(client: Endpoint, server: Endpoint) -> int | None:
    """Return the user ID of a client's socket, if that is the server's user or root.

    On macOS, only root may list all sockets, but every user may list those of their own processes.
    """
    import psutil

    wanted = _normalized(client), _normalized(server)
    for pid in reversed(psutil.pids()):  # a client is usually a new process
        with suppress(psutil.Error):  # it has ended, or may not be inspected
            process = psutil.Process(pid)
            user_id = int(process.uids().real)
            if user_id not in (os.geteuid(), _ROOT):
                continue
            for each in process.net_connections("tcp"):
                if each.raddr and (_normalized(each.laddr), _normalized(each.raddr)) == wanted:
                    return user_id
    return None


def _normalized(endpoint: Endpoint) -> Endpoint:
    """Return the endpoint with an address such as ::ffff:127.0.0.1 in its IPv4 form."""
    address = ip_address(endpoint[0])
    if isinstance(address, IPv6Address) and address.ipv4_mapped:
        address = address.ipv4_mapped
    return str(address), endpoint[1]
