"""Which unmanaged objects are ignored, how they are masked, and which are news."""

import pytest
from psycopg.types.json import Jsonb

from tests.support.clouds.listing import (
    LOGS,
    REGION,
    found,
    let_time_pass,
    list_logs,
    log_group,
    names,
    remove_everything,
    run_listing,
    tagged,
)
from tests.support.states.findings import Team


@pytest.fixture
def team(service):
    """A state that manages the log group app."""
    made = Team(service.backend())
    made.apply(log_group("app"))
    yield made
    remove_everything(service)


def test_built_in_rules_set_aside_what_aws_and_controllers_create(service, team):
    groups = [
        "/aws/lambda/a",
        tagged("stack", {"aws:cloudformation:stack-name": "shop"}),
        tagged("cluster", {"kubernetes.io/cluster/prod": "owned"}),
        tagged("shared", {"kubernetes.io/cluster/prod": "shared"}),
        tagged("launched", {"aws:ec2launchtemplate:id": "lt-1"}),
    ]
    roles = ["OrganizationAccountAccessRole", "app-Prod-S3FullAccess"]
    run_listing(
        team.backend,
        found(LOGS, "app", *groups),
        found("aws_security_group", ("sg-1", "default")),
        found("aws_iam_role", *roles, region="global"),
    )
    assert names(service) == ["app-Prod-S3FullAccess", "launched", "shared"]
    assert len(names(service, all=True)) == 8


def test_tags_are_masked_also_in_names_and_for_rules(service, team):
    url = "postgres://app:huntersunshine@db/x"
    run_listing(
        team.backend,
        found(LOGS, "app", tagged("hand", {"password": "huntersunshine", "team": "data"})),
        found("aws_instance", ("i-1", f"{url} (i-1)", {"Name": url})),
        found("aws_iam_user", "u", region="global"),
    )
    assert dict(service.rows("select name, tags from kl.unmanaged")) == {
        "hand": {"password": "(sensitive value)", "team": "data"},
        "i-1": {"Name": "(sensitive value)"},
        "u": None,
    }
    assert service.call("ignore_unmanaged", tag="password=hunter*", reason="a guess") == 0


@pytest.mark.variant
def test_a_token_in_a_tag_is_hidden_also_in_a_stored_listing(service, team):
    tags = {"Build": "ghp_k7Qx9Lm2Vb8Rt4Zp6Hn3", "Team": "data"}
    shown = [({"Build": "(sensitive value)", "Team": "data"},)]
    list_logs(team, tagged("hand", tags))
    assert service.rows("select tags from kl.unmanaged") == shown

    with service.database.connect("postgres") as admin:  # as an earlier release has left it
        admin.execute("update kl_internal.unmatched_objects set tags = %s", [Jsonb(tags)])
        admin.execute("select kl_internal.mask_stored_listings()")
    assert service.rows("select tags from kl.unmanaged") == shown


@pytest.mark.variant
def test_a_scrub_reports_a_value_that_a_listing_has_stored(service, team):
    list_logs(team, tagged("hand", {"note": "leaked-value"}))
    query = "select place, address from kl.scrub_state(%(state)s, 'leaked-value', true)"
    assert service.rows(query, state=team.backend.name) == [("unmanaged", "hand")]


@pytest.mark.variant
@pytest.mark.parametrize(
    ("rule", "ignored"),
    [
        ({"type": LOGS, "name": "a_*"}, ["a_1"]),
        ({"type": "aws_*", "name": "i-1"}, ["debug"]),
        ({"type": "aws_instance", "name": "*"}, ["debug"]),
        ({"name": "100%"}, []),
        ({"tag": "team"}, ["a_1", "ab1"]),
        ({"tag": "team=d*"}, ["a_1"]),
        ({"tag": "tea"}, []),
    ],
)
def test_a_rule_selects_by_type_and_name_or_by_tag(service, team, rule, ignored):
    run_listing(
        team.backend,
        found(LOGS, "app", tagged("a_1", {"team": "data"}), tagged("ab1", {"team": "web"}), "1000"),
        found("aws_instance", ("i-1", "debug")),
    )
    assert service.call("ignore_unmanaged", **rule, reason="ours") == len(ignored)
    assert sorted({*names(service, all=True)} - {*names(service)}) == ignored
    assert service.call("remove_unmanaged_rule", **rule) == len(ignored)
    assert len(names(service)) == 4


def test_a_later_object_is_news_once_it_has_lasted_an_hour(service, team):
    def announce():
        rows = team.call("unmanaged_news")
        team.call("mark_unmanaged_announced", objects=rows)
        return [(row["name"], row["is_inherited"]) for row in rows]

    run_listing(team.backend, {"region": REGION, "type": LOGS})  # it fails
    assert announce() == []
    list_logs(team, "old", "/aws/noise")
    assert announce() == [("old", True)]
    list_logs(team, "old", "brief", "lasting")
    let_time_pass(service, "59 minutes")
    list_logs(team, "old", "brief", "lasting")
    let_time_pass(service, "1 day")
    assert announce() == []
    list_logs(team, "old", "lasting")
    assert announce() == [("lasting", False)]
    assert announce() == []
