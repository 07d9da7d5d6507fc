"""Policies see the table of secrets as the views show it."""

import json

import pytest

from tests.support.named_secrets import SHOWN, decoded, planted
from tests.support.policies import change, plan, queues

pytestmark = pytest.mark.slow

PLAN = plan(change("acme_app.a", "update", planted(1), planted(2)))


@pytest.fixture(autouse=True)
def stored_state(server):
    server.backend("app").post(queues())


@pytest.mark.parametrize("column", ["attributes", "previous_attributes"])
def test_a_policy_sees_no_secret(found, column):
    policy = f"""
        select state_name, address, jsonb_build_object(field.key, field.value)::text as message
        from planned_changes, jsonb_each({column}) as field
    """
    seen = {}
    for _, _, message in found(policy, app=PLAN):
        seen |= json.loads(message)
    assert decoded(seen) == SHOWN


@pytest.mark.parametrize(
    ("field", "paths"), [("image", []), ("options", ["containers.0.options.splunk-token"])]
)
def test_a_masked_field_of_a_json_string_is_listed_as_unchecked(check, field, paths):
    policy = f"""
        select state_name, address, 'no' as message from planned_changes
        where (attributes ->> 'containers')::jsonb -> 0 ->> '{field}' = 'x'
    """
    (result,) = check({"app": PLAN}, "-json", policy=policy).json["policies"]
    assert [value["path"] for value in result["unchecked"]] == paths
