"""Questions about the present read only a state's latest runs, versions and events.

Each test surrounds the row that decides with rows that a shortcut could mistake for it.
"""

import re
from uuid import uuid4

import pytest

from tests.support.states.documents import lock_info
from tests.support.states.findings import ANYWHERE, AWS, Team, aws, port

pytestmark = pytest.mark.slow

A, B = "x_thing.a", "x_thing.b"
SSH = f"ingress + tcp 22 {ANYWHERE}"


@pytest.fixture
def team(backend):
    team = Team(backend)
    team.apply(aws(A, size=1), aws(B, size=1))
    return team


def refresh(team, slice_name="", *, dry_run=False):
    run_id = team.call("begin_refresh", slice=slice_name, dry_run=dry_run)["run_id"]
    team.call(
        "commit_refresh", run_id=run_id, resources=[], gone=[], upgraded=[], checked=1,
        dry_run=dry_run, configured=[AWS],
    )  # fmt: skip
    return run_id


def fail(team, status="failed", **arguments):
    run_id = team.call("begin_refresh", **arguments)["run_id"]
    team.call("finish_refresh", run_id=run_id, status=status, error="no")


def age(team):
    """Move the state's past back by an hour, so that a running refresh counts as killed."""
    server, state_id = team.backend.server, team.call("state_id")
    for table, column in [
        ("refresh_runs", "renewed_at"),
        ("refresh_runs", "finished_at"),
        ("state_versions", "created_at"),
    ]:
        server.superuser.execute(
            f"update kl_internal.{table} set {column} = {column} - interval '1 hour'"
            " where state_id = %s",
            [state_id],
        )


def select(team, columns, view):
    query = f"select {columns} from kl.{view} where state_name = %(name)s order by 1"
    return team.backend.server.rows(query, name=team.backend.name)


def coverage(team):
    (row,) = team.call("last_refreshes")
    return row["coverage"]


def is_stale(team):
    rows = team.backend.server.call("stale_states")
    return team.backend.name in [row["name"] for row in rows]


@pytest.mark.variant
def test_the_last_ended_refresh_of_each_slice_decides_the_coverage(team):
    team.backend.slice("a", A)
    refresh(team, "a")
    refresh(team, dry_run=True)
    assert coverage(team) == "never refreshed"

    refresh(team)
    fail(team, dry_run=True)
    assert coverage(team) == "covered"
    fail(team, slice="a")
    assert coverage(team) == "failed"
    refresh(team, "a")
    assert coverage(team) == "covered"

    fail(team, "superseded")
    refresh(team, "a")
    refresh(team, dry_run=True)
    assert coverage(team) == "superseded"

    refresh(team)
    team.call("begin_refresh")
    assert coverage(team) == "covered"
    age(team)
    assert coverage(team) == "failed"
    refresh(team)
    assert coverage(team) == "covered"


def test_a_killed_refresh_is_not_running(team):
    team.call("begin_refresh")
    age(team)
    assert team.call("state_status")["refresh_runs"] == []
    assert is_stale(team)

    run_id = team.call("begin_refresh")["run_id"]
    assert [run["id"] for run in team.call("state_status")["refresh_runs"]] == [run_id]
    assert not is_stale(team)


def test_refreshes_of_one_slice_do_not_hide_that_of_the_state(team):
    team.backend.slice("a", A)
    team.backend.slice("b", B)
    whole = refresh(team)
    refresh(team, "a")
    of_a = refresh(team, "a")
    assert team.call("state_status")["last_refresh"]["id"] == whole
    assert select(team, "last_refresh_version_no", "freshness") == [(2,)]

    refresh(team, "b")
    assert team.call("last_refreshes")[0]["slices"] == ["a", "b"]
    assert team.call("state_status")["last_refresh"]["id"] == of_a


def test_a_success_ends_only_its_own_series_of_failures(team):
    team.backend.slice("a", A)
    fail(team)
    team.call("mark_failure_announced")
    fail(team)
    refresh(team, "a")
    refresh(team, dry_run=True)
    assert team.call("is_failure_announced")
    assert not team.call("is_failure_announced", slice="a")

    refresh(team)
    fail(team)
    assert not team.call("is_failure_announced")


def test_deleting_a_state_ends_only_its_open_drift(team):
    team.refresh(aws(A, size=2), aws(B, size=2))
    team.call("accept_drift", addresses=[A], reason="wanted")
    team.backend.delete().raise_for_status()

    ended = select(team, "address, settled_by, settled_at is not null", "drift_history")
    assert ended == [(A, "accepted", True), (B, "delete", True)]
    assert select(team, "address", "drift") == []


