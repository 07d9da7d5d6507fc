"""A separate pool for the web UI and for reports, so that Terraform never waits behind them."""

import asyncio
from typing import Any, Final

from sanic import Request, Sanic

from pyengine import db
from pyengine.places import Places
from server.cache import keep_filled

SESSIONS: Final = 8
# Functions of /v1/call that can run long, and that no plan or apply needs.
_REPORTS: Final = frozenset(
    {
        "blast_radius",
        "blast_radius_across_states",
        "changed_modules",
        "count_resources",
        "dependencies_of",
        "dependency_graph",
        "diff_versions",
        "drift_history",
        "external_state_reads",
        "find_resources",
        "list_current_drift",
        "list_drift",
        "list_states",
        "locate_resources",
        "output_consumers",
        "raw_state",
        "resource_timeline",
        "resources_at",
        "search_resources",
        "state_history",
        "verify_state",
    }
)


def attach(app: Sanic[Any, Any]) -> None:
    """Give the application the pool, as `app.ctx.readers`, and keep the query cache filled."""
    pool = db.Database(app.ctx.database.conninfo, max_size=SESSIONS, application_name="kld reader")
    app.ctx.readers = Places(pool, max_size=SESSIONS)
    app.register_listener(_open, "before_server_start")
    app.register_listener(_close, "after_server_stop")


def places_for(request: Request, function: str) -> Places:
    """Return the pools in which a function of schema kl runs."""
    places: Places = request.app.ctx.readers if function in _REPORTS else request.app.ctx.places
    return places


async def _open(app: Sanic[Any, Any]) -> None:
    await app.ctx.readers.main.open_later()
    app.ctx.filling = asyncio.create_task(keep_filled(app.ctx.readers))


async def _close(app: Sanic[Any, Any]) -> None:
    app.ctx.filling.cancel()
    await asyncio.wait([app.ctx.filling], timeout=1)
    await app.ctx.readers.aclose()
    await app.ctx.readers.main.close()
