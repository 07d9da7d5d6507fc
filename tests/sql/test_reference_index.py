"""The index of references follows the cache, marks, deletions and privileges."""

import pytest

from tests.support.servers.writing import put
from tests.support.states.documents import ENCRYPTED, instance, resource, state
from tests.support.states.readers import marks
from tests.support.states.references import UUID, VPC, fill, make, references, rows, users

pytestmark = pytest.mark.slow


@pytest.fixture
def root(database):
    with database.connect("postgres") as conn:
        yield conn


@pytest.fixture
def linked(database):
    put(database, "owner", state(1, make("aws_vpc", id=VPC)))
    put(database, "user", state(1, make("thing", vpc=VPC)))
    return [("aws_vpc.a", "uses", "user", "thing.a", "vpc")]


@pytest.mark.variant
def test_the_cache_never_changes_the_result(database, root, linked):
    indexed = "select from kl_internal.identifier_cache where identifier is not null"
    assert not rows(root, indexed)
    assert users(root) == linked
    fill(root)
    assert len(rows(root, indexed)) == 2
    assert users(root) == linked
    root.execute("select kl.reset_cache('owner'), kl.reset_cache('user')")
    assert users(root) == linked
    fill(root)
    put(database, "user", state(2, make("thing", vpc="none")))
    assert users(root) == []


@pytest.mark.parametrize("side", ["owner", "user"])
def test_a_later_mark_hides_an_indexed_identifier(database, root, side):
    def document(serial, name, *sensitive):
        attribute = {"owner": "id", "user": "vpc"}[name]
        second = instance(
            {}, index_key=1, sensitive_attributes=marks(attribute) if sensitive else []
        )
        return state(serial, resource("a", instance({attribute: UUID}, index_key=0), second))

    for name in ("owner", "user"):
        put(database, name, document(1, name))
    fill(root)
    assert references(root)
    put(database, side, document(2, side, "marked"))
    for _ in range(2):
        assert references(root) == []
        assert rows(root, "select from resource_identifiers where state_name = %s", side) == []
        fill(root)


def test_deleted_states_are_no_users(root, linked):
    fill(root)
    root.execute("select kl.delete_state('user')")
    assert users(root) == []
    root.execute("select kl.undelete_state('user')")
    assert users(root) == linked


@pytest.mark.parametrize(
    "removal", [f"scrub_state('user', '{VPC}', true)", "prune_state('user', '0s', p_apply => true)"]
)
@pytest.mark.usefixtures("linked")
def test_scrub_and_prune_leave_no_copy(root, removal):
    fill(root)
    root.execute("select kl.delete_state('user')")
    root.execute(f"select kl.{removal}")
    assert rows(root, "select attribute from kl_internal.identifier_cache") == [("id",)]


@pytest.mark.usefixtures("linked")
def test_verify_finds_a_wrong_index(root):
    verify = "select address from kl.verify_state('user')"
    assert rows(root, verify) == []
    fill(root)
    assert rows(root, verify) == []
    root.execute("delete from kl_internal.identifier_cache where attribute = 'vpc'")
    assert rows(root, verify) == [("thing.a",)]


def test_a_caller_learns_only_that_some_states_are_hidden(database, root, linked):
    put(database, "user-vault", ENCRYPTED)
    unsearched = "select * from kl.unsearched_states('owner')"
    with database.connect("kl_query") as analyst:
        assert users(analyst) == linked
        assert len(references(analyst)) == 1
        assert rows(analyst, unsearched) == [("user-vault", "encrypted")]
    ((token,),) = rows(
        root, "select token from kl.create_token('t', '{state:read}', p_state_prefix => 'owner')"
    )
    with database.connect() as conn:
        conn.execute("select set_config('kl.token', %s, false)", (token,))
        assert users(conn) == []
        assert references(conn) == []
        assert rows(conn, "select state_name from resource_identifiers") == [("owner",)]
        assert rows(conn, unsearched) == [(None, "not visible to this caller")]


def test_a_state_whose_strings_are_all_masked_is_unsearched(database, root, linked):
    marked = make("thing", "a", "managed", {"sensitive_attributes": marks("id")}, id="x", vpc="y")
    put(database, "marked", state(1, marked))
    put(database, "old", state(1, make("thing", id="x", vpc=VPC), terraform_version="1.5.7"))
    assert users(root) == linked
    assert rows(root, "select * from kl.unsearched_states('owner')") == [("old", "masked")]
