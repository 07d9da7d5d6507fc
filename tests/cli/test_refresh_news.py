"""Which findings the webhook and the web UI show first."""

import re

import pytest

from pyengine.client.refreshing.message import compose
from pyengine.client.refreshing.news import Finding, News
from pyengine.client.refreshing.summary import RefreshOutcome, RefreshSummary
from tests.support.states.findings import ANYWHERE, Team, aws, port


@pytest.fixture
def team(service):
    return Team(service.backend())


def message(*teams):
    """Return the lines of findings, and record those that they cover."""
    news = [
        News(
            RefreshOutcome(RefreshSummary(f"s{no}")),
            [Finding(**row) for row in team.call("drift_news")],
        )
        for no, team in enumerate(teams)
    ]
    text, covered = compose([], news, [])
    for of_line in covered:
        ids = [finding.finding_id for finding in of_line.findings]
        teams[int(of_line.outcome.summary.state[1:])].call("mark_findings_announced", findings=ids)
    return text.splitlines()


def test_an_open_port_comes_before_the_changes_of_any_state(team, service):
    def logs(days):
        return [aws(f"aws_log.l{no:02}", days=days) for no in range(11)]

    def group(*ports):
        return aws("aws_security_group.web", id=team.backend.name, ingress=list(map(port, ports)))

    other = Team(service.backend())
    other.apply(*logs(0))
    other.refresh(*logs(30))
    team.apply(*logs(0), group())
    team.refresh(*logs(30)[:1], *logs(60)[1:2], group(22))
    assert message(other, team) == [
        "Changes outside Terraform in 2 states",
        f"- s1: aws_security_group.web ingress + tcp 22 {ANYWHERE}",
        "- s0: " + ", ".join(f"aws_log.l0{no}" for no in range(5)) + " and 6 more: days 0 → 30",
        "- s1: aws_log.l00, aws_log.l01: days",
    ]
    assert message(other, team) == []


@pytest.mark.variant
def test_the_next_message_names_what_did_not_fit(team):
    def thing(value):
        return aws("x_thing.a", **{f"field_{no:02}": value for no in range(32)})

    team.apply(thing(1))
    team.refresh(thing(2))
    _, *named, last = message(team)
    assert (len(named), last) == (
        30,
        "2 more findings will follow in the next message; see kl drift",
    )
    assert message(team)[1:] == [f"- s0: x_thing.a field_{no} 1 → 2" for no in (30, 31)]


@pytest.mark.variant
def test_the_page_has_a_section_for_tolerated_changes(team, service):
    def sections():
        page = service.client.get("/ui/drift", params={"state": team.backend.name}).text
        return re.sub("<wbr>", "", page).split("Tolerated changes")

    team.apply(aws("aws_autoscaling_group.a", desired_capacity=1, maximum=4))
    team.refresh(aws("aws_autoscaling_group.a", desired_capacity=2, maximum=40))
    team.sort(lambda start: start | {"maximum": 4})
    drift, tolerated = sections()
    assert ("maximum" in drift, "capacity" in drift) == (True, False)
    assert ("maximum" in tolerated, "capacity" in tolerated) == (False, True)

    team.refresh(aws("aws_autoscaling_group.a", desired_capacity=2, maximum=4))
    drift, tolerated = sections()
    assert "No drift, apart from tolerated changes." in drift
    assert "capacity" in tolerated
