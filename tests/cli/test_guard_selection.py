"""Which guards judge each kind of request. No entrance chooses them itself."""

from dataclasses import replace

import pytest

from pyengine.client.configuration.syntax.addresses import parse_target
from pyengine.client.planning.guards import judging
from pyengine.client.planning.guards.judging import Case, Step, judge, select_guards
from pyengine.client.planning.guards.verdict import Entrance, Guard, Objection
from pyengine.client.planning.request import Request

PLAN = Request("plan", [])
APPLY = Request("apply", [], will_apply=True, is_approved=True)
RECURSIVE = {"changed": True, "is_recursive": True}
DESTROY = {**RECURSIVE, "flags": ["-destroy"]}

LINKS = "CONFLICT MOVED_HERE IN_USE"
NAMED = "OUTSIDE_SCOPE REVERT INCOMPLETE"
CHANGED = "REVERT REMOVED_BLOCK LOCKED_BLOCK WRONG_ACCOUNT"


def case_of(invocation, request, step=None, **facts):
    case = Case()
    vars(case).update(invocation=invocation, request=request, step=step, **facts)
    return case


def names(case):
    return " ".join(guard.name for guard in select_guards(case))


@pytest.mark.parametrize(
    ("given", "expected"),
    [
        (replace(PLAN, is_plain=True), f"POLICY REVERT {LINKS}"),
        (replace(PLAN, files=["a.tf"]), f"POLICY {NAMED} {LINKS}"),
        (replace(PLAN, changed=True, will_apply=True), f"POLICY {CHANGED} {LINKS}"),
        (replace(APPLY, is_plain=True), f"REVERT POLICY {LINKS}"),
        (replace(APPLY, targets=[parse_target("a.b")]), f"{NAMED} POLICY {LINKS}"),
        (
            replace(APPLY, changed=True, skip_reverts=True),
            f"NOT_SKIPPED {CHANGED} OVERLAP POLICY {LINKS}",
        ),
        (replace(APPLY, changed=True), f"{CHANGED} OVERLAP POLICY {LINKS}"),
        (replace(APPLY, changed=True, is_approved=False), f"{CHANGED} OVERLAP POLICY {LINKS}"),
    ],
)
def test_the_guards_of_one_root_module(invocation, given, expected):
    assert names(case_of(invocation, given)) == expected


@pytest.mark.parametrize(
    ("entrance", "first"), [(Entrance.SAVED_PLAN, "REVERT POLICY"), (Entrance.CHECK, "POLICY")]
)
def test_the_guards_of_a_plan_from_elsewhere(invocation, entrance, first):
    case = case_of(invocation, Request("apply", []), entrance=entrance)
    assert names(case) == f"{first} {LINKS}"


@pytest.mark.parametrize(
    ("given", "expected"),
    [
        (replace(PLAN, **RECURSIVE), ["", CHANGED, "", f"{LINKS} POLICY"]),
        (replace(PLAN, **DESTROY), ["", CHANGED, "STILL_READ LOOKED_UP", f"{LINKS} POLICY"]),
        (
            replace(APPLY, **RECURSIVE),
            ["", f"{CHANGED} OVERLAP PENDING_IMPORT {LINKS} POLICY", "", ""],
        ),
        (
            replace(APPLY, **DESTROY, has_review=True),
            [
                "OTHER_INPUTS STILL_READ",
                f"{CHANGED} OVERLAP UNREVIEWED PENDING_IMPORT {LINKS} LOOKED_UP POLICY",
                "",
                "",
            ],
        ),
    ],
)
def test_the_guards_at_each_step_of_many_roots(invocation, given, expected):
    assert [names(case_of(invocation, given, step)) for step in Step] == expected


def test_every_guard_has_a_check():
    assert list(judging.CHECKS) == list(Guard)


def test_a_missing_fact_is_an_error(invocation):
    with pytest.raises(AttributeError, match="Case has no result of policies"):
        judge(case_of(invocation, replace(PLAN, is_plain=True)))


def test_a_recursive_request_cannot_be_judged_as_a_single_root(invocation):
    with pytest.raises(ValueError, match="in steps"):
        judge(case_of(invocation, replace(APPLY, **RECURSIVE)))


def test_an_objection_that_no_guard_weighs_is_an_error(invocation):
    objection = Objection(Guard.OUTSIDE_SCOPE, "needs b.tf")
    with pytest.raises(ValueError, match="would pass over"):
        judge(case_of(invocation, replace(APPLY, changed=True), objection=objection))


@pytest.mark.parametrize(
    ("flags", "will_apply", "refreshes"),
    [([], True, True), ([], False, False), (["-refresh=false"], True, False)],
)
def test_the_engine_decides_whether_a_plan_refreshes(flags, will_apply, refreshes):
    request = Request("plan", flags, changed=True).for_one_root("plan", will_apply=will_apply)
    assert request.refreshes is refreshes
