"""What kl unmanaged, kl drift, a query and the drift page show of unmanaged objects."""

import json

import pytest

from tests.support.clouds.listing import (
    ACCOUNT,
    LOGS,
    REGION,
    let_time_pass,
    list_logs,
    log_group,
    remove_everything,
    run_listing,
)
from tests.support.network.chat import running_chat
from tests.support.states.findings import AWS, Team

TYPES = (
    f"kl: only 29 types of AWS can be listed, and only in {REGION};"
    " 0 of 1 managed types have no list; the lists of aws_kms_key, aws_lambda_function,"
    " aws_s3_bucket, aws_secretsmanager_secret, aws_sqs_queue silently skip what the role may not"
    " read"
)
HOSTILE = '=cmd("${x}") <b>\x1b[31m'


@pytest.fixture
def team(service):
    made = Team(service.backend("of-the-url"))
    made.apply(log_group("app"))
    made.refresh()
    yield made
    remove_everything(service)


def test_the_newest_objects_come_first(at, service, team):
    list_logs(team, "old", "/aws/lambda/a")
    let_time_pass(service, "2 days")
    list_logs(team, "old", "/aws/lambda/a", "new")
    done = at("unmanaged")
    assert done.lines[0].split() == ["ACCOUNT", "REGION", "TYPE", "NAME", "FIRST", "SEEN"]
    assert done.lines[1].split()[:4] == [ACCOUNT, REGION, LOGS, "new"]
    assert done.lines[2].split()[3:] == ["old", "2d", "0h", "ago"]
    assert len(done.lines) == 3
    ignored, age, types = done.err.splitlines()
    assert ignored == "kl: rules ignore 1 object; add -all to see them"
    assert age.startswith("kl: the oldest results are from a listing ")
    assert types == TYPES
    assert at("unmanaged", "-all").lines[2].endswith("created by an AWS service")

    as_json = at("unmanaged", "-json")
    assert [row["name"] for row in json.loads(as_json.out)] == ["new", "old"]
    assert as_json.err.splitlines()[1:] == [TYPES]


@pytest.mark.variant
def test_an_empty_list_says_what_is_unknown(here, team):
    done = here("unmanaged", "-detailed-exitcode")
    assert (done.exit_code, done.lines) == (1, ["unmanaged objects are unknown"])
    assert f"{ACCOUNT} {REGION}, global: never listed" in done.err

    list_logs(team, "/aws/lambda/a")
    done = here("unmanaged", "-detailed-exitcode")
    assert done.exit_code == 0
    assert done.lines == ["0 unmanaged objects among the listed types and regions"]
    assert here("unmanaged", "-all", "-detailed-exitcode").exit_code == 0

    list_logs(team, "hand")
    assert here("unmanaged").exit_code == 0
    assert here("unmanaged", "-detailed-exitcode").exit_code == 2
    run_listing(team.backend, {"region": REGION, "type": LOGS})
    assert here("unmanaged", "-detailed-exitcode").exit_code == 1
    assert here("unmanaged", "-environment", "no/such", "-detailed-exitcode").exit_code == 1


def test_import_blocks_have_valid_and_distinct_names(here, team):
    list_logs(team, "/a/b", "a-b", "9", HOSTILE)
    text = here("unmanaged", "-import").out.decode()
    labels = [line.rpartition(".")[2] for line in text.splitlines() if line.startswith("  to =")]
    assert [label[:4] for label in labels] == ["a_b_", "_9", "cmd_", "a_b_"]
    assert len(set(labels)) == 4
    assert text.startswith(f"# Account {ACCOUNT}, {REGION}\n\nimport {{\n  to = {LOGS}.a_b_")
    assert r'  id = "=cmd(\"$${x}\") <b>\u001b[31m"' in text.splitlines()


