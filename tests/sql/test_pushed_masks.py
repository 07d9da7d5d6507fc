"""Masks follow a renamed object, whichever source a pushed document names."""

import pytest

from tests.support.servers.writing import put
from tests.support.states.documents import instance, resource, state

PHRASE = [[{"type": "get_attr", "value": "phrase"}]]


def login(name, marks=()):
    return resource(name, instance({"id": "i", "phrase": "treetop"}, sensitive_attributes=marks))


@pytest.mark.parametrize("source", ["import", "refresh"])
def test_a_rename_unmasks_nothing(database, source):
    put(database, "marked", state(1, login("a")), state(2, login("b", PHRASE)), source=source)
    old = state(1, login("a"), terraform_version="1.5.7")
    put(database, "old", old, state(2, login("b")), source=source)
    with database.connect("kl_query") as conn:
        shown = conn.execute("select attributes ->> 'phrase' from kl.resource_history").fetchall()
    assert shown == [("(sensitive value)",)] * 4
