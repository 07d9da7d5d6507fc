"""The author of a policy is told of a name that no object has."""

import pytest

from tests.support.documents import state
from tests.support.old_states import block

POLICY = "select state_name, address, 'a' as message from planned_resources where {}"
TYPO = POLICY.format("properties ->> 'publicly_accesible' = 'true'")
WARNING = "no object has the attribute publicly_accesible; the nearest name is publicly_accessible"


@pytest.fixture(autouse=True)
def states(server):
    database = block("aws_db_instance", {"id": "db", "publicly_accessible": True})
    server.backend("shop").post(state(1, database)).raise_for_status()
    widget = block("corp_widget", {"id": "w", "codename": "a"})
    server.backend("secret").post(state(1, widget)).raise_for_status()


def test_a_tried_policy_gets_the_warning_and_keeps_its_exit_status(check):
    done = check({}, policy=TYPO)
    assert WARNING in done.out.decode()
    assert done.exit_code == 0


@pytest.mark.variant
def test_a_correct_policy_gets_none(check):
    assert b"warning" not in check({}, policy=TYPO.replace("accesible", "accessible")).out


@pytest.mark.parametrize(
    ("condition", "meant"),
    [
        ("properties ->> 'publicly_accesible' = 'true'", "publicly_accessible"),
        ("properties ->> 'PubliclyAccessible' = 'true'", "publicly_accessible"),
        ("type = 'aws_db_instnace'", "aws_db_instance"),
    ],
)
def test_a_near_miss_is_not_stored(kld, condition, meant):
    refusal = kld("policy", "add", "private", "-", sql=POLICY.format(condition))
    assert "the policy was not stored" in refusal
    assert f"the nearest name is {meant}" in refusal
    assert "private" not in kld("policy", "list")


@pytest.mark.variant
@pytest.mark.parametrize("condition", ["'destroy' = any (actions)", "actions && '{destroy}'"])
def test_a_policy_with_an_action_that_no_plan_has_is_not_stored(kld, condition):
    policy = f"select state_name, address, 'no' as message from planned_changes where {condition}"
    refusal = kld("policy", "add", "kept", "-", sql=policy)
    assert "the policy was not stored: the column actions is never 'destroy'" in refusal


@pytest.mark.variant
def test_a_new_name_gets_a_warning_when_added_and_in_an_audit(kld, check):
    warning = "no object and no known schema has the type corp_widget_rule"
    added = kld("policy", "add", "rules", "-", sql=POLICY.format("type = 'corp_widget_rule'"))
    assert added.startswith("Added")
    assert warning in added
    assert f"warning: policy rules: {warning}" in check({}).out.decode()


def test_a_token_learns_no_name_from_other_states(kld, check, sign_in):
    typos = POLICY.format("properties ? 'codenam_two' or type = 'corp_widge_two'")
    kld("policy", "add", "typos", "-", sql=typos)
    assert b"codename" in check({}).out
    assert b"corp_widget" in check({}).out

    sign_in("state:view", state_prefix="shop")
    printed = check({}).out
    assert b"codenam" not in printed  # a warning would quote the policy
    assert b"codename" not in printed
    assert b"corp_widget" not in printed


@pytest.mark.variant
def test_a_type_as_a_table_gets_the_view_of_policies(check):
    done = check({}, policy="select * from aws_db_instance")
    assert b"from planned_resources where type = 'aws_db_instance'" in done.out
