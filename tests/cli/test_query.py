"""kl query: through a login of its own, and over HTTP."""

import io
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support.processes.client import Kl
from tests.support.servers.clusters import Database
from tests.support.servers.service import Server, running_server

EXACT = (
    "select 12345678901234567890.10 as n, 'a,b' as t, '' as e, null as x,"
    " '{\"k\": 1.0}'::jsonb as j, timestamptz '2024-01-01 12:00Z' as at"
)


@pytest.mark.parametrize("place", ["sql", "http"], indirect=True)  # neither is a variant
def test_formats(at: Kl) -> None:
    done = at("query", EXACT, "--format", "json")
    assert b"12345678901234567890.10" in done.out
    assert done.json["columns"][0] == {"name": "n", "type": "numeric"}
    assert done.json["rows"][0][1:5] == ["a,b", "", None, {"k": 1.0}]
    time = "2024-01-01T12:00:00+00:00"
    assert at("query", EXACT, "--format", "csv").lines == [
        "n,t,e,x,j,at",
        f'12345678901234567890.10,"a,b","",,"{{""k"": 1.0}}",{time}',
    ]
    heading, row = at("query", EXACT).lines
    assert heading.split() == ["N", "T", "E", "X", "J", "AT"]
    assert row.split() == ["12345678901234567890.10", "a,b", "NULL", '{"k":', "1.0}", time]
    nothing = "select 1 as n where false"
    assert at("query", nothing).lines == ["N"]
    assert at("query", nothing, "--format", "csv").lines == ["n"]
    assert at("query", nothing, "--format", "json").json["columns"][0]["name"] == "n"


def test_the_statement_can_be_in_a_file(
    at: Kl, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (tmp_path / "q.sql").write_text("-- how many\nselect 1 as n;\n")
    assert at("query", "-f", "q.sql").lines == ["N", "1"]
    monkeypatch.setattr(sys, "stdin", io.TextIOWrapper(io.BytesIO(b"select 2 as n")))
    assert at("query", "-f", "-").lines == ["N", "2"]


def test_errors(at: Kl) -> None:
    assert at("query", "delete from resources").code == "query_refused"
    wrong = at("query", "select\n nope from resources")
    assert wrong.err.startswith('kl: query_failed: line 2, column 2: column "nope"')


def test_a_cut_table_is_a_failure(at: Kl) -> None:
    many = "select g from generate_series(1, 20000) as g"
    done = at("query", many)
    assert done.exit_code == 1
    assert len(done.out.splitlines()) == 10_001
    assert "showing only the first 10,000 rows; for all, add -format csv" in done.err
    assert at("query", many, "-allow-incomplete").exit_code == 0


@pytest.mark.variant
@pytest.mark.parametrize("place", ["sql", "http"], indirect=True)  # neither is a variant
def test_csv_and_json_are_complete(at: Kl) -> None:
    many = "select g, repeat('é', 1000) as text from generate_series(1, 10500) as g"  # 20 MiB
    rows = [[number, "é" * 1000] for number in range(1, 10_501)]
    done = at("query", many, "-format", "csv")
    assert (done.exit_code, done.err) == (0, "")
    assert done.lines == ["g,text", *(f"{number},{text}" for number, text in rows)]
    result = at("query", many, "-json").json
    assert (result["row_count"], result["truncated"]) == (10_500, False)
    assert result["rows"] == rows


def test_a_late_error_prints_no_row(at: Kl) -> None:
    done = at("query", "select 1 / (30000 - g) from generate_series(1, 30000) as g", "-format=csv")
    assert (done.exit_code, done.out) == (1, b"")
    assert "division by zero" in done.err


@pytest.fixture
def without_login(cli_database: Database) -> Iterator[Server]:
    """A server that has no login for queries."""
    with running_server(cli_database, KL_QUERY_URL="") as server:
        yield server


# without_login comes first: what it logs must not be taken for output of kl.
def test_without_a_login_nobody_can_ask(
    without_login: Server, kl: Kl, cli_database: Database, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("KL_DATABASE_URL", cli_database.conninfo())
    assert kl("query", "select 1").code == "query_door_closed"
    login = cli_database.conninfo("kl_query")
    assert kl("query", "--query-url", login, "select 1 as n").lines == ["N", "1"]
    url = f"{without_login.url}/v1/states/x"
    assert kl("query", "select 1", "--state-url", url).code == "query_door_closed"
