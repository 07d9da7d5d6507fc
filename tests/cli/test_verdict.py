"""The verdict on a plan, and the manual's table of guards."""

from functools import partial
from pathlib import Path

import pytest

from cli.commands.apply import apply
from pyengine.client.applying.apply import apply_plan
from pyengine.client.checking.run import GivenPlans
from pyengine.client.conflicts.links import Link, Relation
from pyengine.client.planning.guards import judging
from pyengine.client.planning.guards.verdict import (
    RULES,
    Effect,
    Entrance,
    Guard,
    Objection,
    Verdict,
    weigh,
)
from pyengine.client.policies.report import Report

MANUAL = Path(__file__).parents[2] / "docs/plan-and-apply/guards.md"
PASSING = dict.fromkeys(Guard, lambda: None)


def table() -> str:
    entrances = "Prompt | No prompt | Saved plan | `kl check` | `kl plan` | `kl plan -out`"
    rows = [f"| The plan | Only with | {entrances} | Override |", "|---" * 9 + "|"]
    for guard in Guard:
        rule = RULES[guard]
        cells = [guard.value, ", ".join(f"`{flag}`" for flag in rule.only_with)]
        effects = map(rule.effect_at, Entrance)
        cells += ["" if effect is Effect.OFF else effect.name.lower() for effect in effects]
        cells.append(f"`{rule.override}`" if rule.override else "")
        rows.append(f"| {' | '.join(cells)} |")
    return "\n".join(rows)


def failing(*failed):
    return PASSING | dict.fromkeys(failed, lambda: "wrong")


def must_not_run():
    pytest.fail("a needless check has run")


def test_the_manual_has_the_table():
    assert f"\n\n{table()}\n\n" in MANUAL.read_text(), f"the table must be:\n{table()}"


def test_each_override_is_a_flag_of_apply():
    flags = {name for parameter in apply.params for name in parameter.opts}
    assert {rule.override for rule in RULES.values() if rule.override} <= flags


@pytest.mark.parametrize("entrance", Entrance)
def test_a_harmless_plan_has_no_objections(entrance):
    assert weigh(entrance, PASSING) == Verdict(None, [], [])


@pytest.mark.parametrize("entrance", Entrance)
def test_a_policy_stops_despite_other_overrides(entrance):
    overrides = ["-ignore-other-states", "-allow-removed", "-ignore-policy another"]
    verdict = weigh(entrance, failing(Guard.CONFLICT, Guard.POLICY), overrides)
    assert verdict.refusal == Objection(Guard.POLICY, "wrong")


def test_a_prompt_leaves_the_decision_to_the_user():
    verdict = weigh(Entrance.PROMPT, failing(Guard.WRONG_ACCOUNT, Guard.CONFLICT))
    assert verdict.refusal is None
    assert verdict.questions == [Objection(Guard.WRONG_ACCOUNT, "wrong")]
    assert verdict.warnings == [Objection(Guard.CONFLICT, "wrong")]


def test_a_plan_that_would_be_stopped_is_shown_but_not_saved():
    objection = Objection(Guard.REMOVED_BLOCK, "wrong")
    assert weigh(Entrance.PLAN, failing(objection.guard)) == Verdict(None, [], [objection])
    assert weigh(Entrance.PLAN_TO_SAVE, failing(objection.guard)).refusal == objection


def test_a_root_can_be_stopped_before_it_has_a_plan():
    checks = {Guard.STILL_READ: lambda: "read"}
    assert weigh(Entrance.PROMPT, checks).refusal.reason == "read"
    assert weigh(Entrance.PROMPT, checks, ["-ignore-other-states"]).refusal is None


def test_a_refused_plan_cannot_be_applied():
    verdict = weigh(Entrance.UNATTENDED, failing(Guard.POLICY))
    with pytest.raises(ValueError, match=r"Guard\.POLICY has refused"):
        apply_plan(None, None, None, None, None, [], verdict)


def test_a_check_runs_only_if_it_matters():
    checks = PASSING | {Guard.WRONG_ACCOUNT: must_not_run}
    assert weigh(Entrance.SAVED_PLAN, checks).refusal is None
    assert weigh(Entrance.UNATTENDED, checks, ["-accept-deletions"]).refusal is None
    checks[Guard.REMOVED_BLOCK] = lambda: "gone"
    assert weigh(Entrance.UNATTENDED, checks).refusal == Objection(Guard.REMOVED_BLOCK, "gone")


def test_an_entrance_cannot_omit_a_general_guard(invocation, monkeypatch):
    monkeypatch.setattr(judging, "CHECKS", {Guard.POLICY: lambda _: None})
    with pytest.raises(ValueError, match=r"no check for Guard\.CONFLICT"):
        judging.judge(GivenPlans(invocation, [], Report()))


@pytest.mark.parametrize("relation", Relation, ids=lambda relation: relation.name)
def test_where_a_link_stops(invocation, relation):
    applies = {Entrance.UNATTENDED, Entrance.SAVED_PLAN}
    exceptions = {
        Relation.USES: set(),
        Relation.NAMESAKE: set(),
        Relation.LEFT_BEHIND: set(),
        Relation.UNSEARCHED: set(),
        Relation.ARRIVED: applies,
    }
    case = GivenPlans(invocation, [Link(relation, "aws_vpc.main", "network")], Report())
    checks = {guard: partial(judging.CHECKS[guard], case) for guard in judging.select_guards(case)}

    stopping = {entrance for entrance in Entrance if weigh(entrance, checks).refusal}
    assert stopping == exceptions.get(relation, applies | {Entrance.CHECK})
    assert weigh(Entrance.UNATTENDED, checks, ["-ignore-other-states"]).refusal is None
