"""Seeded comparisons of concurrent edits of parents and children with the live services.

A lost removal is in no state, so only Vault and PostgreSQL can tell. After each round they must
have exactly the edits whose applies have succeeded. An apply that was stopped must succeed from an
updated checkout.

Each round has one kind of conflict. Any two consecutive seeds have all kinds.
"""

import copy
import os
import random
from contextlib import ExitStack

import pytest

from tests.support.modules.scoped_plans import kl
from tests.support.teams.branches import SKIP
from tests.support.teams.loose_parents import LooseCompany
from tests.support.teams.parents import prompting

pytestmark = [pytest.mark.slow, pytest.mark.costly]

FIRST_SEED = int(os.environ.get("KL_TEST_SEED", "1000"))
SEEDS = range(FIRST_SEED, FIRST_SEED + int(os.environ.get("KL_TEST_PARENT_SEEDS", "2")))
SAVE = "plan -changed -out=plan.log"
# The file of the parents, by that of their children.
PARENTS = {
    "members": "groups",
    "found_members": "groups",
    "grants": "roles",
    "literal_grants": "roles",
}


def attempt(engineer, line):
    done = kl(engineer.terraform).attempt(*line.split())
    return done.exit_code, done.out + done.err


def apply_saved(_company, engineers):
    """All save their plans. The first engineer applies last."""
    for engineer in engineers:
        engineer.kl(SAVE)
    return [attempt(engineer, "apply plan.log") for engineer in reversed(engineers)][::-1]


def apply_beside_a_prompt(_company, engineers):
    """The others apply while the first engineer reads the plan."""
    with prompting(engineers[0], "apply -changed") as approve:
        others = [attempt(engineer, SKIP) for engineer in engineers[1:]]
        return [approve(), *others]


def apply_at_once(company, engineers):
    """The others start while the first engineer's write to a group is on its way."""
    for engineer in engineers:
        engineer.kl(SAVE)
    with ExitStack() as stack:
        others = []
        with company.hanging(engineers[0], "apply plan.log"):
            for engineer in engineers[1:]:
                client = kl(engineer.terraform)
                others.append(
                    stack.enter_context(client.running("apply", "-lock-timeout=2m", "plan.log"))
                )
                company.wait_until_queued(*others)
        results = [running.finish() for running in others]
    return [(0, ""), *((done.exit_code, done.out) for done in results)]


def parent_and_child(chance, entries, children):
    child = chance.choice(list(entries[children]))
    return [(PARENTS[children], parent_of(child)), (children, child)]


def child_by_reference(chance, entries):
    return parent_and_child(chance, entries, chance.choice(["members", "grants"]))


def child_by_literal(chance, entries):
    return parent_and_child(chance, entries, "literal_grants")


def child_by_data_source(chance, entries):
    return parent_and_child(chance, entries, "found_members")


def new_key_and_shared_value(chance, entries):
    absent = [key for key, is_on in entries["apps"].items() if not is_on]
    return [("apps", chance.choice(absent)), ("defaults", "limit")]


def members_of_one_group(chance, entries):
    group = chance.choice(list(entries["groups"]))
    members = [
        (name, key)
        for name in ("members", "found_members")
        for key in entries[name]
        if parent_of(key) == group
    ]
    return chance.sample(members, 2)


def entries_of_an_unlisted_type(chance, entries):
    return [("labels", key) for key in chance.sample(list(entries["labels"]), 2)]


# The conflicts for apply_saved and apply_beside_a_prompt, and then the one for apply_at_once.
CONFLICTS = (
    ([child_by_reference, child_by_data_source], entries_of_an_unlisted_type),
    ([child_by_literal, new_key_and_shared_value], members_of_one_group),
)


def choose_rounds(chance, seed):
    """Return each schedule with a conflict."""
    in_sequence, overlapping = CONFLICTS[seed % len(CONFLICTS)]
    schedules = chance.sample([apply_saved, apply_beside_a_prompt], 2)
    rounds = [*zip(schedules, in_sequence, strict=True), (apply_at_once, overlapping)]
    return chance.sample(rounds, len(rounds))


def choose_edits(chance, entries, conflict):
    """Return two or three edits of different entries. The first two are in conflict."""
    chosen = conflict(chance, entries)
    if chance.random() < 0.7:
        others = [(name, key) for name in entries for key in entries[name]]
        chosen.append(chance.choice([each for each in others if each not in chosen]))
    return [(name, key, next_value(entries[name][key])) for name, key in chosen]


def may_outdate(applied, planned):
    """Return whether the apply of one edit may make the plan of another one stale."""
    (applied_file, applied_key, _), (planned_file, planned_key, planned_value) = applied, planned
    if {applied_file, planned_file} == {"apps", "defaults"}:
        return True
    is_same_parent = parent_of(applied_key) == parent_of(planned_key)
    if PARENTS.get(applied_file) == planned_file:
        return is_same_parent
    # The removal of a child depends on the whole block of its parents.
    is_removal = planned_value is False
    return PARENTS.get(planned_file) == applied_file and (is_same_parent or is_removal)


def parent_of(key):
    return key.partition("-")[0]


def next_value(value):
    if isinstance(value, bool):
        return not value
    return value + (1 if isinstance(value, int) else "x")


@pytest.mark.opentofu
@pytest.mark.parametrize("seed", SEEDS)
def test_the_services_have_exactly_the_applied_edits(folder, backend, vault, postgresql, seed):
    chance = random.Random(seed)
    company = LooseCompany(folder, backend, vault=vault, postgresql=postgresql)
    expected = copy.deepcopy(company.first_entries)

    for schedule, conflict in choose_rounds(chance, seed):
        edits = choose_edits(chance, expected, conflict)
        engineers = [company.engineer(*each) for each in named(edits)]
        results = schedule(company, engineers)
        story = (seed, schedule.__name__, conflict.__name__, edits, results)

        stopped = []
        for engineer, edit, (code, printed) in zip(engineers, edits, results, strict=True):
            name, key, value = edit
            if code == 0:
                expected[name][key] = value
                company.team.merge(engineer)
            else:
                assert "Saved plan is stale" in printed, story
                assert any(may_outdate(other, edit) for other in edits if other != edit), story
                stopped.append((engineer, name, key, value))
        assert company.live() == expected, story
        assert len(stopped) < len(edits), story

        for engineer, name, key, value in stopped:
            engineer.shell("git pull -q --rebase origin main")
            engineer.kl("apply -changed -auto-approve")
            company.team.merge(engineer)
            expected[name][key] = value
        assert company.live() == expected, story


def named(edits):
    return [(actor, *edit) for actor, edit in zip(("ann", "bob", "carol"), edits, strict=False)]
