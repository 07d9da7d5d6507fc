"""A search for users takes apart only those unindexed objects that may contain an identifier."""

import pytest

from tests.support.estates.measuring import fill_cache
from tests.support.servers.writing import put
from tests.support.states.documents import instance, resource, state
from tests.support.states.readers import marks

pytestmark = pytest.mark.variant

VPC = "vpc-0a1b2c3d4e5f60718"
GROUP = "/subscriptions/5b8e2a1c-7a0e-4c1d-9a55-1d2f3b4c5d6e/resourceGroups"
_TAKEN_APART = "select pg_stat_get_xact_function_calls('kl_internal.find_identifiers'::regproc)"
_CACHED_ROWS_READ = """
    select seq_tup_read + idx_tup_fetch from pg_stat_xact_all_tables
    where relid = 'kl_internal.resource_cache'::regclass
"""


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


def test_the_statistics_of_a_long_queue_cause_no_scan_of_the_cache(database, root):
    put(database, "owner", state(1, owners("aws_vpc", VPC)))
    put(database, "user", state(1, things(*[VPC] * 10, *range(990))))
    fill_cache(root)
    # A rebuild leaves such statistics until the queue is analyzed again.
    root.execute("""
        alter table kl_internal.cache_backlog set (autovacuum_enabled = false);
        select kl_internal.invalidate_objects(kl.state_id('user'), '{0}')
        from generate_series(1, 5000);
        analyze;
        delete from kl_internal.cache_backlog
    """)
    with root.transaction():
        [before] = root.execute(_CACHED_ROWS_READ).fetchone()
        assert len(users(root)) == 10
        [after] = root.execute(_CACHED_ROWS_READ).fetchone()
    assert after - before < 100
