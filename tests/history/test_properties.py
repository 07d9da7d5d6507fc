"""In the column properties, an unset argument is null."""

import pytest

from tests.support.states.documents import instance
from tests.support.states.histories import queues
from tests.support.states.readers import marks

pytestmark = pytest.mark.variant

# The strings and keys that look like an empty string in the text of a JSON value.
_TRICKY = {"": "x", ' ""': '[""', "json": '{"a": "", "b": [""]}', "quote": ' "', "slash": " \\"}
STORED = {
    "id": "1",
    "key": "",
    "policy": None,
    "pin": "4711-4711",
    "kept": [0, False, [], {}, " "],
    "zones": ["", "b", "", None, [""]],
    "rule": [{"to": "", "from": None, "limits": {"": "", "most": 2**70}}],
    "tricky": _TRICKY,
}
PROPERTIES = {
    "id": "1",
    "pin": "(sensitive value)",
    "kept": [0, False, [], {}, " "],
    "zones": [None, "b", None, None, [None]],
    "rule": [{"limits": {"most": 2**70}}],
    "tricky": _TRICKY,
}


def test_the_present_and_the_past_have_no_nulls_and_no_empty_strings(history):
    then = history.apply([queues("a", instance(STORED, sensitive_attributes=marks("pin")))])
    for view in ("inventory", "inventory_history", "planned_resources"):
        assert history.select("properties", view) == [(PROPERTIES,)]
    assert history.select("attributes", "inventory") == [(STORED | {"pin": "(sensitive value)"},)]
    history.apply([])
    assert history.at(then, "properties") == [(PROPERTIES,)]


def test_a_later_mark_hides_a_cached_property(history):
    then = history.apply([queues("a", instance(STORED))])
    history.apply([queues("a", instance(STORED, sensitive_attributes=marks("zones")))])
    assert history.at(then, "properties ->> 'zones'") == [("(sensitive value)",)]
    assert history.select("properties ->> 'zones'", "inventory") == [("(sensitive value)",)]
