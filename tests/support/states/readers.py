"""Collect everything that analysts and the web UI can see."""

from collections.abc import Iterator

from psycopg import sql

from tests.support.servers.clusters import Connection
from tests.support.servers.service import Server
from tests.support.states.documents import Json

_VIEWS = """
    select c.relname::text from pg_class as c
    where c.relkind = 'v' and c.relnamespace = 'kl'::regnamespace
"""
_VERSIONS = """
    with v as materialized (
        select v.state_name as name, 'v' || v.version_no as no, v as version
        from kl.state_versions as v
        where not v.pruned and not v.encrypted and v.state_deleted_at is null
    )
"""
_ADDRESSES = """
    select h.state_name, h.address from kl.resource_history as h where h.state_deleted_at is null
    union select o.state_name, 'output.' || o.name from kl.outputs as o
"""
_CURRENT = """
    select r.state_name, r.address from kl.resources as r
    union select o.state_name, 'output.' || o.name from kl.outputs as o
"""
_FUNCTIONS = (
    f"{_VERSIONS} select kl.raw_state(v.version) from v",
    f"{_VERSIONS} select r.* from v, kl.resources_at(v.name, v.no) as r",
    f"{_VERSIONS} select d.* from v, kl.diff_versions(v.name, v.no) as d",
    f"select t.* from ({_ADDRESSES}) as a, kl.resource_timeline(a.state_name, a.address) as t",
    "select * from kl.search_resources('id-')",
)
# Its other columns repeat those of kl.state_versions in the row of each value.
_AUTHORS = f"""
    select t.address, t.deposed_key, t.attribute, t.value
    from ({_CURRENT}) as a, kl.value_authors(a.state_name, a.address) as t
"""


def marks(*names: str) -> list[list[Json]]:
    """Return `sensitive_attributes` for top-level attributes."""
    return [[{"type": "get_attr", "value": name}] for name in names]


def query_results(analyst: Connection) -> Iterator[tuple[str, str]]:
    """Yield a query for each view and each function that shows values, with its rows as JSON."""
    views = [f"select * from kl.{name}" for (name,) in analyst.execute(_VIEWS).fetchall()]
    # The tests of upgrades also read earlier releases, which lack this function.
    [(has_authors,)] = analyst.execute("select to_regproc('kl.value_authors') is not null")
    authors = [_AUTHORS] if has_authors else []
    for query in (*views, *_FUNCTIONS, *authors):
        rows = analyst.execute(
            sql.SQL("select to_json(q)::text from ({}) q").format(sql.SQL(query))
        )
        yield query, "\n".join(row for (row,) in rows)


def pages(server: Server) -> Iterator[tuple[str, str]]:
    """Yield the URL and the HTML of each page, for every state, version and address."""
    wanted: list[tuple[str, Json]] = [
        (path, {})
        for path in ("", "/activity", "/held", "/drift", "/outputs", "/versions", "/find")
    ]
    versions = server.as_kl_server(f"{_VERSIONS} select v.name, v.no from v")
    for name in {name for name, _ in versions}:
        wanted += [(path, {"name": name}) for path in ("/state", "/history")]
        wanted += [(path, {"state": name}) for path in ("/drift", "/outputs")]
    wanted += [("/changes", {"name": name, "to": no}) for name, no in versions]
    for name, address in server.as_kl_server(_ADDRESSES):
        wanted.append(("/resource", {"state": name, "address": address}))
    for name, address in server.as_kl_server("select state_name, address from kl.resources"):
        wanted.append(("/impact", {"state": name, "address": address}))
    responses = [server.client.get(f"/ui{path}", params=params) for path, params in wanted]
    responses.append(server.client.post("/ui/ask", data={"sql": "select * from resources"}))
    responses.append(server.client.get("/metrics"))
    for response in responses:
        assert response.status_code == 200, (response.url, response.text[-1000:])
        yield str(response.url), response.text
