"""Post a message to a chat service's webhook.

A scheduled `kl refresh` reports drift and failures in this way. The caller composes the message,
and passes each state name and address through `literal`.
"""

import html
import re
import time
from typing import Final

import httpx

from pyengine._network import client_options, describe_failure, is_untrusted
from pyengine._variables import trimmed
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
    try:
        _send(httpx.URL(trimmed(webhook)), text)
    except (httpx.HTTPError, httpx.InvalidURL, KilolockError) as exc:
        reason = exc.message if isinstance(exc, KilolockError) else describe_failure(exc)
        raise KilolockError(
            "webhook_failed", f"cannot post the summary to the webhook: {reason}. {advice}"
        ) from exc


def _send(url: httpx.URL, text: str) -> None:
    """Raise the error of the last attempt."""
    options = client_options(url)
    for attempt, pause in enumerate(PAUSES, 1):
        time.sleep(pause)
        try:
            httpx.post(url, json={"text": text}, timeout=10, **options).raise_for_status()
        except httpx.HTTPError as exc:
            if attempt == len(PAUSES) or _is_permanent(exc):
                raise
        else:
            return


def _is_permanent(error: Exception) -> bool:
    """Return whether the URL is wrong, revoked or untrusted, so that a retry cannot help."""
    if isinstance(error, httpx.HTTPStatusError):
        return error.response.status_code in (401, 403, 404, 410)
    return isinstance(error, httpx.UnsupportedProtocol) or is_untrusted(error)
