"""A plan vouches for a commit only with a token that may write."""

import pytest

from tests.support.states.applied_state import MERGE, A, State


@pytest.mark.parametrize("may_write", [True, False])
def test_a_clean_plan_needs_the_permission_to_write(guarded, may_write):
    shop = State(guarded.server.backend())
    shop.apply("ann", A, a=2)
    token = guarded.token("state:read", *["state:write"] * may_write, name=shop.backend.name)
    plan = {"states": [shop.backend.name], "slices": [""], "version_nos": [2], "git_commit": MERGE}
    answer = guarded.request(token, "POST", "/v1/call/record_clean_plans", json=plan)
    assert answer.json() == [may_write]
    assert shop.call("clean_commits") == [MERGE] * may_write
