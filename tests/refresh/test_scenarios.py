"""Answers of providers that broke other tools: the cases in tests/cases.

The steps of a case are objects of one state, each of a type of its own. First all are refreshed,
then only those that succeed, since one failure keeps all from being written.
"""

import json
import re
from pathlib import Path
from typing import Any

import pytest

from tests.support.clouds.refreshing import PROVIDER, Refreshing
from tests.support.states.documents import Json

pytestmark = pytest.mark.slow

CASES = Path(__file__).parents[1] / "cases"
# We are stricter than Terraform: an answer without a state does not mean that the object is gone.
ERRORS = {"new_state_field_absent"}
# We are less strict: null against empty is no change.
UNCHANGED = {"empty_list_attr_was_null"}


def _read(case: str, file: str = "scenario.json") -> Any:  # noqa: ANN401 - any JSON
    [folder] = CASES.glob(f"{case}-*")
    return json.loads((folder / file).read_bytes())


def _block(type_: str, instance: Json) -> Json:
    block = {"mode": "managed", "type": type_, "name": "x", "provider": PROVIDER}
    return block | {"instances": [instance]}


def _put(at: Refreshing, scenario: Json, steps: list[Json], serial: int) -> None:
    prior = scenario["prior_instance"]
    at.put(
        *(
            _block(
                f"widget_{step['name']}",
                prior
                | {"schema_version": step.get("prior_schema_version", prior["schema_version"])},
            )
            for step in steps
        ),
        serial=serial,
    )


@pytest.mark.parametrize("case", ["31", "32", "33", "34", "36", "42", "47"])
def test_recorded_answers(at: Refreshing, case: str) -> None:
    scenario = _read(case)
    steps = {f"widget_{step['name']}": step for step in scenario["steps"]}
    good = {
        name: step
        for name, step in steps.items()
        if step["expect"]["outcome"] in ("ok", "gone") and step["name"] not in ERRORS
    }
    at.provider(
        protocol=scenario["protocol"],
        schemas=dict.fromkeys(steps, scenario["schema"]),
        reads_by_type={
            name: {"delay": 0} | step["response"]
            for name, step in steps.items()
            if "response" in step
        },
    )
    if len(good) < len(steps):
        _put(at, scenario, list(steps.values()), serial=1)
        before = at.document()
        failures = {failure.address: failure.message for failure in at.refresh().failures}
        assert failures.keys() == {f"{name}.x" for name in steps.keys() - good.keys()}
        for name in steps.keys() - good.keys():
            mentioned = steps[name]["expect"].get("message_mentions", "")
            assert mentioned in failures[f"{name}.x"]
        assert at.document() == before
    if good:
        _put(at, scenario, list(good.values()), serial=2)
        assert at.refresh(accept_deletions=True, upgrade=True).status == "succeeded"
        found = {block["type"]: block["instances"][0] for block in at.document()["resources"]}
        assert at.drift().keys() == {f"{name}.x" for name in good if _is_drift(good[name])}
        for name, paths in at.drift().items():
            step = good[name.removesuffix(".x")]
            if paths != "deleted":
                assert {re.split(r"[.\[]", path)[0] for path in paths} == {*step["expect"]["drift"]}
        for name, step in good.items():
            _check_instance(step, found.get(name))
        assert at.refresh().changes == []


def _is_drift(step: Json) -> bool:
    expected = step["expect"]
    return step["name"] not in UNCHANGED and bool(
        expected["outcome"] == "gone" or expected.get("drift")
    )


def _check_instance(step: Json, found: Json | None) -> None:
    expected = step["expect"]
    if expected["outcome"] == "gone":
        assert found is None
        return
    assert found is not None
    assert found["schema_version"] == expected.get("schema_version_after", 1)
    for name, text in expected.get("attributes", {}).items():
        if step["name"] not in UNCHANGED and " in any order" not in text:
            assert found["attributes"][name] == json.loads(text)


def test_large_messages(at: Refreshing) -> None:
    """A schema and an attribute each exceed gRPC's default message limit of 4 MB."""
    limits = {step["name"]: step for step in _read("38")["steps"]}
    schema = {"version": 0, "block": {"attributes": [{"name": "id", "type": "string"}]}}
    large = {"id": "x" * limits["attribute_6MB_read"]["attribute_bytes"]}
    description = limits["schema_5MB"]["schema_description_bytes"]
    at.provider(schema=schema, schema_description_bytes=description)
    at.put(_block("widget_thing", {"schema_version": 0, "attributes": large}))
    assert (at.refresh().status, at.versions()[-1]) == ("succeeded", (1, "refresh"))
