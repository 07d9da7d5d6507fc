"""How soon a server with a full pool works again after PostgreSQL has restarted."""

import time

import httpx
import pytest

from tests.support.servers.daemons import all_sessions_busy, running_postgres
from tests.support.servers.service import serving

MAX_SECONDS = 2


@pytest.mark.chaos
def test_restart():
    with (
        running_postgres() as postgres,
        serving(KL_DATABASE_URL=postgres.conninfo()) as (_, url),
        httpx.Client(base_url=url, timeout=60) as client,
    ):
        for name, probes in (("an unnoticed restart", 0), ("an outage with failed requests", 4)):
            seconds = []
            for _ in range(5):
                with all_sessions_busy(postgres, client):
                    pass
                postgres.stop()
                for _ in range(probes):
                    assert client.get("/readyz").status_code == 503
                postgres.start()
                began = time.monotonic()
                assert client.get("/v1/states/absent").status_code == 404
                seconds.append(time.monotonic() - began)
            print(f"first request after {name}, slowest of 5: {max(seconds):.2f} s")
            assert max(seconds) <= MAX_SECONDS, name
