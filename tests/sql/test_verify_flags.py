"""kl.verify_state checks the derived columns on which history queries rely."""

import pytest

from tests.support.servers.placing import move_environment
from tests.support.servers.service import running_server
from tests.support.states.histories import queue
from tests.support.states.refreshed_histories import RefreshedHistory

_PROBLEMS = "select version_no, problem from kl.verify_state('s') order by 1"
_REPEAT = "the refresh is wrongly marked as having found nothing"
_SLICE = "the version and its refresh run disagree on whether a single slice was refreshed"
_PRUNED = "the state's list of pruned versions is wrong"

_VERSIONS = "update kl_internal.state_versions set"
_STATES = "update kl_internal.states set"
DAMAGE = {
    f"{_VERSIONS} is_changing_refresh = false": [(4, _REPEAT)],
    f"{_VERSIONS} is_slice_refresh = false": [(6, _SLICE)],
    f"{_VERSIONS} is_slice_refresh = true where version_no = 5": [(5, _SLICE)],
    f"{_STATES} pruned_versions = '{{}}'": [(1, _PRUNED)],
    f"{_STATES} pruned_versions = '{{[1,4)}}'": [(3, _PRUNED)],
    f"{_STATES} pruned_versions = '{{[1,3), [7,)}}'": [(7, _PRUNED)],
}


@pytest.fixture(scope="module")
def sound(newest_cluster):
    """A state with two pruned versions, a write, and three kinds of refresh."""
    with newest_cluster.clone() as database:
        with running_server(database) as server:
            history = RefreshedHistory(server, "s")
            for identifier in "123":
                history.apply([queue("a", identifier)])
            history.find_drift()
            history.refresh()
            history.backend.slice("part", "aws_sqs_queue.a")
            run_id = server.call("begin_refresh", state="s", slice="part")["run_id"]
            server.call(
                "commit_refresh", state="s", run_id=run_id, resources=[], gone=[], upgraded=[],
                checked=1,
            )  # fmt: skip
            history.prune(first_kept_no=3)
        yield database


@pytest.fixture
def root(sound):
    """A superuser's connection to a copy of that database."""
    with sound.cluster.clone(sound) as database, database.connect("postgres") as conn:
        yield conn


@pytest.mark.parametrize("change", DAMAGE)
def test_a_wrong_column_is_found(root, change):
    root.execute(change)
    assert root.execute(_PROBLEMS).fetchall() == DAMAGE[change]


@pytest.mark.variant
@pytest.mark.parametrize(
    "operation",
    [
        "select",
        "select kl.prune_state('s', '0', true)",
        "select kl.rollback_state('s', 'v3', p_apply => true)",
        """select kl.move_resources(
            's', '[{"address": "aws_sqs_queue.a", "to": "aws_sqs_queue.b"}]', p_apply => true
        )""",
        "select kl.delete_slice('s', 'part')",
        "select kl.delete_state('s'); select kl.undelete_state('s')",
    ],
)
def test_no_false_alarm(root, operation):
    root.execute(operation)
    assert root.execute(_PROBLEMS).fetchall() == []


@pytest.mark.variant
def test_no_false_alarm_after_a_purge(root):
    """kl.verify_state finds no deleted state, so this calls its helper."""
    query = """
        select kl_internal.is_purged(state.pruned_versions, state.version_no), damage.problem
        from kl_internal.states as state
        left join kl_internal.damaged_flags(state) as damage on true
    """
    root.execute("select kl.delete_state('s')")
    root.execute("select kl.prune_state('s', '0', true)")
    assert root.execute(query).fetchall() == [(True, None)]


@pytest.mark.costly
def test_no_false_alarm_after_a_move_between_databases(sound):
    with sound.cluster.clone(sound) as main, sound.cluster.empty_database() as away:
        move_environment(main, "default/default", away)
        move_environment(main, "default/default", None)
        with main.connect("postgres") as root:
            assert root.execute(_PROBLEMS).fetchall() == []
