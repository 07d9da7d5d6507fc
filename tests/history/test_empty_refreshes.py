"""Readers skip the refreshes that found nothing, and answer as if they had read every version."""

from datetime import timedelta

import pytest

from tests.support.servers.service import running_server
from tests.support.states.histories import queue
from tests.support.states.refreshed_histories import RefreshedHistory, mirror_and_switch

pytestmark = pytest.mark.variant

_STATE_ID = "kl.state_id(%(name)s)"
_VERSIONS = f"""
    select
        version_no, created_at, serial, pruned, encrypted, source, run_id, (digest, rest_no)::text,
        is_mirror_refresh, kl_internal.compared_version(version)
    from kl_internal.state_versions as version
    where state_id = {_STATE_ID}
    order by version_no
"""
_COUNTED = """(
    select counted.*
    from kl_internal.state_versions as version,
        kl_internal.count_locations(version.state_id, version.version_no) as counted
)"""


@pytest.fixture(scope="module")
def server(newest_cluster):
    with newest_cluster.clone() as database, running_server(database) as server:
        yield server


def _internal(history, query):
    return history.server.superuser.execute(query, {"name": history.name}).fetchall()


def _index(history):
    _internal(
        history,
        f"select pg_advisory_xact_lock(kl_internal.filler_key({_STATE_ID})),"
        f" kl_internal.index_changes({_STATE_ID}, 'infinity')",
    )


def _check_cache(history):
    """The rows that were built step by step are those of a comparison of every version."""
    _index(history)
    for stored, computed in (
        ("kl_internal.change_index", "kl_internal.computed_changes"),
        ("kl_internal.location_counts", _COUNTED),
    ):
        query = f"select * from {{}} as found where state_id = {_STATE_ID} order by found"
        assert _internal(history, query.format(stored)) == _internal(
            history, query.format(computed)
        )


def _expected_history(history, versions):
    """Return version_no, from_version_no and versions of each row of kl.state_history."""
    tagged = {no for (no,) in history.own_rows("select version_no from kl.version_tags")}
    runs, listed_no, before = {}, 0, None
    for no, _, _, pruned, _, source, run_id, contents, *_ in versions:
        is_omitted = source == "refresh" and (contents, pruned) == before
        before = contents, pruned
        if not is_omitted or no in tagged or no == len(versions):
            _, from_no, count = runs.get(run_id or no, (no, listed_no, 0))
            runs[run_id or no] = no, from_no, count + no - listed_no
            listed_no = no
    return sorted(runs.values(), reverse=True)


def _check_readers(history):
    assert history.answer("select * from kl.verify_state(%(name)s)") == []
    versions = _internal(history, _VERSIONS)
    expected = _expected_history(history, versions)
    query = "select version_no, from_version_no, versions from kl.state_history(%(name)s, %(most)s)"
    for most in (None, 0, 1, 3):
        assert history.answer(query, most=most) == expected[:most]

    unmirrored_no = 0
    for no, _, _, pruned, *_, is_mirror_refresh, compared_no in versions:
        assert compared_no == unmirrored_no
        unmirrored_no = unmirrored_no if is_mirror_refresh else no
        assert history.backend.get(f"v{no}").is_success is not pruned

    resolve = "select kl.version_no(%(name)s, %(version)s)"
    for serial, no in {serial: no for no, _, serial, *_ in versions}.items():
        assert history.answer(resolve, version=str(serial)) == history.answer(
            resolve, version=f"v{no}"
        )

    gaps = "select cause from kl.inventory_gaps(%(moment)s) where state_name = %(name)s"
    for moment in history.moments()[1:]:
        no, _, _, pruned, encrypted, *_ = [each for each in versions if each[1] <= moment][-1]
        found = history.answer(resolve, version=moment.isoformat())
        assert found == [(None if pruned else no,)]
        causes = [("pruned",)] if pruned else [("encrypted",)] if encrypted else []
        assert history.answer(gaps, moment=moment) == causes


@pytest.mark.costly
@pytest.mark.parametrize("seed", [1, 2, 3])
def test_random_histories(server, seed):
    history = RefreshedHistory(server, f"random-{seed}", seed)
    for count, step in enumerate(history.steps()):
        step()
        history.refresh(times=history.random.randrange(4))
        _check_cache(history)
        if count % 9 == 8:
            _check_readers(history)


def test_the_first_refresh_after_a_switch_lists_the_drift_of_the_mirror(server):
    history = RefreshedHistory(server, "mirrored")
    mirror_and_switch(history)
    changes = history.select("version_no, change", "resource_changes")
    assert changes == [(1, "added"), (7, "added"), (13, "changed")]
    _check_cache(history)
    _check_readers(history)


def test_a_time_finds_its_version_after_the_clock_was_set_back(server):
    history = RefreshedHistory(server, "clock")
    history.apply([queue("a", "1")], [queue("b", "2")])
    _internal(
        history,
        "update kl_internal.state_versions set created_at = created_at + interval '1 year'"
        f" where state_id = {_STATE_ID} and version_no = 2 returning version_no",
    )
    history.refresh(times=3)
    tomorrow = history.now() + timedelta(days=1)
    query = "select address from kl.resources_at(%(name)s, %(moment)s)"
    assert history.answer(query, moment=tomorrow) == [("aws_sqs_queue.b",)]
    _check_readers(history)


def test_neither_an_empty_refresh_nor_an_old_prune_is_indexed_again(server):
    history = RefreshedHistory(server, "nightly")
    history.apply([queue("a", "1")], [queue("a", "2")])
    history.refresh(times=5)
    history.prune(first_kept_no=5)
    _index(history)
    queued = f"select versions::text from kl_internal.queued_changes where state_id = {_STATE_ID}"
    with server.superuser.transaction():  # hides the queue from the server's filler
        _internal(
            history,
            "select kl.commit_refresh(%(name)s, run_id, '{}', '{}', 1)"
            " from kl.begin_refresh(%(name)s)",
        )
        assert _internal(history, queued) == []
        _internal(history, "select kl.prune_state(%(name)s, '0', true)")
        assert _internal(history, queued) == [("{[5,8)}",)]
    _check_cache(history)
    _check_readers(history)
