"""The verdict on a plan, and the manual's table of guards."""

from pathlib import Path

import pytest

from cli.applying.guard import single_root_checks
from cli.commands.apply import apply
from cli.conflicts.links import Link, Relation
from cli.planning.verdict import RULES, Effect, Entrance, Finding, Guard, Verdict, judge
from cli.policies.report import Report

MANUAL = Path(__file__).parents[2] / "docs" / "plan-rules.md"
PASSING = dict.fromkeys(Guard, lambda: None)


def table() -> str:
    entrances = "Prompt | No prompt | Saved plan | `kl check` | `kl plan` | `kl plan -out`"
    rows = [f"| The plan | Only with | {entrances} | Override |", "|---" * 9 + "|"]
    for guard in Guard:
        rule = RULES[guard]
        cells = [guard.value, ", ".join(f"`{flag}`" for flag in rule.only_with)]
        cells += ["" if effect is Effect.OFF else effect.name.lower() for effect in rule.effects]
        cells.append(f"`{rule.override}`" if rule.override else "")
        rows.append(f"| {' | '.join(cells)} |")
    return "\n".join(rows)


def failing(*guards):
    return PASSING | dict.fromkeys(guards, lambda: "wrong")


def must_not_run():
    pytest.fail("a needless check has run")


def test_the_manual_has_the_table():
    assert f"\n\n{table()}\n\n" in MANUAL.read_text(), f"the table must be:\n{table()}"


def test_each_override_is_a_flag_of_apply():
    flags = {name for parameter in apply.params for name in parameter.opts}
    assert {rule.override for rule in RULES.values() if rule.override} <= flags


@pytest.mark.parametrize("entrance", Entrance)
def test_a_harmless_plan_has_no_findings(entrance):
    assert judge(entrance, PASSING) == Verdict(None, [], [])


@pytest.mark.parametrize("entrance", Entrance)
def test_a_policy_stops_despite_other_overrides(entrance):
    overrides = ["-ignore-other-states", "-allow-removed", "-ignore-policy another"]
    verdict = judge(entrance, failing(Guard.CONFLICT, Guard.POLICY), overrides)
    assert verdict.refusal == Finding(Guard.POLICY, "wrong")


def test_a_prompt_leaves_the_decision_to_the_user():
    verdict = judge(Entrance.PROMPT, failing(Guard.WRONG_ACCOUNT, Guard.CONFLICT))
    assert verdict.refusal is None
    assert verdict.questions == [Finding(Guard.WRONG_ACCOUNT, "wrong")]
    assert verdict.warnings == [Finding(Guard.CONFLICT, "wrong")]


def test_a_plan_that_would_be_stopped_is_shown_but_not_saved():
    finding = Finding(Guard.REMOVED_BLOCK, "wrong")
    assert judge(Entrance.PLAN, failing(finding.guard)) == Verdict(None, [], [finding])
    assert judge(Entrance.PLAN_TO_SAVE, failing(finding.guard)).refusal == finding


def test_a_root_can_be_stopped_before_it_has_a_plan():
    checks = {Guard.STILL_READ: lambda: "read"}
    assert judge(Entrance.PROMPT, checks, is_last=False).refusal.reason == "read"
    assert judge(Entrance.PROMPT, checks, ["-ignore-other-states"], is_last=False).refusal is None


def test_a_check_runs_only_if_it_matters():
    checks = PASSING | {Guard.WRONG_ACCOUNT: must_not_run}
    assert judge(Entrance.SAVED_PLAN, checks).refusal is None
    assert judge(Entrance.UNATTENDED, checks, ["-accept-deletions"]).refusal is None
    checks[Guard.REMOVED_BLOCK] = lambda: "gone"
    assert judge(Entrance.UNATTENDED, checks).refusal == Finding(Guard.REMOVED_BLOCK, "gone")


def test_an_entrance_cannot_omit_a_general_guard():
    with pytest.raises(ValueError, match=r"no check for Guard\.CONFLICT"):
        judge(Entrance.CHECK, {Guard.POLICY: lambda: None})


@pytest.mark.parametrize("relation", Relation, ids=lambda relation: relation.name)
def test_where_a_link_stops(relation):
    applies = {Entrance.UNATTENDED, Entrance.SAVED_PLAN}
    exceptions = {Relation.USES: set(), Relation.UNSEARCHED: set(), Relation.ARRIVED: applies}
    checks = single_root_checks(Report(), [Link(relation, "aws_vpc.main", "network")])

    stopping = {entrance for entrance in Entrance if judge(entrance, checks).refusal}
    assert stopping == exceptions.get(relation, applies | {Entrance.CHECK})
    assert judge(Entrance.UNATTENDED, checks, ["-ignore-other-states"]).refusal is None
