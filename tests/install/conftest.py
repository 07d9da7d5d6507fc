from collections.abc import Iterator
from functools import cache

import psycopg
import pytest

from tests.support.servers.clusters import VERSIONS, Cluster


@pytest.fixture(params=VERSIONS, ids="pg{}".format)
def bare_cluster(request: pytest.FixtureRequest) -> Iterator[Cluster]:
    """A cluster without the roles of Kilolock."""
    cluster = _shared_cluster(request.param)
    _drop_roles(cluster)
    yield cluster
    _drop_roles(cluster)


@cache
def _shared_cluster(version: int) -> Cluster:
    return Cluster(version)


def _drop_roles(cluster: Cluster) -> None:
    with psycopg.connect(cluster.conninfo("postgres", "postgres"), autocommit=True) as conn:
        roles = conn.execute(
            "select string_agg(quote_ident(r.rolname), ', ') from pg_roles as r"
            " where r.rolname <> current_user and not starts_with(r.rolname, 'pg_')"
        ).fetchone()
        if roles and roles[0]:
            conn.execute(f"drop role {roles[0]}".encode())
