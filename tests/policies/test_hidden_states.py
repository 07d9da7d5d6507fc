"""Commands name the states that they cannot fully see, and take no mask for a value."""

import json

import pytest

from tests.support.states.documents import ENCRYPTED, resource, state, without_schema
from tests.support.states.policies import TAKEN, change, plan

pytestmark = pytest.mark.variant

HIDDEN = "queries cannot fully see old (no schema, 1 object of acme_widget)"


def test_a_new_policy_gets_a_line_for_each_cause(server, kld):
    server.backend("old").post(without_schema("a"))
    server.backend("vault").post(ENCRYPTED)
    statement = """
        select state_name, address, 'too large' as message
        from planned_resources where properties ->> 'size' = 'large'; -- the end
    """
    _, encrypted, hidden = kld("policy", "add", "sizes", "-", sql=statement).splitlines()
    assert "vault (encrypted)" in encrypted
    assert HIDDEN in hidden


def test_a_policy_of_plans_alone_gets_none(server, kld):
    server.backend("old").post(without_schema("a"))
    statement = "select state_name, address, 'no' as message from planned_changes"
    assert kld("policy", "add", "frozen", "-", sql=statement).endswith("0 existing violations.")


def test_kl_query_warns_on_standard_error_and_in_json(server, kl):
    server.backend("old").post(without_schema("a"))
    direct = f"-query-url={server.database.conninfo('kl_query')}"
    for options in ([], [direct]):
        done = kl("query", "-json", "table resources", *options)
        warnings = json.loads(done.out)["warnings"]
        assert any(HIDDEN in warning for warning in warnings)
        assert done.err.splitlines() == [f"kl: warning: {warning}" for warning in warnings]
        assert done.exit_code == 0


def test_a_search_names_them(server, kl):
    assert "incomplete" not in kl("find", "xyzzy").err
    server.backend("old").post(without_schema("a"))
    assert HIDDEN in kl("find", "xyzzy").err
    matched = kl("find", "acme_widget")
    assert matched.exit_code == 0
    assert HIDDEN in matched.err


def test_a_masked_id_is_not_a_different_one(server, check):
    server.backend("old").post(without_schema("a"))
    own = plan(change("acme_widget.a", "no-op", {"id": "a"}, {"id": "a"}))
    other = plan(change("acme_widget.a", "no-op", {"id": "b"}, {"id": "b"}))
    assert check({"old": own}).lines == ["No policies are stored."]
    assert "shows none of its plan's IDs" in check({"old": other}).lines[0]


def test_an_audit_names_a_state_that_the_mirror_left_out(server, kl, sign_in, check, tmp_path):
    sign_in("state:read", "state:view", "state:write")
    (tmp_path / "bucket").mkdir()
    (tmp_path / "bucket/app.tfstate").write_text(json.dumps(state(1, resource("a"))))
    ancient = {"version": 3, "serial": 1, "lineage": "x", "modules": [{"resources": {"a.b": {}}}]}
    (tmp_path / "bucket/ancient.tfstate").write_text(json.dumps(ancient))
    try:
        assert kl("mirror", "bucket").exit_code == 0
        assert check({}, policy=TAKEN).lines[0].startswith("policies cannot fully see ancient (")
    finally:  # other tests share the server
        server.superuser.execute("delete from kl_internal.import_findings")
