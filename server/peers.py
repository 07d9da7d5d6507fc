"""With --auth open, accept only the server's own user and root.

Terraform's `http` backend cannot use a Unix socket, so the user is the owner of the TCP socket at
the client's end. Such a server listens on loopback, so that socket is on this machine.
"""

import asyncio
import os
import socket
import sys
from contextlib import suppress
from ipaddress import IPv6Address, ip_address
from typing import Final

from sanic import Request

from pyengine.errors import KilolockError
from server.auth import is_public

# An IP address and a port.
Endpoint = tuple[str, int]

_ROOT: Final = 0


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


async def _find_owner(client: Endpoint | None, server: Endpoint | None) -> int | None:
    if not client or not server:  # the client has already disconnected
        return None
    find = ask_linux if sys.platform == "linux" else search_processes
    return await asyncio.to_thread(find, client[:2], server[:2])


def ask_linux(client: Endpoint, server: Endpoint) -> int | None:
    """Return the user ID of a client's socket, as the kernel has it.

    psutil cannot do this job on Linux. It knows a socket's owner only from the open files of each
    process, so it is slow on a busy machine, and an ordinary user cannot recognize root with it.
    """
    from pyroute2.netlink.diag import SS_ESTABLISHED, DiagSocket

    wanted = _normalized(client), _normalized(server)
    with suppress(OSError), DiagSocket() as kernel:
        # An IPv6 socket can connect to an IPv4 address too.
        for family in (socket.AF_INET, socket.AF_INET6):
            # Only open sockets count: the kernel reports root as the owner of a closed one.
            for each in kernel.get_sock_stats(
                family, states=1 << SS_ESTABLISHED, sport=client[1], dport=server[1]
            ):
                source = _normalized((each["idiag_src"], each["idiag_sport"]))
                target = _normalized((each["idiag_dst"], each["idiag_dport"]))
                if (source, target) == wanted:
                    return int(each["idiag_uid"])
    return None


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