def test_the_drift_page_lists_the_last_acceptances_of_any_age(backend):
    team, ages = Team(backend), [0, 2, 3, 20, 30, 200, 300, 400, 500, 900, 1000]
    team.apply(*(aws(f"x_thing.r{days}", size=1) for days in ages))
    team.refresh(*(aws(f"x_thing.r{days}", size=2) for days in ages))
    for days in ages:
        team.call("accept_drift", addresses=[f"x_thing.r{days}"], reason=f"age-{days}")
    backend.server.superuser.execute(
        "update kl_internal.drift"
        " set settled_at = now() - substr(reason, 5)::int * interval '1 day' where state_id = %s",
        [team.call("state_id")],
    )

    page = backend.server.client.get("/ui/drift", params={"state": backend.name})
    assert [int(days) for days in re.findall(r">age-([0-9]+)<", page.text)] == ages[:10]


def test_a_state_stays_departed_until_a_write_other_than_a_refresh(team):
    for operation in ("migration source state", "OperationTypePlan"):
        lock = lock_info("moving") | {"Operation": operation}
        team.backend.lock(lock).raise_for_status()
        team.backend.unlock(lock).raise_for_status()
    team.call("record_export", location="backup.tfstate", serial=1000)
    team.refresh(aws(A, size=2))
    assert select(team, "slice", "departed_states") == [(None,)]

    team.apply(aws(A, size=3))
    refresh(team)
    assert select(team, "slice", "departed_states") == []


def test_an_invocation_may_be_longer_than_an_index_entry(team):
    invocation = "".join(uuid4().hex for _ in range(300))
    for result in ("not run", "failed"):
        info = {"invocation": invocation}
        team.call("record_apply_result", result=result, reason="no", info=info, actor="ci")
    assert select(team, "invocation_id, result", "apply_runs") == [(invocation, "failed")]


def test_the_health_check_finds_a_changed_object_of_the_current_version(team, service):
    team.apply(aws(A, size=2))
    refresh(team)
    command = f"kl verify {team.backend.name}"
    assert command not in [check["command"] for check in service.call("health_checks")]

    service.superuser.execute(
        "update kl_internal.objects set digest = gen_random_uuid()"
        " where state_id = %s and closed_no is null",
        [team.call("state_id")],
    )
    assert command in [check["command"] for check in service.call("health_checks")]


@pytest.fixture
def group(backend):
    """A team whose security group has a rule that no object owns yet."""
    team = Team(backend)
    team.apply(aws("aws_security_group.web", id=group_id(team), ingress=[port(22)], egress=[]))
    team.refresh()
    assert team.findings() == [SSH]
    return team


def group_id(team):
    return f"sg-{team.backend.name}"


def owner(team):
    return aws(
        "aws_vpc_security_group_ingress_rule.ssh", security_group_id=group_id(team),
        ip_protocol="tcp", from_port=22, to_port=22, cidr_ipv4=ANYWHERE,
    )  # fmt: skip


def test_an_owner_counts_once_its_state_is_undeleted(group, service):
    other = Team(service.backend())
    other.apply(owner(group))
    other.backend.delete().raise_for_status()
    group.refresh()
    assert group.findings() == [SSH]

    other.call("undelete_state")
    group.refresh()
    assert group.findings() == []


@pytest.mark.parametrize("ending", ["commit", "rollback"])
def test_an_owner_that_is_written_while_claims_are_indexed_counts(group, service, ending):
    other = Team(service.backend())
    other.apply(aws(A))
    with service.database.connect(autocommit=False) as indexing:
        indexing.execute("select kl.begin_refresh(%s)", [group.backend.name])
        other.apply(aws(A), owner(group))
        getattr(indexing, ending)()

    group.refresh()
    assert group.findings() == []
    assert service.rows("select count(*) from kl_internal.claim_backlog") == [(0,)]


def test_a_refresh_does_not_wait_for_another_that_indexes_claims(group, service):
    Team(service.backend()).apply(owner(group))
    with service.database.connect(autocommit=False) as indexing:
        other = service.backend()
        Team(other).apply(aws("aws_security_group.db", id="sg-2", ingress=[], egress=[]))
        indexing.execute("select kl.begin_refresh(%s)", [other.name])
        group.refresh()
        assert group.findings() == []


def test_the_latest_writes_expire_within_ten_minutes(team):
    query = "select kl.latest_writes(), extract(epoch from now())"
    [(writes, now)] = team.backend.server.rows(query)
    period = float(writes.partition(",")[0])
    assert 0 <= float(now) - period < 600
