"""Writers refuse an isolation level at which they would miss each other's locks."""

import psycopg
import pytest

from tests.support.servers.writing import put
from tests.support.states.documents import resource, state

WRITES = (
    """kl.lock_state('s', '{"ID": "late"}')""",
    "kl.unlock_state('s')",
    "kl.write_state('s', 2, '', '', '{}', '{}')",
    "kl.acquire_reservations('s', gen_random_uuid(), '[]')",
    "kl.remove_resources('s', '{terraform_data.a}', true)",
    "kl.create_slice('s', 'a', '{terraform_data.a}')",
    "kl.delete_state('s')",
    "kl.undelete_state('s')",
)


@pytest.mark.parametrize("level", ["repeatable read", "serializable"])
def test_an_old_snapshot_can_read_but_not_lock_or_write(database, level):
    put(database, "s", state(1, resource("a")))
    with database.connect("postgres") as first, database.connect("postgres") as late:
        late.execute(f"set default_transaction_isolation = '{level}'")
        with late.transaction():
            listed = late.execute("select address from kl.list_resources('s')").fetchall()
            assert listed == [("terraform_data.a",)]
            first.execute("""select kl.lock_state('s', '{"ID": "first"}')""")
            for call in WRITES:
                with pytest.raises(psycopg.Error, match="read committed"), late.transaction():
                    late.execute(f"select {call}")
        assert first.execute("select lock_id from kl.state_locks").fetchall() == [("first",)]
