"""The words that a query may compare with a column are all that the column can have."""

import re

import pytest

from pyengine.queries.user_sql.words import COLUMNS

pytestmark = pytest.mark.variant


@pytest.mark.parametrize(
    ("constraint", "column", "view"),
    [
        ("apply_runs_lane_check", "lane", "apply_runs"),
        ("apply_runs_status_check", "status", "apply_runs"),
        ("apply_runs_status_check", "run_status", "activity"),
        ("drift_kind_check", "drift_kind", "drift"),
        ("refresh_runs_status_check", "status", "refresh_runs"),
        ("state_versions_source_check", "source", "state_versions"),
    ],
)
def test_the_words_are_those_that_the_table_allows(owner_conn, constraint, column, view):
    query = "select pg_get_constraintdef(oid) from pg_constraint where conname = %s"
    [(definition,)] = owner_conn.execute(query, [constraint])
    query = "select words from kl_internal.fixed_words() where name = %s and %s = any (sources)"
    [(words,)] = owner_conn.execute(query, [column, view])
    assert set(words) == set(re.findall(r"'([^']+)'", definition))


def test_each_listed_column_exists_and_is_reported(owner_conn):
    listed = owner_conn.execute("select name, unnest(sources) from kl_internal.fixed_words()")
    pairs = listed.fetchall()
    assert {column for column, _ in pairs} == set(COLUMNS)
    calls = {
        "diff_versions": "diff_versions('')",
        "inventory_at": "inventory_at(null)",
        "list_activity": "list_activity()",
        "resources_at": "resources_at(null, null::text)",
        "state_history": "state_history(null)",
    }
    for column, source in pairs:
        owner_conn.execute(f"explain select {column} from kl.{calls.get(source, source)}")
