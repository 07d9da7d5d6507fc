"""The author of a policy is told of a name that no object has."""

import pytest

from pyengine.install import tree
from tests.support.states.documents import state
from tests.support.states.old_states import block
from tests.support.states.policies import stored

pytestmark = pytest.mark.variant

SHIPPED = sorted((tree.directory() / "policies").glob("*.sql"))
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


@pytest.mark.parametrize("condition", ["'destroy' = any (actions)", "actions && '{destroy}'"])
def test_a_policy_with_an_action_that_no_plan_has_is_not_stored(kld, condition):
    policy = f"select state_name, address, 'no' as message from planned_changes where {condition}"
    refusal = kld("policy", "add", "kept", "-", sql=policy)
    assert "the policy was not stored: the column actions is never 'destroy'" in refusal


@pytest.mark.parametrize("view", ["planned_resources", "planned_changes"])
def test_a_policy_with_a_short_name_for_a_provider_is_not_stored(kld, view):
    policy = f"select state_name, address, 'no' as message from {view} where provider = 'aws'"
    refusal = kld("policy", "add", "kept", "-", sql=policy)
    assert "the policy was not stored: the column provider is never 'aws'" in refusal


@pytest.mark.parametrize(
    ("condition", "problem"),
    [
        ("type = 'corp_widget_rule'", "import its provider's schema"),
        ("type = 'aws_db_instance' and properties ->> 'is_public' = 'true'", "attribute is_public"),
        ("properties ->> 'is_open_to_all' = 'true'", "attribute is_open_to_all"),
        ("type = 'aws_db_instance' and 'is_public.0' = any (unknown_paths)", "attribute is_public"),
        ("type like 'aws_rdb_%'", "has the type aws_rdb_%"),
        ("type = 'aws_iam_policy_document'", "is a data source"),
        ("type = 'aws_instance' and properties #>> '{root_block_device,iops}' = '1'", "is a list"),
    ],
)
def test_a_name_without_a_near_one_is_not_stored(kld, condition, problem):
    assert problem in kld("policy", "add", "rules", "-", sql=POLICY.format(condition))
    assert "rules" not in kld("policy", "list")


@pytest.mark.parametrize("pattern", ["aws_sqs_%", "corp\\_%"])
def test_a_pattern_of_a_schema_or_an_object_is_stored(kld, pattern):
    policy = POLICY.format(f"type like '{pattern}'")
    assert "has the type" not in kld("policy", "add", "pattern", "-", sql=policy)


def test_one_type_with_an_attribute_does_not_excuse_another(kld):
    policy = POLICY.format("type in ({}) and properties ->> 'storage_encrypted' = 'false'")
    add = ("policy", "add", "encrypted", "-")
    refusal = kld(*add, sql=policy.format("'aws_db_instance', 'aws_ebs_volume'"))
    assert "no object of aws_ebs_volume has the attribute storage_encrypted" in refusal
    assert "remove the type from the policy" in refusal
    assert kld(*add, sql=policy.format("'aws_db_instance'")).startswith("Added")


@pytest.mark.parametrize(
    ("name", "outcome"), [("engine", "Added"), ("is_public", "has the attribute is_public")]
)
def test_a_changed_attribute_must_exist(kld, name, outcome):
    condition = f"type = 'aws_db_instance' and changed_attributes && '{{port,{name}}}'"
    policy = POLICY.format(condition).replace("planned_resources", "planned_changes")
    assert outcome in kld("policy", "add", "fixed", "-", sql=policy)


@pytest.mark.parametrize("file", SHIPPED, ids=lambda file: file.stem)
def test_a_shipped_policy_is_stored_before_its_first_object(kld, file):
    assert kld("policy", "add", "shipped", str(file)).startswith("Added")


def test_a_token_learns_no_name_from_other_states(server, check, sign_in):
    typos = POLICY.format("properties ? 'codenam_two' or type = 'corp_widge_two'")
    with stored(server, "typos", typos):
        assert b"codename" in check({}).out
        assert b"corp_widget" in check({}).out

        sign_in("state:view", state_prefix="shop")
        printed = check({}).out
    assert b"codenam" not in printed  # a warning would quote the policy
    assert b"codename" not in printed
    assert b"corp_widget" not in printed


def test_a_type_as_a_table_gets_the_view_of_policies(check):
    done = check({}, policy="select * from aws_db_instance")
    assert b"from planned_resources where type = 'aws_db_instance'" in done.out
