"""What policies tell of the table of secrets."""

import pytest

from tests.support.states.named_secrets import PLANTED, document, planted
from tests.support.states.policies import change, plan, queues

pytestmark = pytest.mark.slow

PLAN = plan(change("acme_app.a", "update", planted(1), planted(2)))


@pytest.fixture(autouse=True)
def stored_state(server):
    server.backend("app").post(queues())


@pytest.mark.parametrize("column", ["attributes", "previous_attributes"])
def test_no_message_has_a_secret(found, column):
    policy = f"""
        select state_name, address, part.text as message
        from planned_changes, jsonb_path_query({column}, 'strict $.**') as value,
            lateral (values (value::text), (value #>> '{{}}')) as part (text)
        where part.text ~ '{PLANTED}'
    """
    messages = [message for _, _, message in found(policy, app=PLAN)]
    assert messages
    assert [message for message in messages if PLANTED in message] == []


@pytest.mark.parametrize(
    ("field", "paths"), [("image", []), ("options", ["containers.0.options.splunk-token"])]
)
def test_a_masked_field_of_a_stored_json_string_is_listed(server, check, field, paths):
    server.backend("stored").post(document(1))
    policy = f"""
        select state_name, address, 'no' as message from planned_resources
        where (attributes ->> 'containers')::jsonb -> 0 ->> '{field}' = 'x'
    """
    (result,) = check({}, "-json", policy=policy).json["policies"]
    assert [value["path"] for value in result["unchecked"]] == paths
