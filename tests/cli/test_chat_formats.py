"""Each chat service gets a message in the format that it shows."""

import json

import httpx
import pytest

from pyengine.client.connections.webhook import compose_body, literal

WORKFLOW = "https://prod-1.westeurope.logic.azure.com:443/workflows/1/triggers/manual?sig=a"


def lines_of(body):
    (attachment,) = body["attachments"]
    assert body["type"] == "message"
    assert attachment["contentType"] == "application/vnd.microsoft.card.adaptive"
    assert attachment["content"]["type"] == "AdaptiveCard"
    return [block["inlines"][0]["text"] for block in attachment["content"]["body"]]


@pytest.mark.parametrize(
    "url", [WORKFLOW, "https://default1.e2.environment.api.powerplatform.com/powerautomate/a"]
)
def test_teams_gets_a_card_with_each_line(url):
    body = compose_body(httpx.URL(url), f"Drift in shop\n- {literal('<a>&b')}")
    assert lines_of(body) == ["Drift in shop", "- <a>&b"]


def test_a_card_is_never_too_large_for_teams():
    body = compose_body(httpx.URL(WORKFLOW), "\n".join(["é" * 200] * 100))
    *shown, last = lines_of(body)
    assert len(json.dumps(body)) < 28_000
    assert last == f"... and {100 - len(shown)} more lines"


def test_other_services_get_text():
    url = httpx.URL("https://chat.example.com/hooks/a.logic.azure.com")
    assert compose_body(url, "Drift") == {"text": "Drift"}
