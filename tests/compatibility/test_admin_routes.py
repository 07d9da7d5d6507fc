"""/v1/admin: pages, invalid requests and permissions. test_releases.py checks the fields."""

import pytest

from tests.support.documents import OTHER_LINEAGE, encoded, lock_info, resource, state
from tests.support.routes import routes
from tests.support.service import running_server


def admin(backend, method, path, content=None, **parameters):
    parameters = {"name": backend.name} | parameters
    return backend.request(method, f"/v1/admin/{path}", parameters, content=content)


def test_history_pages_have_every_version_once_despite_new_writes(backend):
    backend.lock(lock_info("not-a-uuid"))
    for serial in (1, 2, 3):
        backend.post(state(serial, resource(f"r{serial}")), "not-a-uuid")
    first = admin(backend, "GET", "history", limit=2).json()
    backend.post(state(4), "not-a-uuid")
    second = admin(backend, "GET", "history", limit=2, after=first["next"]).json()
    versions = [(row["version_no"], row["run_id"]) for row in first["items"] + second["items"]]
    assert (versions, second["next"]) == ([(3, None), (2, None), (1, None)], None)


def test_import_and_export_keep_the_name_and_refuse_another_lineage(service):
    backend, document = service.backend("old client/100%41"), state(1, resource("a"))
    assert admin(backend, "POST", "import", encoded(document)).json()["state"] == backend.name
    assert admin(backend, "GET", "export").json() == backend.get().json() == document
    other = encoded(state(2, lineage=OTHER_LINEAGE))
    assert admin(backend, "POST", "import", other).status_code == 409
    assert admin(backend, "POST", "import", other, source="http_backend").status_code == 400


@pytest.mark.parametrize(
    "query", ["", "name=S&name=S", "name=%00", "name=%ff", "name=S&limit=0", "name=S&after=%C3%A4"]
)
def test_invalid_parameters(backend, query):
    backend.post(state(1))
    response = backend.request("GET", f"/v1/admin/history?{query.replace('S', backend.name)}")
    assert (response.status_code, response.json()["error"]) == (400, "invalid_request")


def test_a_token_for_outputs_can_use_no_route(newest_cluster):
    with newest_cluster.clone() as database, running_server(database, KL_AUTH="database") as server:
        [(token,)] = server.rows("select token from kl.create_token('outputs', '{outputs:read}')")
        server.client.headers["Authorization"] = f"Bearer {token}"
        parameters = dict.fromkeys(("name", "address", "from", "tag", "reason"), "a")
        statuses = [
            server.client.request(method, path, params=parameters).status_code
            for method, path in routes()
            if path.startswith("/v1/admin/")
        ]
    assert statuses == [403] * 18
