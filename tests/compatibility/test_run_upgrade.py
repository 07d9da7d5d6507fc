"""Until 0.15, a null slice recorded the end of a run. The upgrade keeps each run as it was."""

import asyncio
import json
import uuid

import pytest

from pyengine import install
from tests.support.project.releases import rows
from tests.support.servers.service import running_server
from tests.support.states.applied_state import COMMIT, A
from tests.support.states.documents import instance, lock_info, resource, state

pytestmark = pytest.mark.slow

RELEASE = "0519b36"
WHO = "ann@laptop"
RUNS = "select name, runs from kl.unfinished_runs('{prod,widgets,reused}', '{team,\"\",\"\"}')"


def call(conn, function, **arguments):
    return conn.execute("select kl.call(%s, %s)", [function, json.dumps(arguments)]).fetchone()[0]


def begin(conn, name, slice_name, **arguments):
    apply_id = str(uuid.uuid4())
    call(
        conn, "begin_scoped_apply", state=name, apply_id=apply_id, lane="full-trunk-fallback",
        slice=slice_name, actor="ann", git_commit=COMMIT, objects=[{"address": A}],
        source={"uncommitted": ["a hash"]}, **arguments,
    )  # fmt: skip
    return apply_id


def unfinished(conn):
    return {row["name"]: [run["apply_id"] for run in row["runs"]] for row in rows(conn, RUNS)}


def test_only_unfinished_runs_stay_unfinished(newest_cluster, old_database):
    lock = lock_info("cut-off") | {"Who": WHO}
    with newest_cluster.clone(old_database(newest_cluster, RELEASE)) as database:
        with database.connect("postgres") as conn:
            call(conn, "create_slice", state="prod", slice="team", writes=[A])
            finished = begin(conn, "reused", "")
            call(conn, "finish_scoped_apply", state="reused", apply_id=finished, status="failed")
            cut_off = begin(conn, "prod", "team", who=WHO)
            call(conn, "lock_state", state="prod", slice="team", lock_info=lock)
            # An aborted run has a time of its end, but its Terraform may still save.
            aborted = begin(conn, "widgets", "")
            call(conn, "abort_apply_run", apply_id=aborted)
            expected = {"prod": [cut_off], "widgets": [aborted], "reused": []}
            assert unfinished(conn) == expected

        asyncio.run(install.migrate(database.conninfo("postgres")))

        with database.connect("postgres") as conn, running_server(database) as server:
            assert unfinished(conn) == expected
            slices = f"select slice, root_slice from kl_internal.apply_runs where id = '{finished}'"
            assert rows(conn, slices) == [{"slice": None, "root_slice": None}]

            # Recover as kl recover does: find the run's lock, save under it, and end the run.
            (held,) = server.call("slice_access", state="prod", slice="team")["locks"]
            assert held["apply_id"] == cut_off
            client = server.backend("prod").slice("team")
            saved = state(99, resource("a", instance({"id": "a", "size": 7})))
            saved["lineage"] = client.get().json()["lineage"]
            client.post(saved, held["lock_id"]).raise_for_status()
            client.unlock(lock).raise_for_status()
            server.call("finish_scoped_apply", state="prod", apply_id=cut_off, status="committed")
            assert unfinished(conn)["prod"] == []

            token = call(conn, "create_token", name="t", permissions=["state:read"], slice="team")
            conn.execute("select set_config('kl.token', %s, false)", [token[0]["token"]])
            objects = [{"address": A}]
            (run,) = call(conn, "last_runs", state="prod", slice="team", objects=objects, actor="b")
            assert (run["run_id"], run["source"]) == (cut_off, {"uncommitted": ["a hash"]})


def test_an_earlier_refresh_of_a_slice_does_not_count_for_the_state(newest_cluster, old_database):
    refresh = (
        "select version_no from kl.commit_refresh("
        "'prod', (kl.begin_refresh('prod', p_slice => %s)).run_id, '{}', '{}', 1)"
    )
    with newest_cluster.clone(old_database(newest_cluster, RELEASE)) as database:
        with database.connect("postgres") as conn:
            call(conn, "create_slice", state="prod", slice="team", writes=[A])
            (whole_no,) = conn.execute(refresh, [""]).fetchone()
            conn.execute(refresh, ["team"])

        asyncio.run(install.migrate(database.conninfo("postgres")))

        with database.connect("postgres") as conn:
            last = (
                "select last_refresh_version_no from kl.freshness"
                " where state_id = kl.state_id('prod')"
            )
            assert conn.execute(last).fetchall() == [(whole_no,)]
            assert call(conn, "last_refreshes", state="prod")[0]["slices"] == ["team"]
