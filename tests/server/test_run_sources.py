"""Analysts and the web UI see the branch and the pull request of a run."""

from pathlib import Path

import pytest
from psycopg.rows import dict_row

from tests.support.states.applied_state import A, B, State

QUERY = Path(__file__).parents[2] / "sql/queries/applied_branches.sql"


def source(number, url="https://example.com/pull"):
    work = {"pull_request": {"number": number, "url": url}}
    return {"branch": f"topic-{number}", "uncommitted": ["0123abcd"], "work": work}


def listed(backend):
    with backend.server.database.connect("kl_query") as analyst:
        rows = analyst.cursor(row_factory=dict_row).execute(QUERY.read_bytes())
        own = [row for row in rows if row["state_name"] == backend.name]
    return {row["pull_request"]: row["first_addresses"] for row in own}


def test_a_pull_request_is_listed_until_its_objects_are_changed_again(backend):
    state = State(backend)
    state.apply("ann", A, source=source(1), a=2)
    state.write(source="refresh", a=3)
    state.apply("bob", B, source=source(2), a=4, b=2)  # it also stores the drift of A
    assert listed(backend) == {1: [A], 2: [B]}
    state.write(b=3)
    assert listed(backend) == {1: [A]}


@pytest.mark.variant
def test_the_page_of_a_run_links_to_its_pull_request(backend):
    run = State(backend).apply("ann", A, source=source(7), a=2)
    page = backend.server.client.get(f"/ui/runs?id={run}").text
    assert 'href="https://example.com/pull" rel="noreferrer">pull request 7' in page
    assert "branch <code>topic-7</code>" in page
    assert "with uncommitted edits" in page
    assert "#7 topic-7" in backend.server.client.get("/ui/runs").text


@pytest.mark.variant
def test_invalid_values_are_null(backend):
    State(backend).apply("ann", A, source=source("x", "javascript:alert(1)"), a=2)
    query = "select pull_request, pull_request_url from kl.apply_runs where state_name = %(name)s"
    assert backend.rows(query) == [(None, None)]
