"""Runs inside a measured kld before it starts, and removes the work that depends on the clock."""

import logging
from typing import Final
from unittest.mock import AsyncMock, patch

from pyengine import db

# A prelude for `running_server`.
WITHOUT_BACKGROUND_WORK: Final = f"import {__name__} as setup; setup.stop_background_work()"
# kl repeats these calls for as long as a run takes.
_POLLS: Final = ("apply_run_status", "renew_refresh", "turn_holders")


def stop_background_work() -> None:
    patch("server.readers.keep_filled", AsyncMock()).start()
    patch("server.monitor.Monitor.run", AsyncMock()).start()


def prepare_for_counts(request_log: str) -> None:
    """Make the server's SQL repeatable, and write a line to a file for each request."""
    stop_background_work()
    _use_one_session_per_pool()
    _hide_polls_from_statistics()
    handler = logging.FileHandler(request_log)
    handler.addFilter(lambda record: not record.args["path"].endswith(_POLLS))
    logging.getLogger("kilolock.access").addHandler(handler)


def _use_one_session_per_pool() -> None:
    """Each session has its own cached plans, and chance would decide which one gets a request."""
    original = db.Database.__init__

    def initialize(self, conninfo, **options):
        original(self, conninfo, **options | {"max_size": 1})

    db.Database.__init__ = initialize


def _hide_polls_from_statistics() -> None:
    original = db.call

    async def call(conn, name, /, **arguments):
        if arguments.get("function") in _POLLS:
            await conn.execute("set local track_functions = 'none'")
            await conn.execute("set local track_counts = off")
        return await original(conn, name, **arguments)

    db.call = call
