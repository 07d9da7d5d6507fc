"""The server rebuilds the query cache as fast as Terraform allows, and a timeout says how far."""

import asyncio
from contextlib import suppress
from itertools import pairwise

import pytest

from pyengine import db
from pyengine.store.places import Places
from server import cache
from tests.bench.server_setup import WITHOUT_BACKGROUND_WORK
from tests.support.estates.measuring import fill_cache
from tests.support.processes.waiting import wait_for
from tests.support.servers.service import running_server
from tests.support.servers.writing import put
from tests.support.states.documents import resource, state

# A fill that always has more to do, and records its times.
_ENDLESS_BACKLOG = """
    create table public.calls (started_at timestamptz, ended_at timestamptz);
    create or replace function kl.fill_cache() returns integer language sql security definer as $$
        select pg_sleep(0.1);
        insert into public.calls values (now(), clock_timestamp());
        select 1;
    $$;
    alter function kl.fill_cache() owner to postgres
"""
_LAST_CALLS = "select started_at, ended_at from public.calls order by 1 desc limit 3"
_AT_WORK = """
    select count(*) from pg_stat_activity
    where datname = current_database() and wait_event = 'PgSleep'
"""


def has_paused_twice(conn):
    calls = sorted(conn.execute(_LAST_CALLS))
    return len(calls) == 3 and all(
        next_start - ended_at >= ended_at - started_at
        for (started_at, ended_at), (next_start, _) in pairwise(calls)
    )


@pytest.mark.slow
def test_fillers_work_in_parallel_until_terraform_waits(database, monkeypatch):
    monkeypatch.setattr(cache, "_IDLE_SECONDS", 0.01)

    def watch():
        with database.connect("postgres") as root, database.connect() as terraform:
            wait_for(lambda: root.execute(_AT_WORK).fetchone() == (4,))
            terraform.execute("set application_name = kld; begin")
            wait_for(lambda: has_paused_twice(root))
            terraform.close()
            wait_for(lambda: root.execute(_AT_WORK).fetchone() == (4,))

    async def serve():
        async with db.Database(database.conninfo(), application_name="kld reader") as pool:
            filling = asyncio.create_task(cache.keep_filled(Places(pool)))
            try:
                await asyncio.to_thread(watch)
            finally:
                filling.cancel()
                with suppress(asyncio.CancelledError):
                    await filling

    with database.connect("postgres") as root:
        root.execute(_ENDLESS_BACKLOG)
    asyncio.run(serve())


@pytest.mark.costly
def test_a_timeout_says_how_far_the_rebuild_is(database):
    put(database, "done", state(1, resource("a")))
    put(database, "waiting", state(1, resource("a"), resource("b")))
    limits = {"KL_QUERY_SECONDS": "1", "KL_REPORT_SECONDS": "1"}
    with running_server(database, prelude=WITHOUT_BACKGROUND_WORK, **limits) as server:

        def timeouts():
            with database.connect("postgres") as conn, conn.transaction(force_rollback=True):
                conn.execute("alter view kl_internal.secured_states set (security_barrier = true)")
                return [
                    server.client.post("/v1/query", json={"sql": "table states"}).text,
                    server.client.post("/v1/call/list_states").text,
                    server.client.get("/ui").text,
                ]

        fill_cache(server.superuser)
        server.rows("select kl.reset_cache('waiting')")
        for message in timeouts():
            assert "Objects done: 1 of 3. States done, with their history: 1 of 2." in message
        fill_cache(server.superuser)
        for message in timeouts():
            assert "_SECONDS" in message
            assert "Objects done" not in message
