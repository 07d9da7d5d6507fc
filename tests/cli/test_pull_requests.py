"""The pull request of a job comes from its platform's variables."""

import pytest

from pyengine.client.pull_requests import PullRequest, find_pull_request

ATLANTIS = {
    "PULL_NUM": "7",
    "PULL_URL": "https://bot:secret@example.com/a/b/pulls/7",
    "HEAD_BRANCH_NAME": "topic",
    "BASE_BRANCH_NAME": "staging",
}
GITHUB = {
    "GITHUB_REF": "refs/pull/7/merge",
    "GITHUB_SERVER_URL": "https://example.com",
    "GITHUB_REPOSITORY": "a/b",
    "GITHUB_HEAD_REF": "topic",
    "GITHUB_BASE_REF": "staging",
}
GITLAB = {
    "CI_MERGE_REQUEST_IID": "7",
    "CI_MERGE_REQUEST_PROJECT_URL": "https://example.com/a/b",
    "CI_MERGE_REQUEST_SOURCE_BRANCH_NAME": "topic",
    "CI_MERGE_REQUEST_TARGET_BRANCH_NAME": "staging",
}


@pytest.mark.parametrize(
    ("variables", "path"), [(ATLANTIS, "pulls"), (GITHUB, "pull"), (GITLAB, "-/merge_requests")]
)
def test_each_platform_names_it(variables, path):
    url = f"https://example.com/a/b/{path}/7"
    assert find_pull_request(variables) == PullRequest(7, url, "topic", "staging")


@pytest.mark.parametrize(
    "variables", [{}, ATLANTIS | {"PULL_NUM": "0"}, GITHUB | {"GITHUB_REF": "refs/heads/main"}]
)
def test_other_jobs_have_none(variables):
    assert find_pull_request(variables) is None


@pytest.mark.parametrize(
    ("name", "event", "is_found"),
    [
        ("pull_request_target", '{"pull_request": {"number": 7, "state": "open"}}', True),
        ("pull_request_target", '{"pull_request": {"number": 7, "state": "closed"}}', False),
        ("issue_comment", '{"issue": {"number": 7, "state": "open", "pull_request": {}}}', True),
        ("issue_comment", '{"issue": {"number": 7, "state": "closed", "pull_request": {}}}', False),
        ("issue_comment", '{"issue": {"number": 7, "state": "open"}}', False),
        ("issue_comment", "[", False),
        ("push", '{"pull_request": {"number": 7, "state": "open"}}', False),
    ],
)
def test_a_github_event_names_an_open_one(tmp_path, name, event, is_found):
    (tmp_path / "event.json").write_text(event)
    variables = GITHUB | {
        "GITHUB_REF": "refs/heads/main",
        "GITHUB_EVENT_NAME": name,
        "GITHUB_EVENT_PATH": str(tmp_path / "event.json"),
    }
    assert find_pull_request(variables) == (find_pull_request(GITHUB) if is_found else None)
