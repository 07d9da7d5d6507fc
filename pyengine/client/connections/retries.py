"""Decide which failed HTTP requests `kl` repeats, and when.

If a response is lost, the client cannot tell whether the server has done the work. It then sends
the request again only if it is repeatable, which means that running it twice does no harm. A SQL
function is repeatable if it only reads, or has the tag `repeatable` (sql/README.md). The retry
loop itself is in http_client.py.
"""

import time
from email.utils import mktime_tz, parsedate_tz
from typing import Any, Final

import httpx

from pyengine.errors import KilolockError
from pyengine.facts.generated import REPEATABLE

# A proxy returns these when it cannot tell whether the server has done the work.
GATEWAY_ERRORS: Final = (502, 504)
_LONGEST_WAIT_SECONDS: Final = 300


def is_repeatable(function: str, arguments: dict[str, Any]) -> bool:
    """Return whether a call can be sent again although it may have succeeded."""
    is_dry_run = arguments.get("apply") is False
    return function in REPEATABLE or is_dry_run


def may_retry(status: int, error: KilolockError, seconds: int, *, repeatable: bool) -> bool:
    """Return whether a retry after `seconds` can help, and cannot apply a change twice."""
    may_have_committed = status in GATEWAY_ERRORS or error.details.get("may_have_committed")
    # The server has no suitable role for queries. That is a 503, too, but waiting does not fix it.
    is_misconfigured = error.code == "query_door_closed"
    return (
        status in (429, 503, *GATEWAY_ERRORS)
        and seconds <= _LONGEST_WAIT_SECONDS
        and not is_misconfigured
        and (repeatable or not may_have_committed)
    )


def retry_after(response: httpx.Response, default: int) -> int:
    """Return the seconds of Retry-After, which is a number or a date."""
    text = response.headers.get("Retry-After", "")
    try:
        moment = parsedate_tz(text)
        seconds = mktime_tz(moment) - int(time.time()) if moment else int(text)
        return max(0, seconds)
    except (ValueError, OverflowError):
        return default
