"""What a document may be: anything that Terraform could read back, and nothing else."""

import json
from typing import Any

import pytest

from tests.support.servers.service import Backend
from tests.support.states.documents import BUILTIN, Json, encoded, instance, resource, state
from tests.support.states.equality import canonical


def _with(**top: Any) -> Json:  # noqa: ANN401 - any member
    return state(5, resource("r")) | top


def _object(**members: Any) -> Json:  # noqa: ANN401 - any member
    return state(5, resource("r", instance(**members)))


def _block(**members: Any) -> Json:  # noqa: ANN401 - any member
    return state(5, resource("r") | members)


def _output(**members: Any) -> Json:  # noqa: ANN401 - any member
    return _with(outputs={"out": members})


def _replace(document: Json, old: str, new: str) -> bytes:
    text = json.dumps(document)
    assert old in text
    return text.replace(old, new).encode()


REFUSED: dict[str, Json | bytes] = {
    "nothing": b"\n",
    "null": b"null",
    "list": b"[]",
    "no version": b"{}",
    "cut": encoded(_with())[:-40],
    "more behind it": encoded(_with()) + b"{}",
    "not a number": _replace(_with(x=1), '"x": 1', '"x": NaN'),
    "control character": _replace(_with(x="a b"), "a b", "a\nb"),
    "not UTF-8": encoded(_with(x="a")).replace(b'"a"', b'"\xff"'),
    "byte order mark": b"\xef\xbb\xbf" + encoded(_with()),
    "not UTF-8 in an object": encoded(_object(attributes={"x": "a"})).replace(b'"a"', b'"\xff"'),
    "UTF-16": encoded(_with()).decode().encode("utf-16"),
    "version 3": _with(version=3),
    "version 5": _with(version=5),
    "version as text": _with(version="4"),
    "negative serial": _with(serial=-1),
    "serial as text": _with(serial="7"),
    "serial too large": _with(serial=2**64),
    "lineage as number": _with(lineage=7),
    "outputs as list": _with(outputs=[]),
    "resources as object": _with(resources={}),
    "resource as text": _with(resources=["x"]),
    "instances as object": _block(instances={}),
    "instance as text": _block(instances=["x"]),
    "unknown mode": _block(mode="ephemeral"),
    "name as number": _block(name=1),
    "unknown status": _object(status="broken"),
    "index_key as list": _object(index_key=[]),
    "same instance twice": state(5, resource("r", instance(index_key=0), instance(index_key=0))),
    "same instance in two blocks": state(5, resource("r"), resource("r", instance({"id": "b"}))),
}
ACCEPTED: dict[str, Json | bytes] = {
    "white space": b" \n\t" + encoded(_with()) + b" \r\n\t\n",
    "largest serial": _with(serial=2**64 - 1),
    "any lineage": _with(lineage='not a "uuid"\n\u2028'),
    "newer Terraform": _with(terraform_version="99.0.1-alpha+x"),
    "unknown members": _with(x={"y": [1, None]}, Serial=9, **{"": 0, "a\0b": "c"}),
    "unknown members below": state(5, resource("r", instance(future=[1]), future={"a": None})),
    "names that SQL knows": _with(**{"'; drop table x; --": "$$%s%(a)s{}\\"}),
    "odd names": state(5, resource("r \n", type="a.b", module="module.é-1")),
    "long names": state(5, resource("n" * 5000, type="t" * 5000)),
    "no instances": _block(instances=None),
    "no attributes": state(5, resource("r") | {"instances": [{"schema_version": 0}]}),
    "old provider": _block(provider="module.m.provider.null.west"),
    "odd provider": _block(provider="something else"),
    "provider of an instance": _object(provider=BUILTIN + '.al["eu"]'),
    "keys of both kinds": state(5, resource("r", instance(index_key=0), instance(index_key="0"))),
    "two blocks": state(5, *(resource("r", instance(index_key=key)) for key in range(2))),
    "ephemeral dependency": _object(dependencies=["ephemeral.random_password.p", "a.b"]),
    "odd dependency": _object(dependencies=["a . b", 'module.m["a.b"].x.y']),
    "odd sensitive paths": _object(sensitive_attributes=[None, [{"type": "index", "value": None}]]),
    "output with more": _output(value="x", type="string", deprecated="use y"),
    "half a surrogate pair": _replace(_object(attributes={"x": "HALF"}), "HALF", "\\ud800"),
    "NUL": _object(attributes={"x\0": "a\0b"}),
    "long numeral": _replace(_object(attributes={"x": 1}), '"x": 1', f'"x": {"9" * 400}.10'),
    "deep value": _object(attributes={"x": json.loads("[" * 500 + "]" * 500)}),
}
# Absent, null and empty mean the same here.
INCOMPLETE: dict[str, Json | bytes] = {
    "only a version": b'{"version":4}',
    "no serial": {k: v for k, v in _with().items() if k != "serial"},
    "null everywhere": _with(serial=None, lineage=None, resources=None, outputs=None),
    "empty instance": state(5, resource("r") | {"instances": [{}]}),
    "null members": _object(dependencies=None, sensitive_attributes=None, private=None),
}


@pytest.mark.parametrize("case", REFUSED)
def test_what_terraform_could_not_read_is_refused(backend: Backend, case: str) -> None:
    answer = backend.post(REFUSED[case])
    assert answer.status_code == 400, answer.text
    assert answer.json()["error"] == "invalid_request"
    assert backend.get().status_code == 404


@pytest.mark.variant
@pytest.mark.parametrize("case", ACCEPTED)
def test_anything_else_comes_back_equal(backend: Backend, case: str) -> None:
    document = ACCEPTED[case]
    body = document if isinstance(document, bytes) else encoded(document)
    answer = backend.post(body)
    assert answer.status_code == 200, answer.text
    assert canonical(backend.get().content) == canonical(body)
    assert backend.post(body).json()["outcome"] == "unchanged"
    # Whatever is stored, analysts can query all of it.
    with backend.server.database.connect("kl_query") as analyst:
        for view in ("resources", "outputs", "resource_history", "resource_dependencies"):
            query = f"select to_jsonb(v) from kl.{view} as v where v.state_name = %s"
            analyst.execute(query.encode(), (backend.name,)).fetchall()


@pytest.mark.parametrize("case", INCOMPLETE)
def test_members_may_be_missing(backend: Backend, case: str) -> None:
    for outcome in ("written", "unchanged"):
        assert backend.post(INCOMPLETE[case]).json()["outcome"] == outcome
    stored = backend.get().json()
    assert stored["version"] == 4
    assert stored["serial"] in (0, 5)
    assert stored["outputs"] == {}


def test_the_last_of_two_equal_keys_wins(backend: Backend) -> None:
    body = _replace(_with(), '"serial": 5', '"serial": 6, "serial": 7')
    assert backend.post(body).status_code == 200
    assert backend.get().json()["serial"] == 7


@pytest.mark.parametrize("depth", [1000, 3000, 30_000])
@pytest.mark.parametrize("where", ["attributes", "unknown"])
def test_any_depth_is_stored_or_refused(backend: Backend, where: str, depth: int) -> None:
    document = {"attributes": _object(attributes={"x": "DEEP"}), "unknown": _with(x="DEEP")}[where]
    answer = backend.post(_replace(document, '"DEEP"', "[" * depth + "]" * depth))
    assert answer.status_code in (200, 400), answer.text
    if answer.status_code == 200:
        assert backend.get().content.count(b"[") >= depth
