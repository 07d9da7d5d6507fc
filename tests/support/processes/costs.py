"""What a command costs, with all the processes that it starts."""

import sys
import time
from collections.abc import Callable, Mapping
from contextlib import suppress
from dataclasses import replace
from pathlib import Path
from statistics import median

import msgspec
import psutil
from msgspec import Struct

from tests.support.modules.terraform import Terraform

# Runs a command, and prints what it and all its children took.
_MEASURE = """
import json, resource, subprocess, sys, time
start = time.perf_counter()
code = subprocess.run(sys.argv[1:], stdout=subprocess.DEVNULL).returncode
used = resource.getrusage(resource.RUSAGE_CHILDREN)
cost = {"wall": time.perf_counter() - start, "cpu": used.ru_utime + used.ru_stime}
print(json.dumps(cost | {"memory": used.ru_maxrss / 1024}))
sys.exit(code)
"""


class Cost(Struct):
    """Seconds, CPU seconds of all processes, and the memory of the largest process in MiB."""

    wall: float
    cpu: float
    memory: float

    def named(self, name: str) -> Mapping[str, float]:
        """Return the numbers for a table."""
        return {f"{name}, CPU s": self.cpu, f"{name}, s": self.wall, f"{name}, MiB": self.memory}


def cost(terraform: Terraform, *words: str) -> Cost:
    program = (sys.executable, "-c", _MEASURE, *terraform.program)
    return msgspec.json.decode(replace(terraform, program=program)(*words), type=Cost)


class Spent(Struct):
    """Seconds, CPU seconds of all processes, and requests to the cloud."""

    wall: float
    cpu: float
    requests: int

    def __add__(self, other: "Spent") -> "Spent":
        return Spent(self.wall + other.wall, self.cpu + other.cpu, self.requests + other.requests)


def spend(count_requests: Callable[[], int], terraform: Terraform, *words: str) -> Spent:
    before = count_requests()
    measured = cost(terraform, *words)
    return Spent(measured.wall, measured.cpu, count_requests() - before)


def in_turns(commands, runs=3):
    """Return the median cost of each function by name. They take turns, so noise hits all alike."""
    turns = [{name: command() for name, command in commands.items()} for _ in range(runs)]
    return {name: _median_of([turn[name] for turn in turns]) for name in commands}


def _median_of(samples):
    columns = zip(*map(msgspec.structs.astuple, samples), strict=True)
    return type(samples[0])(*map(median, columns))


def peak_memory(terraform, *words):
    """Return the largest sum of the proportional set sizes of a command's processes, in MiB."""
    peak = 0
    with terraform.running(*words) as running:
        top = psutil.Process(running.process.pid)
        while running.process.poll() is None:
            with suppress(psutil.Error):
                tree = [top, *top.children(recursive=True)]
                peak = max(peak, sum(each.memory_full_info().pss for each in tree))
            time.sleep(0.05)
        assert running.finish().exit_code == 0
    return peak / 2**20


def postmaster(conn) -> psutil.Process:
    """Return the first process of the server behind a session of a superuser."""
    ((folder,),) = conn.execute("show data_directory").fetchall()
    return psutil.Process(int(Path(folder, "postmaster.pid").read_text("ascii").split()[0]))


def cpu_seconds(first: psutil.Process) -> float:
    """Return the processor time of a process and of all that it started."""
    own = first.cpu_times()
    alive = [process.cpu_times() for process in first.children(recursive=True)]
    total = sum(times.user + times.system for times in (own, *alive))
    return float(total + own.children_user + own.children_system)
