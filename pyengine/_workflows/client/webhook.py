"""Post a message to a chat service's webhook.

A scheduled `kl refresh` reports drift and failures in this way. The caller composes the message,
and passes each state name and address through `literal`.
"""

import html
import re
import time
from typing import Final

import httpx

from pyengine._workflows.client.http_transport import system_trust
from pyengine._workflows.text import escaped
from pyengine.errors import KilolockError

PAUSES: Final = (0, 0.1, 1, 10, 60)  # seconds before each attempt to reach the webhook
_NAME_CHARACTERS: Final = 200
# Chat services read these as mentions, emphasis, code, emoji or links, except inside backticks.
_MARKUP: Final = re.compile(r"[@*~`:]|\]\(")


def literal(name: str) -> str:
    """Escape a name, so that it cannot become a mention, a link or a line of its own."""
    text = escaped(name)
    if len(text) > _NAME_CHARACTERS:
        text = f"{text[:_NAME_CHARACTERS]}..."
    text = html.escape(text, quote=False)
    return "`" + text.replace("`", "'") + "`" if _MARKUP.search(text) else text


def post(webhook: str, text: str, advice: str) -> None:
    """Post a message in the format of Slack, Mattermost and Google Chat. The URL is a secret.

    No later run repeats the message, so failures are retried for about a minute. After that, this
    raises `webhook_failed`, whose message ends with `advice`.
    """
    problem: Exception | None = None
    trust = system_trust()
    for pause in PAUSES:
        time.sleep(pause)
        try:
            httpx.post(webhook, json={"text": text}, timeout=10, verify=trust).raise_for_status()
        except (httpx.HTTPError, httpx.InvalidURL) as exc:
            problem = exc
            if _is_permanent(exc):
                break
        else:
            return
    raise KilolockError(
        "webhook_failed", f"cannot post the summary to the webhook: {_describe(problem)}. {advice}"
    ) from problem


def _describe(error: Exception | None) -> str:
    """Name a failure without its message, which would quote the URL."""
    if isinstance(error, httpx.HTTPStatusError):
        status = error.response.status_code
        return f"HTTP status {status} {httpx.codes.get_reason_phrase(status)}".rstrip()
    return type(error).__name__


def _is_permanent(error: Exception) -> bool:
    """Return whether the URL is wrong or revoked, so that a retry would only cost time."""
    if isinstance(error, httpx.HTTPStatusError):
        return error.response.status_code in (401, 403, 404, 410)
    return isinstance(error, httpx.InvalidURL | httpx.UnsupportedProtocol)
