"""Counts the work of an operation in the cloud, Terraform, the server and PostgreSQL."""

import shlex
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Final
from unittest.mock import patch

from tests.bench.results import (
    CLOUD_REQUESTS,
    FUNCTION_CALLS,
    LINEAR,
    ROWS,
    SERVER_CALLS,
    TERRAFORM_RUNS,
    Results,
)
from tests.support.clouds.rest_cloud import RestCloud, running_rest_cloud
from tests.support.estates.measuring import flush_statistics
from tests.support.modules.terraform import Folders, programs
from tests.support.processes import forking
from tests.support.servers.clusters import Database
from tests.support.servers.service import Server, running_server

# The rows are those that sequential scans return, and the entries that index scans return.
_STATISTICS: Final = """
    select
        (select coalesce(sum(calls), 0)::bigint from pg_stat_user_functions),
        sum(pg_stat_get_tuples_returned(oid))::bigint
    from pg_class where relnamespace = 'kl_internal'::regnamespace
"""
_REPEATABLE_IDS: Final = """
    create sequence public.state_no;
    grant usage on sequence public.state_no to kl_owner;
    alter table kl_internal.states alter id set default md5(nextval('public.state_no')::text)::uuid
"""


@dataclass(frozen=True)
class Meter:
    """A server, a cloud and a Terraform binary whose use is counted."""

    server: Server
    cloud: RestCloud
    # Creates root modules that use the counted binary.
    folder: Folders
    _results: Results
    _request_log: Path
    _run_log: Path

    @contextmanager
    def counting(
        self, operation: str, size: int, *, growth: float = LINEAR, sql_growth: float = LINEAR
    ) -> Iterator[None]:
        """Add the counts of the block to the results. Count the smaller size first.

        `growth` limits cloud requests, Terraform runs and server calls at ten times the size, and
        `sql_growth` limits function calls and rows.
        """
        before = self._totals()
        yield
        for measure, total in self._totals().items():
            limit = sql_growth if measure in (FUNCTION_CALLS, ROWS) else growth
            self._results.add(operation, measure, size, total - before[measure], limit)

    def _totals(self) -> dict[str, int]:
        flush_statistics(self.server)
        [(function_calls, rows)] = self.server.rows(_STATISTICS)
        return {
            CLOUD_REQUESTS: self.cloud.requests,
            TERRAFORM_RUNS: self._run_log.read_text().count("\n"),
            SERVER_CALLS: self._request_log.read_text().count("\n"),
            FUNCTION_CALLS: function_calls,
            ROWS: rows,
        }


@contextmanager
def running_meter(database: Database, results: Results, directory: Path) -> Iterator[Meter]:
    database.cluster.execute(
        f"alter database {database.name} set track_functions = 'all'",
        "grant set on parameter track_functions, track_counts to kl_server",  # to hide polls
    )
    _remove_deadline_of_cache_fill(database)

    request_log, run_log = directory / "requests.log", directory / "terraform-runs.log"
    folder = Folders(directory, (_logging_terraform(run_log),))
    prelude = (
        "from tests.bench import server_setup\n"
        f"server_setup.prepare_for_counts({str(request_log)!r})"
    )
    with (
        # The server passes sets to SQL. Their order decides how soon a search there ends.
        running_server(database, prelude=prelude, PYTHONHASHSEED="0") as server,
        running_rest_cloud() as cloud,
        patch.object(forking, "is_enabled", new=True),  # no count depends on how kl starts
    ):
        yield Meter(server, cloud, folder, results, request_log, run_log)


def use_repeatable_ids(database: Database) -> None:
    """Give new states the same IDs in every run.

    The planner prefers an index on the state's ID if the order of the IDs resembles the order of
    the rows. With few states, that happens by chance.
    """
    with database.connect("postgres") as conn:
        conn.execute(_REPEATABLE_IDS)


def _remove_deadline_of_cache_fill(database: Database) -> None:
    """A slow machine would need more calls, each of which reads the backlog."""
    deadline = "interval '0.5 seconds'"
    with database.connect("postgres") as conn:
        [(definition,)] = conn.execute("select pg_get_functiondef('kl.fill_cache'::regproc)")
        assert deadline in definition
        conn.execute(definition.replace(deadline, "interval '1 hour'"))


def _logging_terraform(log: Path) -> str:
    """Return the path of a script that adds a line to the log, and runs Terraform."""
    log.touch()
    script = log.with_name("terraform")
    script.write_text(
        f'#!/bin/sh\necho "$1" >>{shlex.quote(str(log))}\n'
        f'exec {shlex.join(programs()["terraform"])} "$@"\n'
    )
    script.chmod(0o755)
    return str(script)
