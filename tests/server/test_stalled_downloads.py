"""A client that stops reading a query's result loses its connection."""

import httpx
import pytest

from tests.support.servers.service import serving

LARGE = "select repeat('x', 100000) from generate_series(1, 300)"


@pytest.mark.variant
def test_stalled_downloads_end_and_make_room_for_a_query(service):
    prelude = "from server import bodies\nbodies._SILENCE_SECONDS = 1"
    settings = {
        "KL_DATABASE_URL": service.database.conninfo(),
        "KL_QUERY_URL": service.database.conninfo("kl_query"),
    }
    with (
        serving(prelude=prelude, **settings) as (_, url),
        httpx.Client(base_url=url, headers={"Accept-Encoding": "identity"}, timeout=60) as client,
    ):
        request = client.build_request("POST", "/v1/query", json={"sql": LARGE})
        # The fifth gets its slot only when the server has ended another download.
        downloads = [client.send(request, stream=True) for _ in range(5)]
        assert [download.status_code for download in downloads] == [200] * 5
        with pytest.raises(httpx.TransportError):
            downloads[0].read()
