"""What users save and type is read, and their text is printed as text."""

import csv
import io
import json
import shlex
import sys
import time
from pathlib import Path

import pytest

from cli.output import print_csv
from pyengine.client.refreshing.message import compose
from pyengine.client.refreshing.news import Finding, News
from pyengine.client.refreshing.summary import RefreshOutcome, RefreshSummary
from pyengine.text import times
from tests.support.states.documents import instance, resource, state

RED = "\x1b[31mred\x1b[0m"


def _cells(done):
    return list(csv.reader(io.StringIO(done.out.decode(), newline="")))


def test_raw_output_and_json_are_exact(at, put, name):
    put(state(outputs={"motd": {"type": "string", "value": f"{RED}\r\n"}}))
    assert at("output", "-state", name, "-raw", "motd").out == f"{RED}\r\n".encode()
    assert at("output", "-state", name, "-json", "motd").json == f"{RED}\r\n"
    assert b"\x1b" not in at("output", "-state", name).out


def test_csv_escapes_only_formulas(at):
    formulas = ["=1+1", "+A1", "-1+2", "@SUM(A1)", "\t=1", "\r=1"]
    others = ["-1", "+1.5e3", "-", "a=b", RED]
    sql = 'select -5 as "=n", ' + ", ".join(f"'{text}'" for text in formulas + others)
    headings, row = _cells(at("query", "-format", "csv", sql))
    assert (headings[0], row) == ("'=n", ["-5", *(f"'{text}" for text in formulas), *others])
    assert _cells(at("query", "-format", "csv", "-exact", sql))[1] == ["-5", *formulas, *others]


def test_csv_sends_no_control_characters_to_a_terminal(capfd, monkeypatch):
    monkeypatch.setattr(sys.stdout, "isatty", lambda: True)
    print_csv(["a"], [[RED]])
    assert capfd.readouterr().out == "a\n\\x1b[31mred\\x1b[0m\n"


def test_webhook_text_is_escaped_and_bounded():
    findings = [Finding('a.b["<!channel>\n&"]'), Finding("a.c", change="🌍" * 9000)]
    drifted = [News(RefreshOutcome(RefreshSummary(f"s{no}")), findings) for no in range(500)]
    text, covered = compose(["@all`"], drifted, ["500 of 501 states covered"])
    first, _, third, *rest, last, coverage = text.splitlines()
    assert coverage == "500 of 501 states covered"
    assert first.startswith("Could not refresh `@all'`;")
    assert third.startswith('- s0: a.b["&lt;!channel&gt;\\n&amp;"]')
    assert sum(len(news.findings) for news in covered) == 1 + len(rest)
    assert last == f"{999 - len(rest)} more findings will follow in the next message; see kl drift"
    assert len(text.encode()) < 40_000


@pytest.mark.variant
def test_a_printed_command_can_be_pasted(at, put, name, monkeypatch, tmp_path):
    put(state(), state=f"{name} it's")
    Path("my dir").mkdir()
    directory = "-chdir=my dir"
    [line] = at(directory, "delete", f"{name} it's", "-yes").lines
    words = shlex.split(line.partition(": kl ")[2])
    assert words == [directory, "undelete", f"{name} it's"]
    monkeypatch.chdir(tmp_path)
    assert at(*words).exit_code == 0


@pytest.mark.variant
@pytest.mark.parametrize("encoding", ["utf-8-sig", "utf-16"])
def test_files_saved_on_windows(at, put, name, encoding):
    document = state(1, resource(), outputs={"city": {"type": "string", "value": "Zürich"}})
    put(json.dumps(document, indent=1, ensure_ascii=False).replace("\n", "\r\n").encode(encoding))
    assert at("state", "pull", name).json == document
    Path("a").write_text("select 'ü'\r\n", encoding)
    assert at("query", "-f", "a", "-json").json["rows"] == [["ü"]]
    Path("a").write_text('{"retries": 3}\r\n', encoding)
    at("provider", "configure", "acme/none", "-state", name, "-from-json", "a")
    assert at("provider", "get", "acme/none", "-state", name).json == {"retries": 3}


