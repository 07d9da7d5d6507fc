"""Every view in a real browser: layout, accessibility, content policy, and secrets."""

from typing import Literal
from urllib.parse import quote

import pytest

from tests.support.estates.estate import HOSTILE, SECRETS
from tests.support.servers.browsing import Visitor
from tests.support.states.documents import resource, state

pytestmark = pytest.mark.costly

NASTY = quote(f"sandbox/{HOSTILE}")
BUCKET = quote(f'aws_s3_bucket.x["{HOSTILE.replace(chr(34), chr(92) + chr(34))}"]')
CLUSTER = "module.ledger_db.aws_rds_cluster.this"
VIEWS = {
    "states": "/ui",
    "inventory": "/ui/inventory?tag.team=(any)",
    "a state": "/ui/state?name=payments/prod",
    "an encrypted state": "/ui/state?name=vendor/card-vault",
    "search": "/ui/find?q=ledger+alarm",
    "changes": "/ui/changes?name=payments/prod&to=v20",
    "a resource": f"/ui/resource?state=payments/prod&address={CLUSTER}",
    "impact": f"/ui/impact?state=payments/prod&address={CLUSTER}",
    "activity": "/ui/activity",
    "runs": "/ui/runs",
    "a state with failures": "/ui/state?name=edge/dns",
    "drift": "/ui/drift",
    "outputs": "/ui/outputs",
    "versions": "/ui/versions",
    "a saved question": "/ui/ask?question=inventory_by_type_and_module",
}
# These look like the ones above, so axe-core need not check them.
VARIANTS = {
    "activity with hostile filters": f"/ui/activity?prefix={NASTY}&author={quote(HOSTILE)}",
    "sorted states": "/ui?sort=-terraform",
    "inventory with hostile tags": f"/ui/inventory?tag.{quote(HOSTILE)}=(any)",
    "an empty inventory": "/ui/inventory?at=2001-01-01",
    "an empty state": "/ui/state?name=sandbox/empty",
    "a state with hostile names": f"/ui/state?name={NASTY}",
    "resources": "/ui/find?state=payments/prod",
    "search for nothing": "/ui/find?q=xyzzy",
    "the first change": "/ui/changes?name=payments/prod&to=v1",
    "changes with hostile names": f"/ui/changes?name={NASTY}",
    "all changes": "/ui/history?name=payments/prod",
    "a resource with hostile names": f"/ui/resource?state={NASTY}&address={BUCKET}",
    "a module": "/ui/resource?state=payments/prod&address=module.cards",
    "an output": "/ui/resource?state=payments/prod&address=output.ledger_dsn",
    "impact on other states": "/ui/downstream?state=network/prod&address=module.vpc",
    "drift of a state": "/ui/drift?state=payments/prod",
    "outputs of a state": "/ui/outputs?state=payments/prod",
}
_WIDTHS = (1280, 800, 400)
_TWICE = """() => {
    const ids = [...document.querySelectorAll("[id]")].map((element) => element.id)
    return ids.filter((id, place) => ids.indexOf(id) !== place)
}"""
# For each label of the map: whether the end of its name is visible, and whether it is shortened.
_LABELS = """(labels) => labels.map((label) => {
    const [start, end] = label.querySelector("p").childNodes
    const range = new Range()
    range.selectNode(end)
    const overhang = range.getBoundingClientRect().right - label.getBoundingClientRect().right
    return [overhang < 1, start.scrollWidth > start.clientWidth]
})"""


@pytest.mark.parametrize("view", VIEWS | VARIANTS)
def test_view(visitor: Visitor, view: str) -> None:
    page = visitor.page
    visitor.open((VIEWS | VARIANTS)[view])
    assert page.locator("h1").count() == 1
    for width in _WIDTHS:
        page.set_viewport_size({"width": width, "height": 900})
        assert page.evaluate("document.documentElement.scrollWidth") <= width
    assert page.evaluate(_TWICE) == []
    text = page.content()
    assert not [secret for secret in SECRETS if secret in text]
    assert page.locator("[data-evil], img").count() == 0  # no name became an element
    assert view in VARIANTS or visitor.find_barriers() == []
    assert visitor.complaints == []


def test_long_names_on_the_map_keep_their_ends(visitor: Visitor) -> None:
    blocks = [resource("a", module=f"module.customer_notification_service_{no}") for no in range(9)]
    visitor.server.backend("zoo/long-names").post(state(1, *blocks)).raise_for_status()
    visitor.open("/ui/state?name=zoo/long-names")
    assert visitor.page.locator(".map.wide .label").evaluate_all(_LABELS) == [[True, True]] * 9


@pytest.mark.parametrize("theme", ["light", pytest.param("dark", marks=pytest.mark.slow)])
def test_contrast(visitor: Visitor, theme: Literal["light", "dark"]) -> None:
    visitor.page.emulate_media(color_scheme=theme)
    for view in ("a state", "inventory", "changes", "a saved question"):
        visitor.open(VIEWS[view])
        assert visitor.find_barriers(contrast=True) == []
