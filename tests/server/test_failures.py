"""Failed applies and failing checks: in SQL, in the web UI and in kl.state_status."""

import json
import uuid

import pytest

from tests.support.states.documents import ENCRYPTED, instance, lock_info, resource, state

SECRET = "a secret in a message\0"
CHECKS = [
    {"object_kind": "check", "config_addr": "check.idle", "status": "unknown", "objects": None},
    {
        "object_kind": "resource",
        "config_addr": "terraform_data.a",
        "status": "fail",
        "objects": [
            {"object_addr": "terraform_data.a[0]", "status": "pass"},
            {"object_addr": "terraform_data.a[1]", "status": "fail", "failure_messages": [SECRET]},
        ],
    },
]


@pytest.fixture
def written(backend):
    backend.post(state(1, resource("a"))).raise_for_status()
    return backend


def terraform_apply(backend, serial):
    lock = lock_info(str(uuid.uuid4()), Who="ann@host")
    backend.lock(lock).raise_for_status()
    backend.post(state(serial, resource(f"r{serial}")), lock["ID"]).raise_for_status()
    backend.unlock(lock).raise_for_status()


def kl_apply(backend, status, serial=None):
    run = {"state": backend.name, "apply_id": str(uuid.uuid4())}
    details = {"actor": "ann", "who": "ann@host", "git_commit": "c0ffee"}
    backend.server.call(
        "begin_scoped_apply", lane="full-trunk-fallback", slice="", **details, **run
    )
    if serial:
        terraform_apply(backend, serial)
    backend.server.call("finish_scoped_apply", status=status, error="<exit 3>", **run)


def failed(backend):
    return backend.rows("select status from kl.failed_applies where state_name = %(name)s")


def checks(backend):
    return backend.rows(
        "select kind, address, status, failing from kl.check_results"
        " where state_name = %(name)s order by address"
    )


def page(backend, path, **parameters):
    return backend.server.client.get(path, params=parameters).raise_for_status().text


@pytest.mark.variant
@pytest.mark.parametrize(
    ("runs", "expected"),
    [
        ([("failed", 2)], [("failed",)]),
        ([("committed", 2), ("failed", None)], [("failed",)]),
        ([("failed", 2), ("committed", None)], []),
        ([("failed", 2), ("aborted", None)], [("failed",)]),
        ([("aborted", None)], []),
        ([("aborted", 2)], [("aborted",)]),
    ],
)
def test_the_last_apply_that_did_something_counts(written, runs, expected):
    for status, serial in runs:
        kl_apply(written, status, serial)
    assert failed(written) == expected


def test_a_failure_outlasts_a_refresh_but_not_an_apply_without_kl(written):
    kl_apply(written, "failed", 2)
    written.post(state(3, resource("a")), source="refresh").raise_for_status()
    assert failed(written) == [("failed",)]
    terraform_apply(written, 4)
    assert failed(written) == []


@pytest.mark.variant
def test_changes_have_their_commit(written):
    kl_apply(written, "committed", 2)
    terraform_apply(written, 3)
    assert written.rows(
        "select distinct version_no, git_commit from kl.resource_changes"
        " where state_name = %(name)s order by 1"
    ) == [(1, None), (2, "c0ffee"), (3, None)]


def test_checks_are_those_of_the_current_version(backend):
    for serial in (1, 2):  # the second version refers to the results of the first
        backend.post(state(serial, resource(f"r{serial}"), check_results=CHECKS)).raise_for_status()
    assert checks(backend) == [
        ("check", "check.idle", "unknown", None),
        ("resource", "terraform_data.a[0]", "pass", False),
        ("resource", "terraform_data.a[1]", "fail", True),
    ]
    backend.post(state(3, check_results=None)).raise_for_status()
    assert checks(backend) == []


@pytest.mark.variant
def test_a_scoped_apply_keeps_the_failure_of_an_instance_that_it_does_not_see(backend):
    block = resource("a", instance(index_key=0), instance(index_key=1))
    failure = {"object_addr": "terraform_data.a[1]", "status": "fail"}
    result = CHECKS[1] | {"objects": [CHECKS[1]["objects"][0], failure]}
    backend.post(state(1, block, check_results=[result])).raise_for_status()
    scope = {"writes": ["terraform_data.a"], "hidden": ["terraform_data.a[1]"]}
    backend.server.call("create_slice", state=backend.name, slice="plan", permanent=False, **scope)

    part = backend.slice("plan")
    document = part.get().json()
    passed = result | {"status": "pass", "objects": result["objects"][:1]}
    document |= {"serial": document["serial"] + 1, "check_results": [passed]}
    part.post(document).raise_for_status()
    assert checks(backend) == [("resource", "terraform_data.a[1]", "fail", True)]


@pytest.mark.variant
def test_an_encrypted_state_has_no_checks(backend):
    backend.post(state(0, check_results=CHECKS)).raise_for_status()
    backend.post(ENCRYPTED).raise_for_status()
    assert checks(backend) == []


def test_pages_and_status_show_failures_without_messages(written):
    assert "fail" not in page(written, "/ui", q=written.name, prefix=written.name + "/")
    assert "fail" not in page(written, "/ui/state", name=written.name)
    written.post(state(2, resource("a"), check_results=CHECKS)).raise_for_status()
    kl_apply(written, "failed")
    listed = page(written, "/ui", prefix=written.name)
    assert "apply failed" in listed
    assert "1 failing check" in listed
    overview = page(written, "/ui/state", name=written.name)
    assert "by ann: &lt;exit 3&gt;" in overview
    assert "<b>a[1]</b>" in overview
    status = written.server.call("state_status", state=written.name)
    assert status["failed_apply"]["error_summary"] == "<exit 3>"
    assert [check["address"] for check in status["failing_checks"]] == ["terraform_data.a[1]"]
    assert "a secret" not in listed + overview + json.dumps(status)


@pytest.mark.variant
def test_the_history_marks_the_change_of_a_failed_apply(written):
    kl_apply(written, "failed", 2)
    kl_apply(written, "committed", 3)
    history = page(written, "/ui/history", name=written.name)
    assert 'v2</a> <span class="n bad">failed' in history
    assert history.count("failed") == 1


@pytest.mark.variant
def test_the_list_of_runs_has_a_first_apply_that_wrote_nothing(backend):
    kl_apply(backend, "failed")
    name = f'<span class="name">{backend.name}</span>'
    assert name in page(backend, "/ui/runs")
    assert name in page(backend, "/ui/runs", only="failed")
    assert name not in page(backend, "/ui/runs", only="refresh")
