"""kl query exits with 1 if its result may be wrong, and only then."""

import pytest

from tests.support.processes.client import Kl
from tests.support.servers.service import running_server
from tests.support.servers.verdicts import (
    AMI,
    MOVED,
    OUTPUTS,
    RIGHT,
    SHOP,
    WARNED,
    WRONG,
    add_states,
)

pytestmark = pytest.mark.variant


@pytest.fixture(scope="module")
def server(cluster):
    with cluster.clone() as database, running_server(database) as server:
        add_states(server)
        yield server


@pytest.fixture
def query(server, capfdbinary):
    return lambda *words: Kl(capfdbinary)("query", *words, f"-state-url={server.url}")


@pytest.mark.parametrize("form", ["table", "csv", "json"])
@pytest.mark.parametrize("is_direct", [False, True])
def test_the_rows_and_the_warning_come_with_the_failure(server, capfdbinary, form, is_direct):
    direct = f"-query-url={server.database.conninfo('kl_query')}"
    words = "query", f"select 1234 + count(*) {SHOP} and {AMI} = 'treetop'", f"-format={form}"
    words += (direct if is_direct else f"-state-url={server.url}",)

    failed = Kl(capfdbinary)(*words)
    assert failed.exit_code == 1
    assert b"1234" in failed.out
    assert "ami is masked in 1 object" in failed.err
    assert "add -allow-incomplete" in failed.err

    allowed = Kl(capfdbinary)(*words, "-allow-incomplete")
    assert (allowed.exit_code, allowed.out) == (0, failed.out)
    assert "ami is masked in 1 object" in allowed.err


@pytest.mark.parametrize("sql", WRONG)
def test_a_result_that_may_be_wrong_fails(query, sql):
    done = query(sql, "-json")
    assert done.exit_code == 1
    assert "kl: warning" in done.err
    assert b'"incomplete": true' in done.out


@pytest.mark.parametrize("sql", WARNED)
def test_a_gap_that_the_result_shows_is_only_a_warning(query, sql):
    done = query(sql, "-json")
    assert "kl: warning" in done.err
    assert done.exit_code == 0
    assert b'"incomplete":' not in done.out


@pytest.mark.parametrize("sql", RIGHT)
def test_a_query_that_meets_no_gap_passes(query, sql):
    done = query(sql)
    assert (done.exit_code, done.err) == (0, "")


@pytest.mark.parametrize(("column", "status"), [("to_port", 0), ("toport", 1)])
def test_the_columns_of_a_recordset_are_checked(query, column, status):
    rules = f"jsonb_to_recordset(properties -> 'ingress') as rule ({column} int)"
    done = query(f"select address from inventory, {rules} where {MOVED} and {column} = 22")
    assert done.exit_code == status


def test_a_mistyped_output_gets_the_nearest_name(query):
    done = query(f"select value {OUTPUTS} and name = 'zones'")
    assert "no output of shop has the name zones; the nearest name is zone" in done.err


def test_selecting_a_masked_value_is_no_failure(query):
    done = query(f"select {AMI} as ami {SHOP} order by address", "-format=csv")
    assert (done.exit_code, done.err) == (0, "")
    assert done.lines == ["ami", "(sensitive value)", "ami-2"]


@pytest.mark.parametrize("form", ["table", "csv"])
def test_a_parameter_is_a_mistake_in_the_query(query, form):
    done = query("select $1", f"-format={form}")
    assert done.exit_code == 1
    assert "query_failed: line 1, column 8: a query cannot have parameters" in done.err
