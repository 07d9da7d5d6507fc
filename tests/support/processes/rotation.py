"""Which tenth of the costly tests `.ci/run` adds. The number in .ci/turn selects it.

A test's tenth follows from the names of its file and its function alone. So it is the same on
every machine, and stays the same when other tests are added. The IDs of parameters do not count,
because some contain the path of a binary. Only the tests of recorded releases are divided by their
parameter, so that those of one release share its upgrade. A new record can shift those.
"""

import zlib
from pathlib import Path

from tests.support.project.releases import RELEASES

TURNS = 10
_TURN_FILE = Path(__file__).parents[3] / ".ci" / "turn"


def current_turn():
    return int(_TURN_FILE.read_text(encoding="utf-8")) % TURNS


def turn_of(item, release):
    if release in RELEASES:  # there are too few for a hash to divide them evenly
        return RELEASES.index(release) % TURNS
    return zlib.crc32(f"{item.path.name}::{item.originalname}".encode()) % TURNS
