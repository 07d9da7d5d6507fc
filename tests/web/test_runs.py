"""Find a pipeline's run in the browser."""

import uuid

import pytest

from tests.support.estates.estate import HOSTILE
from tests.support.states.documents import resource, state

pytestmark = pytest.mark.slow

JOB = "https://ci.example.com/jobs/7"
INFO = {
    "invocation": "nightly",
    "job_url": JOB,
    "review": "c",
    "overrides": ["-ignore-other-states"],
}
FAILED = [f"module.ledger_database.aws_rds_cluster_instance.reader[{n}]" for n in range(4)]
UNFINISHED = {
    "prod/database": ("failed", f"terraform exited with status 1 at {FAILED[0]} and 3 more"),
    "prod/dns": ("stopped", f"these changes were not reviewed: {HOSTILE}"),
    "prod/customer-notifications": ("not run", "prod/database failed"),
}


@pytest.fixture(scope="module", autouse=True)
def nightly(filled):
    run = {"state": "zoo/network", "apply_id": str(uuid.uuid4())}
    details = {"actor": "nightly-job", "git_commit": "c0ffee" * 6}
    filled.call(
        "begin_scoped_apply",
        lane="full-trunk-fallback",
        slice="",
        resources_planned=1,
        info=INFO | {"root": "prod/network"},
        **run | details,
    )
    filled.backend(run["state"]).post(state(1, resource("gateway"))).raise_for_status()
    filled.call("finish_scoped_apply", status="committed", **run)
    for root, (result, reason) in UNFINISHED.items():
        filled.call(
            "record_apply_result",
            state=root,
            result=result,
            reason=reason,
            info=INFO | {"root": root},
            failed_addresses=FAILED if result == "failed" else None,
            **details,
        )
    yield
    filled.call("delete_state", state=run["state"])  # other tests count the states


@pytest.mark.costly
def test_one_row_leads_to_the_roots_the_job_and_a_diff(visitor):
    page = visitor.page
    visitor.open("/ui/runs?only=failed")
    (row,) = page.locator("tr", has_text="nightly-job").all()
    assert "1 failed, 1 stopped, 1 not run, 1 applied" in row.inner_text()

    row.get_by_role("link").click()
    assert page.get_by_role("link", name="CI job").get_attribute("href") == JOB
    assert page.locator("tbody .name").all_inner_texts() == [*UNFINISHED, "prod/network"]
    assert FAILED[-1] in page.inner_text("main")
    assert "-ignore-other-states" in page.inner_text("main")

    page.get_by_role("link", name="v1").click()
    page.wait_for_url("**/ui/changes?*")
    assert "gateway" in page.inner_text("main")


@pytest.mark.costly
@pytest.mark.parametrize("path", ["/ui/runs", "/ui/runs?id=nightly"])
def test_the_pages_fit_a_phone(visitor, path):
    visitor.page.set_viewport_size({"width": 390, "height": 900})
    visitor.open(path)
    assert visitor.page.evaluate("document.documentElement.scrollWidth") <= 390
    assert visitor.page.locator("[data-evil], img").count() == 0
    assert visitor.find_barriers() == []
    assert visitor.complaints == []
