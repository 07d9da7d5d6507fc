"""Which tenth of the costly tests `.ci/run` adds. The number in .ci/turn selects it.

A test's tenth follows from the names of its file and its function alone. So it is the same on
every machine, and stays the same when other tests are added. The IDs of parameters do not count,
because some contain the path of a binary.
"""

import zlib
from pathlib import Path

TURNS = 10
_TURN_FILE = Path(__file__).parents[3] / ".ci" / "turn"


def current_turn():
    return int(_TURN_FILE.read_text(encoding="utf-8")) % TURNS


def turn_of(item, release):
    """Return a test's turn. All tests of a recorded release have one, and so share its upgrade."""
    key = release or f"{item.path.name}::{item.originalname}"
    return zlib.crc32(key.encode()) % TURNS
