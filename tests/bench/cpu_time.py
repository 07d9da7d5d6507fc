"""Compares the CPU time of two operations, with kl, Terraform, kld and PostgreSQL."""

import resource
from collections.abc import Callable
from contextlib import suppress
from statistics import median

import psutil

from tests.support.estates.measuring import cpu_clock, process_of
from tests.support.processes.costs import postmaster
from tests.support.servers.service import Server

Operation = Callable[[], object]


def cpu_ratio(server: Server, operation: Operation, peer: Operation, rounds: int) -> float:
    """Return the median ratio. The two alternate, so that a slow phase of the machine affects both.

    A session that ends during an operation is not counted.
    """
    daemons = [process_of(server), postmaster(server.superuser)]

    def milliseconds(work: Operation) -> float:
        before = _clocks(daemons)
        work()
        return sum(used - before.get(name, 0) for name, used in _clocks(daemons).items())

    operation()  # the first run fills caches, and compiles functions
    peer()
    return median(milliseconds(operation) / milliseconds(peer) for _ in range(rounds))


def _clocks(daemons: list[psutil.Process]) -> dict[int | str, float]:
    ended = resource.getrusage(resource.RUSAGE_CHILDREN)
    clocks = {"ended commands": 1000 * (ended.ru_utime + ended.ru_stime)}
    for daemon in daemons:
        for process in (daemon, *daemon.children()):
            with suppress(OSError):  # it has just ended
                clocks[process.pid] = cpu_clock(process.pid)
    return clocks
