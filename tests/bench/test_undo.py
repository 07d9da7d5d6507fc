"""The undo of one object costs the same in a state of any size."""

import pytest

from tests.support.estates.measuring import settle
from tests.support.states.documents import resource, state

pytestmark = pytest.mark.bench


def test_undo_of_one_object(meter):
    server = meter.server
    for size in (1000, 10_000):
        backend = server.backend(f"undo-{size}")
        backend.post(state(1, *(resource(f"r{no}") for no in range(size)))).raise_for_status()
        for address in ("terraform_data.r1", "terraform_data.r2"):
            server.call("remove_resources", state=backend.name, addresses=[address], apply=True)
        settle(server.superuser)

        with meter.counting("undo of a removal", size, growth=1, sql_growth=1.25):
            result = server.call("undo_change", state=backend.name, change="v2", apply=True)
        assert result["preview"]["action"] == "restore"
