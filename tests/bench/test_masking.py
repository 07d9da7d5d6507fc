"""What masking costs, relative to parsing the same objects."""

from functools import partial

import pytest

from tests.bench.table import SizeTable
from tests.support.documents import instance, resource, state
from tests.support.measuring import Clock, sizes
from tests.support.readers import marks
from tests.support.writing import put

pytestmark = pytest.mark.bench

_MASKED = "select count(*) from kl.resources where state_id = %(id)s and attributes ? 'x'"
_PARSED = "select count(*) from kl_internal.objects where state_id = %(id)s and body::jsonb ? 'x'"
_VALUES = {f"field{n}": f"value {n}" for n in range(40)} | {
    "token": "another secret",
    "password": "correct horse",
    "url": "pg://u:correct horse@db",
}


def test_masking(server):
    table = SizeTable("masked / parsed")
    for size in sizes(1_000, 10_000):
        for kind, marked in {"public": (), "marked": ("token",), "copied": ("password",)}.items():
            one = instance(_VALUES, sensitive_attributes=marks(*marked))
            many = resource("a", *(one | {"index_key": key} for key in range(size)))
            put(server.database, f"{kind}{size}", state(1, many))
            [[state_id]] = server.rows("select kl.state_id(%(name)s)", name=f"{kind}{size}")
            clock = Clock()
            for query in (_MASKED, _PARSED) * 3:
                clock.time(query, partial(server.rows, query, id=state_id))
            table.add(size, {kind: clock.medians[_MASKED] / clock.medians[_PARSED]})
    table.show()
