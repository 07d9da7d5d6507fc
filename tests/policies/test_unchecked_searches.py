"""The unchecked values of policies that do not name each type or attribute that they read."""

import pytest

from tests.support.states.policies import change, plan

pytestmark = pytest.mark.slow

ALL = ["policy", "rule.0.action", "token"]
RULES = "jsonb_array_elements(attributes -> 'rule') as rule"


@pytest.mark.parametrize(
    ("condition", "paths"),
    [
        ("type = 'bucket' and attributes ->> 'policy' = '*'", []),
        ("(type like 'iam_%' or type = 'bucket') and attributes ->> 'policy' = '*'", ["policy"]),
        ("not (type = 'bucket') and attributes ->> 'policy' = '*'", ["policy"]),
        ("attributes::text like '%*%'", ALL),
        ("type = 'bucket' and attributes::text like '%*%'", []),
        ("attributes @? '$.** ? (@ == 1)'", ALL),
        ("attributes @? '$.rule.** ? (@ == 1)'", ["rule.0.action"]),
        ("(attributes -> 'rule')::text like '%*%'", ["rule.0.action"]),
        ("attributes @? '$.rule[*].port'", []),
        ("type = 'bucket' or attributes ->> 'policy' = '*'", ["policy"]),
        ("not (name = 'a' and type = 'bucket') and attributes ->> 'policy' = '*'", ["policy"]),
        ("attributes ->> 'policy' = '*' -- for each type in the account\n", ["policy"]),
        ("attributes ->> 'rule' like '%*%'", ["rule.0.action"]),
        ("to_jsonb(planned_changes)::text like '%*%'", ALL),
        ("attributes @? $path$ $.policy ? (@ == 1) $path$", ALL),
        ("exists (select from jsonb_to_record(attributes) as a (policy text))", ALL),
        ("exists (select from (select attributes as a) as q where a::text = '*')", ALL),
        ("exists (select from (select attributes as a) as q where a ->> 'size' = '*')", []),
        (f"exists (select from {RULES} where rule::text like '%*%')", ["rule.0.action"]),
        (f"exists (select from {RULES} where rule ->> 'port' = '22')", []),
        ("exists (select planned_changes.*) and attributes @? '$.rule[*].port'", []),
        ("attributes ->> 'token' is null or not attributes ? 'token'", []),
        ("attributes ->> 'token' is null or attributes @? '$.token ? (@ == 1)'", ["token"]),
        ("attributes ->> 'policy' is null", ["policy"]),
        ("previous_attributes ->> 'policy' = '*'", []),
        ("actions = '{update}' and 'token' = any (changed_attributes)", []),
    ],
)
def test_a_search_counts_the_values_that_it_may_read(check, condition, paths):
    new = change(
        "iam_role.a",
        "create",
        after={"rule": [{}], "token": "secret"},
        after_unknown={"id": True, "policy": True, "rule": [{"action": True}]},
        after_sensitive={"token": True},
    )
    policy = f"select state_name, address, 'no' as message from planned_changes where {condition}"
    (result,) = check({"new": plan(new)}, "-json", policy=policy).json["policies"]
    assert result["error"] is None
    assert [value["path"] for value in result["unchecked"]] == paths


def test_a_search_of_the_properties_reads_every_attribute(check):
    new = change("iam_role.a", "create", after={"path": ""}, after_unknown={"policy": True})
    policy = """
        select state_name, address, properties::text as message from planned_resources
        where is_planned
    """
    done = check({"new": plan(new)}, "-json", policy=policy)
    (result,) = done.json["policies"]
    own, stop = (violation["message"] for violation in result["violations"])
    assert own == "{}"
    assert stop.startswith("cannot read policy,")
    assert [value["path"] for value in result["unchecked"]] == ["policy"]
