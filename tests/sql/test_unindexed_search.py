"""A search for users takes apart only those unindexed objects that may contain an identifier."""

import pytest

from tests.support.servers.writing import put
from tests.support.states.documents import instance, resource, state
from tests.support.states.readers import marks

VPC = "vpc-0a1b2c3d4e5f60718"
GROUP = "/subscriptions/5b8e2a1c-7a0e-4c1d-9a55-1d2f3b4c5d6e/resourceGroups"
_TAKEN_APART = "select pg_stat_get_xact_function_calls('kl_internal.find_identifiers'::regproc)"


def things(*values):
    instances = [instance({"uses": value}, index_key=no) for no, value in enumerate(values)]
    return resource("a", *instances, type="thing")


def owners(kind, *identifiers):
    instances = [instance({"id": each}, index_key=no) for no, each in enumerate(identifiers)]
    return resource("a", *instances, type=kind)


def users(conn):
    return conn.execute("select address from kl.object_users('owner')").fetchall()


@pytest.fixture
def root(database):
    with database.connect("postgres") as conn:
        yield conn


@pytest.mark.variant
@pytest.mark.parametrize("is_cached", [True, False])
def test_other_objects_are_not_taken_apart(database, root, is_cached):
    put(database, "owner", state(1, owners("aws_vpc", VPC)))
    put(database, "user", state(1, things(VPC, *(f"vpc-{no:017}" for no in range(50)))))
    if not is_cached:
        root.execute("select kl.reset_cache('user')")
    with root.transaction():
        root.execute("set local track_functions = 'pl'")
        assert users(root) == [("thing.a[0]",)]
        # The owner, to learn its identifiers; then the owner and the user.
        assert root.execute(_TAKEN_APART).fetchone() == (3,)
        # The search leaves no filter behind.
        assert root.execute("select from kl.resource_identifiers").rowcount == 52


@pytest.mark.slow
@pytest.mark.parametrize("name", ["Net", "Büro-Ö", "100%_sure", "a\ttab", "{a b}"])
def test_unusual_identifiers_are_found(database, root, name):
    put(database, "owner", state(1, owners("azurerm_resource_group", f"{GROUP}/{name}")))
    put(database, "user", state(1, things(f"{GROUP.lower()}/{name}", f"{GROUP}/other")))
    assert users(root) == [("thing.a[0]",)]


@pytest.mark.variant
def test_more_identifiers_than_the_filter_takes(database, root):
    identifiers = [f"vpc-{no:017}" for no in range(501)]
    put(database, "owner", state(1, owners("aws_vpc", *identifiers)))
    put(database, "user", state(1, things(identifiers[-1], VPC)))
    assert users(root) == [("thing.a[0]",)]


@pytest.mark.parametrize("is_cached", [True, False])
def test_the_filter_cannot_confirm_a_secret(database, root, is_cached):
    secret = instance({"id": VPC, "password": "treetops"}, sensitive_attributes=marks("password"))
    put(database, "owner", state(1, resource("a", secret, type="aws_vpc")))
    if not is_cached:
        root.execute("select kl.reset_cache('owner')")
    with database.connect("kl_query") as analyst:
        for guess, rows in ((VPC, 1), ("treetop", 0)):
            analyst.execute("select set_config('kl.searched', %s, false)", [f"{{{guess}}}"])
            assert analyst.execute("select from kl.resource_identifiers").rowcount == rows
