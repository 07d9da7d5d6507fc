"""Release 0.14.2 read every version. Skipping those of empty refreshes gives the same answers."""

import asyncio

import httpx
import pytest

from pyengine import install
from tests.support.estates.measuring import fill_cache
from tests.support.project.releases import Checkout
from tests.support.servers.service import Server, running_server
from tests.support.states.histories import day, queue
from tests.support.states.refreshed_histories import RefreshedHistory, mirror_and_switch

pytestmark = pytest.mark.slow

RELEASE = "0519b36"
_NAMES = ("random", "mirrored", "again", "purged")
_VIEWS = (
    "select version_no, change, action, address, resource_id from kl.resource_changes",
    "select resource_id, account, age_known, valid_from, valid_to from kl.inventory_history",
    "select address, created_at, deleted_at, delete_version_no from kl.resource_history",
    "select address, first_seen_at, changed_at from kl.inventory",
    "select version_id, follows_unknown_history from kl.state_versions",
    "select cause, detail from kl.incomplete_states",
)
# That release listed and counted a move as a removal and an addition. opened and closed still do.
_DIFF = """
    select side.change, side.address
    from kl.diff_versions(%(name)s, 'previous', %(version)s) as diff
    cross join lateral (
        select replace(diff.change, 'moved', 'added'), diff.address
        union all
        select 'removed', to_jsonb(diff) ->> 'previous_address' where diff.change = 'moved'
    ) as side (change, address)
    order by side.address, side.change
"""
_CHANGE = "to_jsonb(change) - '{added, changed, removed, author, bypassed_policies}'::text[]"
_BY_REFERENCE = ("select kl.version_no(%(name)s, %(version)s)", _DIFF)


def _write_histories(server):
    random, mirrored, again, purged = (RefreshedHistory(server, name) for name in _NAMES)
    for step in random.steps():
        step()
        random.refresh(times=random.random.randrange(4))
    mirror_and_switch(mirrored)
    for is_first_copy in (True, False):
        again.import_version(7, day(1), [queue("a", "1")])
        again.import_version(8, day(2), [queue("a", "2")])
        again.refresh(times=2)
        if is_first_copy:
            again.prune(first_kept_no=2)
            again.delete()
    purged.edit()
    purged.refresh(times=2)
    purged.delete()
    server.call("prune_state", state="purged", keep="0s", apply=True)


def _answers(server):
    answers = {}
    for name in _NAMES:
        history = RefreshedHistory(server, name)
        answers |= {(name, view): history.own_rows(view) for view in _VIEWS}
        for arguments in ("", ", 4", ", 9, true"):
            query = f"select {_CHANGE} from kl.state_history(%(name)s{arguments}) as change"
            answers[name, query] = history.answer(query)
        for keep in ("0", "1 day"):
            query = f"select versions, first_kept_no from kl.prune_state(%(name)s, '{keep}')"
            answers[name, query] = history.answer(query)
        references = ["previous", "@1", "@999", "v0", "v999", "999999", "00000000", "nonsense"]
        for row in history.own_rows("select serial, left(id::text, 10) from kl.state_versions"):
            references += map(str, row)
        for moment in history.moments():
            references.append(moment.isoformat())
            query = "select * from kl.inventory_gaps(%(moment)s) as gap order by gap"
            answers[name, moment] = history.answer(query, moment=moment)
        for version in dict.fromkeys(references):
            answers[name, version] = [history.answer(q, version=version) for q in _BY_REFERENCE]
    return answers


def test_history_is_the_same_after_the_upgrade(newest_cluster, old_database, tmp_path):
    with newest_cluster.clone(old_database(newest_cluster, RELEASE)) as database:
        with (
            Checkout(RELEASE, tmp_path).serving(database) as url,
            httpx.Client(base_url=url, timeout=60) as client,
            database.connect("postgres") as superuser,
            database.connect() as conn,
        ):
            old = Server(url, database, client, superuser, conn)
            _write_histories(old)
            expected = _answers(old)

        asyncio.run(install.migrate(database.conninfo("postgres")))
        with running_server(database) as server:
            fill_cache(server.superuser)
            for question, answer in _answers(server).items():
                assert answer == expected[question], question
