"""What a command costs, with all the processes that it starts."""

import sys
from collections.abc import Mapping
from dataclasses import replace

import msgspec
from msgspec import Struct

from tests.support.terraform import Terraform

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