@pytest.mark.variant
@pytest.mark.parametrize("command", ["show", "history", "rm"])
def test_an_address_that_lost_its_quotes(at, put, name, command):
    put(state(1, resource("k", instance(index_key="eu"))))
    done = at("state", command, "-state", name, "terraform_data.k[eu]")
    assert """'terraform_data.k["eu"]'""" in done.err


@pytest.mark.parametrize(
    ("content", "cause"),
    [
        (b'{"format_version": "1.0", "values": {}}', "terraform show -json"),
        (b'{"version": 3, "backend": {"type": "http"}}', "backend record"),
    ],
)
def test_pushing_the_wrong_kind_of_file(here, name, content, cause):
    Path("a").write_bytes(content)
    assert cause in here("state", "push", "a", "-state", name).err


def test_invalid_json_is_located_but_not_quoted(here):
    Path("a").write_bytes(b'{\n"key": "s3cret",}')
    done = here("provider", "configure", "acme/none", "-state", "x", "-from-json", "a")
    assert "line 2 column" in done.err
    assert "s3cret" not in done.err


@pytest.mark.variant
@pytest.mark.parametrize("comment", ["-- note\n", "--a=b\r\n", "--\n"])
def test_a_query_may_begin_with_a_comment(at, comment):
    assert at("query", f"{comment}select 1", "--json").json["rows"] == [[1]]


@pytest.fixture
def _los_angeles():
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("TZ", "PST8")
        time.tzset()
        yield
    time.tzset()


@pytest.mark.variant
@pytest.mark.usefixtures("_los_angeles")
def test_a_date_is_local_midnight(at, put, name, place):
    put(state(1), state(2), state(3))
    with place.database.connect("postgres") as conn:  # at 21:00, 03:00 and 09:00 UTC
        conn.execute(
            "update kl_internal.state_versions set created_at = timestamptz '2020-12-24 15:00Z'"
            " + version_no * interval '6h' where state_id = kl.state_id(%s)",
            (name,),
        )

    def serial(version):
        return at("state", "pull", name, "-version", version).json["serial"]

    for form in ("2020-12-25", "2020-12-25 00:00", "2020-12-24t19:00:00.5"):
        assert serial(form) == 2
    assert serial("2020-12-25T00:00Z") == 1


@pytest.mark.parametrize("text", ["2020-12-24 7:00 PM", "2020-12-25 0:00", "2020-02-30"])
def test_a_time_that_is_not_iso_is_refused(text):
    with pytest.raises(ValueError, match="; use "):
        times.parse_local_time(text)


@pytest.mark.parametrize("text", ["20201225", "2020-12-25-01", "2020-12-25-tested", "previous"])
def test_a_serial_or_a_tag_is_not_a_time(text):
    assert times.parse_local_time(text) is None


def test_durations():
    typed = ["90", "5m", "1h30m", "1.5h", " 2 Minutes ", "500ms", "0s"]
    assert list(map(times.parse_seconds, typed)) == [90, 300, 5400, 5400, 120, 1, 0]
    assert times.parse_interval("1y 6 months") == "1 years 6 months"


@pytest.mark.parametrize("text", ["", "90", "6m", "6 M", "-1d", "1,5d", "1.000d", "1d1d", "3 dais"])
def test_an_ambiguous_period_is_refused(text):
    with pytest.raises(ValueError, match="; use "):
        times.parse_interval(text)


@pytest.mark.parametrize("variable", ["TF_CLI_ARGS", "TF_CLI_ARGS_plan"])
def test_an_error_never_reads_as_changes(kl, monkeypatch, variable):
    assert kl("plan", "-changed", "-no-such-option").exit_code == 2
    monkeypatch.setenv(variable, "-no-color -detailed-exitcode=true")
    assert kl("plan", "-changed", "-no-such-option").exit_code == 1
