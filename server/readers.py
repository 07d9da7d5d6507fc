"""A separate pool for the web UI and for reports, so that Terraform never waits behind them."""

import asyncio
from typing import Any, Final

from sanic import Request, Sanic

from pyengine import calls, db
from pyengine.places import Places
from server.auth import caller_of
from server.cache import keep_filled

SESSIONS: Final = 8
# The read-only functions of /v1/call that no plan, apply or refresh needs.
REPORTS: Final = frozenset(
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
        "health_checks",
        "holders_of",
        "known_path",
        "list_current_drift",
        "list_deleted_states",
        "list_drift",
        "list_environments",
        "list_resources",
        "list_rules",
        "list_states",
        "list_tags",
        "list_tokens",
        "locate_resources",
        "metrics",
        "output_consumers",
        "raw_state",
        "resource_at",
        "resource_timeline",
        "resources_at",
        "search_resources",
        "state_history",
        "verify_state",
        "version_author",
    }
)
# It reads the whole history of a state, so no limit suits every installation.
_WITHOUT_TIMEOUT: Final = "verify_state"


def attach(app: Sanic[Any, Any]) -> None:
    """Give the application the pool, as `app.ctx.readers`, and keep the query cache filled."""
    pool = db.Database(app.ctx.database.conninfo, max_size=SESSIONS, application_name="kld reader")
    app.ctx.readers = Places(pool, max_size=SESSIONS)
    app.register_listener(_open, "before_server_start")
    app.register_listener(_close, "after_server_stop")


async def call_function(request: Request, function: str, arguments: bytes) -> bytes:
    """Call a function of schema kl. A report runs in the readers' pool, with a timeout."""
    ctx, caller = request.app.ctx, caller_of(request)
    if function not in REPORTS:
        return await calls.call(ctx.places, caller, function, arguments)
    seconds = None if function == _WITHOUT_TIMEOUT else ctx.settings.report_seconds
    return await calls.call(ctx.readers, caller, function, arguments, seconds)


async def _open(app: Sanic[Any, Any]) -> None:
    await app.ctx.readers.main.open_later()
    app.ctx.filling = asyncio.create_task(keep_filled(app.ctx.readers))


async def _close(app: Sanic[Any, Any]) -> None:
    app.ctx.filling.cancel()
    await asyncio.wait([app.ctx.filling], timeout=1)
    await app.ctx.readers.aclose()
    await app.ctx.readers.main.close()
