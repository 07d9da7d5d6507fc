"""kl.verify_state finds rows that were changed, lost or added behind its back."""

from collections.abc import Iterator

import pytest

from tests.support.servers.clusters import Cluster, Connection, Database
from tests.support.servers.writing import put
from tests.support.states.documents import ENCRYPTED, instance, resource, state

_OBJECT = "the content does not match its digest"
_OLD = "where address = 'terraform_data.a' and closed_no = 2"
_COUNT = "the version has missing or extra objects"


def _damage(conn: Connection) -> list[tuple[int, str | None, str]]:
    query = "select v.version_no, v.address, v.problem from kl.verify_state('s') as v order by 1, 2"
    return conn.execute(query.encode()).fetchall()


@pytest.fixture(scope="module")
def sound(cluster: Cluster) -> Iterator[Database]:
    """A database with a state of three versions."""
    old = instance({"id": "old"}, dependencies=["terraform_data.b"])
    outputs = {"o": {"value": 1, "type": "number"}}
    with cluster.clone() as database:
        put(
            database,
            "s",
            state(1, resource("a", old), resource("b"), outputs=outputs),
            state(2, resource("a"), resource("b")),
            ENCRYPTED,
        )
        yield database


def test_what_kilolock_wrote_is_sound(sound: Database) -> None:
    with sound.connect() as server:
        assert _damage(server) == []


# A change behind the back of Kilolock, and what kl.verify_state finds.
DAMAGE = {
    f"update kl_internal.objects set body = '{{}}' {_OLD}": [(1, "terraform_data.a", _OBJECT)],
    f"delete from kl_internal.objects {_OLD}": [(1, None, _COUNT), (2, None, _COUNT)],
    f"update kl_internal.objects set closed_no = 3 {_OLD}": [(2, None, _COUNT), (3, None, _COUNT)],
    "delete from kl_internal.objects where address = 'output.o'": [
        (1, None, _COUNT),
        (2, None, _COUNT),
    ],
    "delete from kl_internal.dependency_sets": [
        (1, "terraform_data.a", "the list of dependencies is missing")
    ],
    "update kl_internal.dependency_sets set dependencies = '[]'": [
        (1, None, "a list of dependencies does not match its digest")
    ],
    "update kl_internal.blocks set provider = 'x' where name = 'b'": [
        (1, "terraform_data.b", "the resource block does not match its digest")
    ],
    "delete from kl_internal.state_versions where version_no = 1": [
        (1, None, "the version is missing")
    ],
    "update kl_internal.encrypted_chunks set bytes = 'x'": [
        (3, None, "the encrypted document does not match its digest")
    ],
}


@pytest.mark.parametrize("change", DAMAGE)
def test_damage_is_found_and_placed(sound: Database, change: str) -> None:
    with sound.rolled_back("postgres") as root:
        root.execute(change.encode())
        assert _damage(root) == DAMAGE[change]
