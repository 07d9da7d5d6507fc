"""kl.inventory_gaps names the same states, whichever database has them."""

import re

import pytest

from tests.support.servers.placing import move_environment, run_kld
from tests.support.servers.service import running_server
from tests.support.states.documents import resource, state

ENCRYPTED = {"serial": 2, "meta": {}, "encrypted_data": "AAAA", "encryption_version": "v0"}


@pytest.mark.costly
def test_gaps_after_a_move(newest_cluster):
    with (
        newest_cluster.clone() as main,
        newest_cluster.empty_database() as away,
        running_server(main) as server,
    ):
        run_kld(main, "workspace", "create", "acme")
        far = re.search(r"ws_\w+/env_\w+", run_kld(main, "environment", "create", "acme", "far"))[0]
        prefixes = ("near-", f"{far}/far-")
        moments = []
        for serial in (1, 2, 3):
            for prefix in prefixes:
                plain = state(serial, resource(f"r{serial}"))
                hidden = ENCRYPTED | {"lineage": plain["lineage"]} if serial == 2 else plain
                for name, document in (("whole", plain), ("pruned", plain), ("hidden", hidden)):
                    server.backend(prefix + name).post(document).raise_for_status()
            moments += server.rows("select clock_timestamp()")[0]
        for prefix in prefixes:
            server.call("prune_state", state=f"{prefix}pruned", keep="0 seconds", apply=True)

        def gaps():
            query = "select state_name, cause from kl.inventory_gaps(%(moment)s)"
            return [dict(server.rows(query, moment=moment)) for moment in moments]

        def warning():
            query = f"select from inventory_gaps('{moments[0]}')"
            (text,) = server.client.post("/v1/query", json={"sql": query}).json()["warnings"]
            return text.partition("these states: ")[2]

        named = f"{far}/far-pruned (pruned), near-pruned (pruned)"
        assert warning() == named
        pruned = {"far-pruned": "pruned", "near-pruned": "pruned"}
        expected = [pruned, pruned | {"far-hidden": "encrypted", "near-hidden": "encrypted"}, {}]
        assert gaps() == expected
        move_environment(main, "acme/far", away)
        with away.connect("postgres") as conn:
            assert conn.execute("select count(*) from kl.states").fetchall() == [(3,)]
        assert gaps() == expected
        assert warning() == named
        server.backend(f"{far}/far-pruned").delete().raise_for_status()
        assert warning() == named