@pytest.mark.variant
def test_names_stay_text(here, service, team):
    list_logs(team, HOSTILE)
    assert b"\x1b" not in here("unmanaged").out
    assert ",\"'=cmd(" in here("unmanaged", "-format", "csv").lines[1]
    page = service.client.get("/ui/drift").text
    assert "&lt;b&gt;" in page
    assert "1 object among the listed types and regions" in page
    assert "only 29 types of AWS can be listed" in page


def test_ignore_rules(at, team):
    list_logs(team, "tmp-1", "tmp-2", "hand")
    added = at("unmanaged", "ignore", LOGS, "tmp-*", "-reason", "scratch")
    assert added.lines == ["added the rule, 2 objects now ignored"]
    assert at("unmanaged", "ignore", "-tag", "by=cdk", "-reason", "x", "-json").json["objects"] == 0
    rules = at("unmanaged", "ignore", "-list", "-json").json
    assert [(rule["type"], rule["name"], rule["tag"]) for rule in rules] == [
        ("*", "*", "by=cdk"),
        (LOGS, "tmp-*", None),
    ]
    assert len(at("unmanaged").lines) == 2
    removed = at("unmanaged", "ignore", LOGS, "tmp-*", "-remove")
    assert removed.lines == ["removed the rule, 2 objects listed again"]
    assert "no such rule" in at("unmanaged", "ignore", LOGS, "tmp-*", "-remove").err
    assert "no listed type" in at("unmanaged", "ignore", "aws_s3", "a", "-reason", "x").err


@pytest.mark.parametrize(
    "line",
    [
        "unmanaged ignore aws_vpc -reason x",
        "unmanaged ignore aws_vpc a",
        "unmanaged ignore aws_vpc a -tag b -reason x",
        "unmanaged ignore -list -tag b",
        "unmanaged -import -json",
        "refresh prod -unmanaged -dry-run",
        "refresh prod -unmanaged-region us-east-1",
        "refresh prod -unmanaged -unmanaged-region us-east-1,us-west-2",
    ],
)
def test_wrong_usage(here, line):
    done = here(*line.split())
    assert (done.exit_code, done.err[:10]) == (2, "kl: usage:")


@pytest.mark.variant
def test_drift_has_one_line_and_keeps_its_exit_status(here, service, team):
    assert "unmanaged" not in here("drift").err
    assert "Nothing was listed, so they are unknown" in service.client.get("/ui/drift").text
    list_logs(team, "hand")
    done = here("drift", "-detailed-exitcode")
    assert done.exit_code == 0
    assert "kl: 1 unmanaged object among the listed types and regions; see kl unmanaged" in done.err
    run_listing(team.backend, {"region": REGION, "type": LOGS})
    assert "regions, but 1 list did not succeed; see kl unmanaged" in here("drift").err


@pytest.mark.variant
def test_a_query_is_told_what_was_not_looked_at(at, team):
    run_listing(team.backend, {"region": REGION, "type": LOGS})
    *warnings, failure = at("query", "select count(*) from unmanaged").err.splitlines()
    assert failure.startswith("kl: incomplete_result")
    assert len(warnings) == 2
    assert f"{LOGS} in {ACCOUNT} {REGION}: the last list failed" in warnings[0]
    assert "only 29 types" in warnings[1]


@pytest.mark.slow
def test_a_provider_that_cannot_start_is_a_gap_and_older_news_is_still_posted(here, service, team):
    list_logs(team)
    list_logs(team, "<!channel> @here")
    let_time_pass(service, "1 day")
    list_logs(team, "<!channel> @here")
    with running_chat() as (webhook, texts):
        done = here("refresh", team.backend.name, "-unmanaged", "-webhook", webhook)
        here("refresh", team.backend.name, "-unmanaged", "-webhook", webhook)
    assert f"kl: {team.backend.name}: cannot list {AWS}: " in done.err
    assert f"kl: {ACCOUNT} {REGION}, global: the last list failed" in done.err
    (text,) = texts
    assert f"- {ACCOUNT} {REGION}: {LOGS} `&lt;!channel&gt; @here`" in text.splitlines()
    assert "Not looked at: " in text
