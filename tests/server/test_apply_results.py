"""kl.record_apply_result, and the columns of kl.apply_runs that the client reports."""

import uuid
from pathlib import Path

import pytest

from tests.support.states.documents import resource, state

UNREVIEWED = Path(__file__).parents[2] / "sql/queries/unreviewed_applies.sql"


def record(backend, result="not run", **info):
    given = {"result": result, "reason": "db failed", "info": {"invocation": backend.name} | info}
    backend.server.call("record_apply_result", state=backend.name, actor="ci", **given)


def runs(backend, columns):
    return backend.rows(f"select {columns} from kl.apply_runs where state_name = %(name)s")


def test_a_root_that_never_ran_creates_no_state(backend):
    record(backend)
    assert backend.name not in [each["name"] for each in backend.server.call("list_states")]
    assert backend.get().status_code == 404


def test_a_repeated_request_adds_no_row(backend):
    record(backend)
    record(backend)
    assert runs(backend, "result, error_summary") == [("not run", "db failed")]


def test_two_roots_of_one_state_have_a_row_each(backend):
    record(backend, root="a")
    record(backend, root="b")
    assert sorted(runs(backend, "root")) == [("a",), ("b",)]


@pytest.mark.parametrize("result", ["stopped", "not run", "failed"])
def test_a_root_that_never_started_is_no_failed_apply(backend, result):
    record(backend, result)
    assert runs(backend, "result") == [(result,)]
    assert not backend.rows("select from kl.failed_applies where state_name = %(name)s")


@pytest.mark.parametrize("value", ["javascript:alert(1)//https://a", "//example.com", 7, [{}]])
def test_invalid_details_are_left_out(backend, value):
    record(backend, job_url=value, overrides=value)
    assert runs(backend, "job_url, overrides") == [(None, [])]


@pytest.mark.parametrize(("info", "rows"), [({}, 1), ({"review": "checksum"}, 0)])
def test_an_unreviewed_apply_is_listed_once(backend, info, rows):
    run = {"state": backend.name, "apply_id": str(uuid.uuid4())}
    backend.server.call(
        "begin_scoped_apply", lane="full-trunk-fallback", slice="", actor="ci", info=info, **run
    )
    for serial in (1, 2):
        backend.post(state(serial, resource(f"r{serial}"))).raise_for_status()
    backend.server.call("finish_scoped_apply", status="committed", **run)
    names = [row[1] for row in backend.server.rows(UNREVIEWED.read_text())]
    assert names.count(backend.name) == rows


def test_an_unknown_run_has_no_page(backend):
    assert backend.server.client.get("/ui/runs", params={"id": "none"}).status_code == 404
