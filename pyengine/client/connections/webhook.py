"""Post a message to a chat service's webhook.

A scheduled `kl refresh` reports drift and failures in this way. The caller composes the message,
and passes each state name and address through `literal`.
"""

import html
import json
import re
from typing import Any, Final

import httpx

from pyengine.client.text import escaped
from pyengine.errors import KilolockError
from pyengine.network.http_options import client_options, describe_failure, is_untrusted
from pyengine.network.retrying import pausing, retry
from pyengine.text.pasted import trimmed
from pyengine.text.wording import count

PAUSES: Final = (0.1, 1, 10, 60)  # seconds between the attempts to reach the webhook
_NAME_CHARACTERS: Final = 200
# Chat services read these as mentions, emphasis, code, emoji or links, except inside backticks.
_MARKUP: Final = re.compile(r"[@*~`:]|\]\(")
# Microsoft Teams accepts a message in any format, and then drops it unless it is a card.
_TEAMS_DOMAINS: Final = (
    *(".logic.azure.com", ".logic.azure.us", ".logic.azure.cn", ".webhook.office.com"),
    *(".api.powerplatform.com", ".powerplatform.microsoft.us", ".api.appsplatform.us"),
)
_CARD_BYTES: Final = 24_000  # Teams also drops a message of more than about 28 kB


def literal(name: str) -> str:
    """Escape a name, so that it cannot become a mention, a link or a line of its own."""
    text = escaped(name)
    if len(text) > _NAME_CHARACTERS:
        text = f"{text[:_NAME_CHARACTERS]}..."
    text = html.escape(text, quote=False)
    return "`" + text.replace("`", "'") + "`" if _MARKUP.search(text) else text


def post(webhook: str, text: str, advice: str) -> None:
    """Post a message to Slack, Mattermost, Google Chat or Microsoft Teams. The URL is a secret.

    No later run repeats the message, so failures are retried for about a minute. After that, this
    raises `webhook_failed`, whose message ends with `advice`.
    """
    try:
        url = httpx.URL(trimmed(webhook))
        retry(lambda: _send(url, text), _is_temporary, **pausing(PAUSES))
    except (httpx.HTTPError, httpx.InvalidURL, KilolockError) as exc:
        reason = exc.message if isinstance(exc, KilolockError) else describe_failure(exc)
        raise KilolockError(
            "webhook_failed", f"cannot post the summary to the webhook: {reason}. {advice}"
        ) from exc


def _send(url: httpx.URL, text: str) -> None:
    body = compose_body(url, text)
    httpx.post(url, json=body, timeout=10, **client_options(url)).raise_for_status()


def compose_body(url: httpx.URL, text: str) -> dict[str, Any]:
    """Return a message in the format of the webhook's service."""
    if not url.host.endswith(_TEAMS_DOMAINS):
        return {"text": text}
    lines = [line for line in html.unescape(text).splitlines() if line]
    blocks = []
    size = 0
    for number, line in enumerate(lines):
        block = _paragraph(line)
        size += len(json.dumps(block))
        if size > _CARD_BYTES:
            blocks.append(_paragraph(f"... and {count(len(lines) - number, 'more line')}"))
            break
        blocks.append(block)
    card = {"type": "AdaptiveCard", "version": "1.2", "body": blocks}
    attachment = {"contentType": "application/vnd.microsoft.card.adaptive", "content": card}
    return {"type": "message", "attachments": [attachment]}


def _paragraph(line: str) -> dict[str, Any]:
    """Return a line of a card. Unlike a TextBlock, a TextRun reads no markup."""
    run = {"type": "TextRun", "text": line}
    return {"type": "RichTextBlock", "spacing": "None", "inlines": [run]}


def _is_temporary(error: BaseException) -> bool:
    """Return whether a retry can help. It cannot if the URL is wrong, revoked or untrusted."""
    if isinstance(error, httpx.HTTPStatusError):
        return error.response.status_code not in (401, 403, 404, 410)
    if isinstance(error, httpx.UnsupportedProtocol):
        return False
    return isinstance(error, httpx.HTTPError) and not is_untrusted(error)
