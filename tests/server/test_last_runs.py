"""kl.last_runs finds the run that last changed each object."""

import pytest

from tests.support.states.applied_state import COMMIT, MERGE, A, B, State


@pytest.fixture
def shop(backend):
    return State(backend)


@pytest.mark.parametrize("is_recorded", [True, False], ids=["now", "earlier release"])
def test_drift_that_a_run_only_stored_is_not_its_change(shop, is_recorded):
    shop.apply("ann", A, is_recorded=is_recorded, a=2)
    shop.apply("bob", B, is_recorded=is_recorded, a=3, b=None)
    assert shop.actors() == {A: "ann", B: "bob"}
    assert [row["source"] for row in shop.rows()] == [{} if is_recorded else None] * 2


def test_actors_differ_in_a_name_that_starts_with_an_at_sign(shop):
    shop.apply("@ann", A, a=2)
    assert [shop.rows(actor=name)[0]["is_own"] for name in ("@ann@host", "@bob")] == [True, False]


def test_refreshes_and_bookkeeping_do_not_hide_a_run(shop):
    shop.apply("ann", A, a=2)
    shop.write(source="refresh", a=3)
    shop.write(members={"dependencies": [B], "schema_version": 1})
    assert shop.actors() == {A: "ann"}


@pytest.mark.parametrize("status", ["committed", "failed"])
def test_an_update_of_only_unbound_tags_does_not_hide_a_run(shop, status):
    ann = shop.apply("ann", A, a=2)
    shop.apply("bob", A, retagged=["tags.by", "tags.commit"], status=status, a=3)
    unbound = ["tags.by", "tags.commit", "labels.by"]
    assert shop.actors(unbound_tags=unbound) == {A: "ann"}
    assert shop.actors(unbound_tags=["tags.by"]) == {A: "bob"}
    assert shop.actors() == {A: "bob"}
    changes = [{"address": A, "planned": {"size": 1}}]
    assert shop.call("mere_reverts", changes=changes, runs=[ann], unbound_tags=unbound) == [A]


def test_a_later_change_without_a_commit_protects_nothing(shop):
    shop.apply("ann", A, a=2)
    shop.write(a=3)
    assert shop.actors() == {}


def test_a_failed_run_counts_only_where_it_has_changed_something(shop):
    shop.apply("ann", A, a=2)
    shop.apply("bob", A, status="failed", b=2)
    assert shop.actors() == {A: "ann"}
    shop.apply("bob", A, status="failed", a=3)
    assert shop.actors() == {A: "bob"}


def test_an_object_is_found_at_the_address_that_it_moves_from(shop):
    shop.apply("ann", A, a=2)
    assert shop.actors(objects=[{"address": "terraform_data.c", "moved_from": A}]) == {
        "terraform_data.c": "ann"
    }


def test_blocks_stand_for_their_current_objects(shop):
    shop.apply("ann", A, a=2)
    shop.apply("bob", B, b=None)
    assert shop.actors(objects=[], blocks=[A, B]) == {A: "ann"}


def test_pruning_keeps_the_runs_unless_it_hides_another_write(shop):
    shop.apply("ann", A, a=None)
    shop.apply("bob", B, b=2)
    shop.write(source="refresh", b=3)
    shop.prune()
    assert shop.actors() == {A: "ann", B: "bob"}
    shop.write(b=4)
    shop.prune()
    assert shop.actors() == {A: "ann?", B: "bob?"}


def test_an_encrypted_state_has_only_uncertain_blocks(shop):
    shop.apply("ann", A)
    assert shop.actors(objects=[], blocks=[A, B]) == {A: "ann?"}


@pytest.mark.parametrize(
    ("run", "caller", "is_own"),
    [
        (("ann@laptop", False), ("ann@desktop", False), True),
        (("root@runner-1", True), ("runner@runner-2", True), True),
        (("root@runner-1", True), ("root@laptop", False), False),
        (("ann@laptop", False), ("bob@laptop", False), False),
    ],
)
def test_hosts_do_not_distinguish_actors(shop, run, caller, is_own):
    shop.apply(run[0], A, job=run[1], a=2)
    (row,) = shop.rows(actor=caller[0], is_unnamed_job=caller[1])
    assert row["is_own"] is is_own


def test_a_clean_plan_vouches_for_what_it_has_seen_unchanged(shop):
    shop.apply("ann", A, a=2)
    shop.apply("bob", B, b=2)
    assert shop.record_clean_plan(2) == [True]
    assert shop.call("clean_commits") == [MERGE]
    assert shop.actors() == {A: "ann", B: "bob"}
    assert shop.actors(clean_commits=[MERGE]) == {B: "bob"}

    shop.record_clean_plan(3, changed=[B])
    shop.record_clean_plan(3, planned=[A])
    assert shop.actors(clean_commits=[MERGE]) == {B: "bob"}
    shop.record_clean_plan(3, planned=[B])
    assert shop.actors(clean_commits=[MERGE]) == {}


def test_an_object_was_configured_if_a_plan_has_kept_it_since_its_last_change(shop):
    def configured(commit=MERGE):
        return shop.call("once_configured", addresses=[A, B, "terraform_data.c"], commits=[commit])

    assert shop.record_clean_plan(1, changed=[B]) == [True]
    shop.write(c=1)
    assert configured() == [A]
    assert configured(COMMIT) == []
    shop.write(source="refresh", a=2)
    assert configured() == [A]
    shop.write(a=None)
    shop.write(a=2)
    assert configured() == []
    shop.prune()
    assert configured() == []


def pull(number, repository="app"):
    return {"pull_request": {"number": number, "url": f"https://example.com/{repository}/{number}"}}


@pytest.mark.variant
@pytest.mark.parametrize(
    ("earlier", "later", "actor", "expected"),
    [
        (pull(1), pull(1), "bob", (True, True)),
        (pull(1), pull(2), "bob", (False, False)),
        (pull(1), pull(2), "ann", (False, True)),
        (pull(1), pull(1, "other"), "bob", (False, False)),
        (pull(1), {"job": "default"}, "bob", (False, False)),
        (pull(1), {"job": "default"}, "ann", (False, True)),
        ({}, pull(1), "ann", (True, True)),
        ({}, {"job": "default"}, "bob", (False, False)),
        ({"job": "default"}, {"job": "default"}, "bob", (False, True)),
        ({"job": "default"}, {"job": "unknown"}, "bob", (False, False)),
        ({"job": "branch"}, {"job": "branch"}, "bob", (False, False)),
        (pull(1), None, "ann", (False, True)),
    ],
)
def test_whose_run_it_is(backend, earlier, later, actor, expected):
    applied = State(backend)
    applied.apply("ann", A, source={"work": earlier}, a=2)
    (run,) = applied.rows(actor=actor, work=later)
    assert (run["is_own"], run["only_warns"]) == expected


@pytest.mark.parametrize("work", [{"pull_request": {"number": "7"}}, {"job": "default"}])
def test_a_caller_that_names_no_work_may_be_another_pull_request(backend, work):
    applied = State(backend)
    applied.apply("bot", A, source={"work": work}, a=2)
    (run,) = applied.rows(actor="bot")
    assert not run["is_own"]


@pytest.mark.variant
def test_a_job_without_recorded_work_counts_for_the_default_branch(backend):
    applied = State(backend)
    applied.apply("runner", A, source={"base": COMMIT}, job=True, a=2)
    (run,) = applied.rows(work={"job": "default"})
    assert run["only_warns"]
