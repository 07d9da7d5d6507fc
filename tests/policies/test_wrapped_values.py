"""A path that misses the wrapper {value, type} of a dynamic value gets a warning."""

import pytest

from tests.support.servers.typed_views import renew
from tests.support.states.documents import state
from tests.support.states.old_states import block
from tests.support.states.policies import change, plan

pytestmark = pytest.mark.variant

POLICY = "select state_name, address, 'forbidden' as message from planned_resources where {}"
MISSING = POLICY.format("properties -> 'manifest' -> 'roleRef' ->> 'name' = 'cluster-admin'")
RIGHT_PATH = "properties #>> '{manifest,value,roleRef,name}'"
WARNING = (
    "manifest of kubernetes_manifest is stored inside {value, type}, so manifest.roleRef.name"
    f" misses its value; read {RIGHT_PATH}"
)
BINDING = {"kind": "ClusterRoleBinding", "type": "Opaque", "roleRef": {"name": "cluster-admin"}}
PLAN = plan(change("kubernetes_manifest.a", "create", after={"manifest": BINDING}))


def warnings_of(server, sql):
    response = server.client.post("/v1/query", json={"sql": sql})
    assert response.status_code == 200, response.text
    return response.json().get("warnings", [])


@pytest.fixture
def stored(server):
    blocks = [
        block("kubernetes_manifest", {"manifest": {"value": BINDING, "type": ["object", {}]}}),
        block("terraform_data", {"input": {"value": "a", "type": "string"}, "output": None}),
        block("acme_route", {"match": {"type": "HEADER", "value": "a"}, "input": {"own": "a"}}),
    ]
    server.backend("cluster").post(state(1, *blocks)).raise_for_status()


def test_a_stored_policy_gets_the_warning_from_the_plan_alone(kld, check):
    kld("policy", "add", "admins", "-", sql=MISSING)
    done = check({"new": PLAN})
    assert f"warning: policy admins: {WARNING}" in done.out.decode()
    assert done.exit_code == 0


def test_the_path_of_the_warning_finds_the_violation(check):
    assert WARNING in check({"new": PLAN}, policy=MISSING).out.decode()
    done = check({"new": PLAN}, policy=POLICY.format(f"{RIGHT_PATH} = 'cluster-admin'"))
    assert b"forbidden" in done.out
    assert b"warning" not in done.out


@pytest.mark.usefixtures("stored")
def test_a_policy_that_misses_a_stored_wrapper_is_refused(kld):
    refusal = kld("policy", "add", "admins", "-", sql=MISSING)
    assert f"the policy was not stored: {WARNING}" in refusal
    corrected = POLICY.format(f"{RIGHT_PATH} = 'cluster-admin'")
    assert "Added" in kld("policy", "add", "admins", "-", sql=corrected)


def test_an_unrelated_plan_stays_silent_but_an_audit_does_not(kld, check, request):
    kld("policy", "add", "admins", "-", sql=MISSING)
    request.getfixturevalue("stored")
    assert WARNING in check({}).out.decode()
    unrelated = plan(change("terraform_data.b", "create", after={"input": {"a": "b"}}))
    assert b"warning" not in check({"other": unrelated}).out


@pytest.mark.usefixtures("stored")
@pytest.mark.parametrize(
    ("condition", "advice"),
    [
        ("properties #>> '{manifest,kind}' = 'a'", "properties #>> '{manifest,value,kind}'"),
        ("properties #>> '{manifest,spec}' = 'a'", "properties #>> '{manifest,value,spec}'"),
        ("properties #>> '{manifest,type}' = 'a'", "properties #>> '{manifest,value,type}'"),
        ("""properties @> '{"manifest": {"kind": "a"}}'""", "'{manifest,value,kind}'"),
        ("properties @? '$.manifest.roleRef'", "properties #> '{manifest,value,roleRef}'"),
        ("properties ->> 'input' = 'a'", "properties #>> '{input,value}'"),
        ("properties #>> '{output,a}' = 'a'", "properties #>> '{output,value,a}'"),
        ("properties #>> '{manifest,value,kind}' = 'a'", None),
        ("properties #>> '{input,type}' = 'string'", None),
        ("""properties @> '{"input": {"value": "a"}}'""", None),
        ("properties -> 'input' is not null", None),
        ("properties ->> 'manifest' like '%admin%'", None),
        ("properties #>> '{input,own}' = 'a'", None),
        ("properties #>> '{match,name}' = 'a'", None),
    ],
)
def test_a_query_gets_the_right_path(server, condition, advice):
    found = warnings_of(server, f"select address from inventory where {condition}")
    assert [warning.endswith(advice) for warning in found] == ([True] if advice else [])


@pytest.mark.usefixtures("stored")
@pytest.mark.parametrize(
    "query",
    [
        "with m as (select properties -> 'manifest' as body from inventory) select from m where {}",
        "select from inventory, lateral (select properties -> 'manifest' as body) as m where {}",
    ],
)
def test_a_path_is_followed_through_an_alias(server, query):
    (found,) = warnings_of(server, query.format("m.body ->> 'kind' = 'a'"))
    assert found.endswith("properties #>> '{manifest,value,kind}'")
    assert warnings_of(server, query.format("body #>> '{value,kind}' = 'a'")) == []


@pytest.mark.usefixtures("stored")
def test_a_typed_view_has_it_in_a_warning_and_in_the_comment_of_the_column(server):
    renew(server.database, "kubernetes_manifest")
    (found,) = warnings_of(server, "select manifest ->> 'kind' from types.kubernetes_manifest")
    assert found.endswith("read manifest #>> '{value,kind}'")
    ((comment,),) = server.superuser.execute(
        "select col_description(attrelid, attnum) from pg_attribute"
        " where attrelid = 'types.kubernetes_manifest'::regclass and attname = 'manifest'"
    )
    assert "manifest -> 'value' ->> 'FIELD'" in comment
