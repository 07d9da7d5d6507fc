"""Functions and views that the page needs: holders, counts, changed modules, and search."""

from typing import Any

import pytest

from tests.support.servers.service import Server
from tests.support.states.documents import Json, instance, lock_info, resource, state

KEYED = 'module.m["a"]'


def _document(serial: int, *more: Json) -> Json:
    marks = [[{"type": "get_attr", "value": "arn"}]]
    hidden = instance({"id": "id-77", "arn": "arn:hidden:1"}, sensitive_attributes=marks)
    return state(
        serial,
        resource("one", instance({"id": "i-123", "arn": "arn:shown:1"}), module=KEYED),
        resource("hidden", hidden),
        *more,
        outputs={"o": {"value": "x", "type": "string"}},
    )


@pytest.fixture
def name(each_service: Server) -> str:
    """A state with two versions."""
    backend = each_service.backend()
    for document in (_document(1), _document(2, resource("two", module=KEYED))):
        assert backend.post(document).status_code == 200
    return backend.name


def _found(each_service: Server, text: str, name: str) -> list[str]:
    return [row["address"] for row in each_service.call("search_resources", text=text, state=name)]


def test_search(each_service: Server, name: str) -> None:
    one = f"{KEYED}.terraform_data.one"
    assert _found(each_service, "ONE terraform_DATA", name) == [one]
    assert _found(each_service, 'm["a"].terraform_data.o', name) == [one]
    assert _found(each_service, "i-12", name) == [one]
    assert _found(each_service, "arn:shown", name) == [one]
    assert _found(each_service, "id-77", name) == ["terraform_data.hidden"]
    assert _found(each_service, "arn:hidden", name) == []
    assert _found(each_service, "terraform%data", name) == []
    assert len(_found(each_service, "", name)) == 3


def test_counts(each_service: Server, name: str) -> None:
    counts = each_service.call("count_resources", state=name)
    assert [(c["module"], c["version_no"], c["resources"]) for c in counts] == [
        (None, 1, 1),
        ("module.m", 1, 1),
        ("module.m", 2, 1),
    ]
    assert each_service.call("changed_modules", state=name) == [
        {"module": "module.m", "added": 1, "changed": 0, "removed": 0}
    ]


def test_holders(each_service: Server, name: str) -> None:
    backend = each_service.backend(name)
    one, hidden = f"{KEYED}.terraform_data.one", "terraform_data.hidden"

    def holders() -> list[tuple[Any, ...]]:
        found = each_service.call("holders_of", state=name, addresses=[one, hidden])
        return [(holder["address"], holder["who"], holder["writes"]) for holder in found]

    assert holders() == []
    part = backend.slice("part", "module.m")
    assert part.lock(lock_info("part")).status_code == 200
    assert holders() == [(one, "ann@ci-1", True)]
    assert backend.lock(lock_info("whole", "state-mv", Who="bob@laptop")).status_code == 423
    query = "select h.who, h.waits from kl.holders as h where h.state_name = %(name)s order by 1"
    assert backend.rows(query) == [("ann@ci-1", False), ("bob@laptop", True)]
    counts = each_service.call("count_resources", state=name)
    assert {c["module"]: c["held_by"] for c in counts} == {None: None, "module.m": "ann@ci-1"}
