"""Keep glibc from returning the memory of each download to the kernel.

A page of a state is one string of a few megabytes, which PostgreSQL and Python each copy several
times. glibc returns free memory once it exceeds twice the largest block that the process has ever
freed (see M_MMAP_THRESHOLD in mallopt(3)). Each download then faults all of it in again, which
adds a quarter to its CPU time. Freeing one larger block raises that limit, without a privilege or a
setting. A process can then keep twice that size, and other allocators are not affected.
"""

from typing import Final
from weakref import WeakSet

from pyengine.db.session import Connection

_KILOBYTES: Final = 8192
_PREPARED: Final[WeakSet[Connection]] = WeakSet()


async def keep_free_memory(conn: Connection) -> None:
    """Allocate and free a large block in this process and in the session's, once per session."""
    if conn not in _PREPARED:
        bytes(_KILOBYTES * 1024)
        await conn.execute("select octet_length(repeat(repeat(' ', 1024), %s))", [_KILOBYTES])
        _PREPARED.add(conn)
