"""Check, at the end of a refresh, that the source of a mirrored state is not ahead of it.

Otherwise the refresh would report a colleague's apply as drift, so it is *superseded*. An apply
that is still running shows as a lock. A lock that is a day old was forgotten, and must not keep its
state uncovered for ever.
"""

import os
from asyncio import to_thread
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Final

from msgspec import Struct

from pyengine.client.migration.sources.directory import Directory
from pyengine.client.migration.sources.kinds import GITLAB, kind_at
from pyengine.client.migration.sources.opening import open_source
from pyengine.client.migration.sources.store import StateSource
from pyengine.client.reporter import Reporter
from pyengine.errors import KilolockError
from pyengine.provider.errors import Diagnostic
from pyengine.refresh.providers import Session
from pyengine.refresh.result import Message, Result

_FORGOTTEN_AFTER: Final = timedelta(days=1)
_NEWER: Final = "its source has changed since the import"
_LOCKED: Final = "its source is locked"


class _Imported(Struct):
    """A row of kl.refresh_source."""

    origin: str
    # None if a newer revision was imported during the refresh.
    revision: str | None
    lock_tables: list[str]
    has_endpoint: bool


async def check_source(session: Session, result: Result) -> str | None:
    """Return why a refresh is superseded, if it is. An unreadable source only adds a warning."""
    rows = await session.call(
        list[_Imported], "refresh_source", state=result.state, run_id=result.refresh_run_id
    )
    if not rows:
        return None
    try:
        return await to_thread(_compare, rows[0])
    except (KilolockError, OSError) as exc:
        notice = Diagnostic(
            "warning", f"cannot check the source, so a recent apply may show as drift: {exc}"
        )
        result.warnings.append(Message("", None, "source_unchecked", str(notice), (notice,)))
        return None


def _compare(imported: _Imported) -> str | None:
    if imported.revision is None:
        return _NEWER
    source, key = _open(imported)
    try:
        # The lock comes first, so that an apply which ends between the two requests is seen.
        locked_at = source.locked_at(key)
    except (KilolockError, OSError):  # the credentials may lack only the lock table
        if source.is_current(key, imported.revision):
            raise
        return _NEWER
    if locked_at and datetime.now(UTC) - locked_at < _FORGOTTEN_AFTER:
        return _LOCKED
    return None if source.is_current(key, imported.revision) else _NEWER


def _open(imported: _Imported) -> tuple[StateSource, str]:
    """Return the source of a state's origin, and the state's key in it."""
    origin = imported.origin
    kind = kind_at(origin)
    variables = kind.endpoint_variables if kind else ()
    # The endpoint itself is not stored: whoever could change it would get this job's credentials.
    if imported.has_endpoint and variables and not any(map(os.environ.get, variables)):
        raise KilolockError(
            "invalid_configuration", f"it was imported with -endpoint; set {variables[0]}"
        )

    if origin.startswith("/"):
        return Directory(Path(origin).parent), Path(origin).name
    location = origin.rpartition("/")[0]  # a bucket or a container, perhaps with a prefix
    if kind is GITLAB:
        location = origin.partition("/-/")[0]
    options = {
        "endpoint": None,
        "dynamodb_table": imported.lock_tables,
        "workspace_key_prefix": ["env:"],
    }
    source = open_source(location, options, Reporter(), is_mirror=True, is_named_by_user=False)
    if kind is GITLAB:
        return source, origin.rpartition("/")[2]
    return source, origin.removeprefix(source.location(""))
