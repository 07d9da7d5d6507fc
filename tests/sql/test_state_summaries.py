"""The stored accounts, regions and references by name never change a result."""

import pytest

from tests.support.servers.callers import act
from tests.support.servers.writing import put
from tests.support.states.documents import ENCRYPTED, instance, resource, state
from tests.support.states.readers import marks
from tests.support.states.references import fill, make, rows

pytestmark = pytest.mark.variant

ACCOUNT, OTHER_ACCOUNT = "111122223333", "444455556666"
BUCKET = make("aws_s3_bucket", id="treetop", bucket="treetop")
ACL = make("aws_s3_bucket_acl", id="acl", bucket="treetop")
LINKED = [("aws_s3_bucket_acl.a", "treetop")]
_STORED = """
    select account from kl_internal.location_cache
    union all
    select identifier from kl_internal.name_link_cache
    order by 1
"""


def queue(name="a", account=ACCOUNT):
    return make("aws_sqs_queue", name, id=name, arn=f"arn:aws:sqs:eu-west-1:{account}:{name}")


@pytest.fixture
def root(database):
    with database.connect("postgres") as conn:
        put(database, "app", state(1, BUCKET, ACL, queue()))
        fill(conn)
        yield conn


def shown(conn):
    """Return the location that the ACL gets from the other objects, and the references by name."""
    return (
        rows(conn, "select account, region from kl.inventory where type = 'aws_s3_bucket_acl'"),
        rows(conn, "select address, identifier from kl.name_references"),
    )


def settled(conn):
    """Return what is shown, which must be the same before and after the summary is stored."""
    before = shown(conn)
    fill(conn)
    assert shown(conn) == before
    assert rows(conn, "select v.* from kl.states as s, kl.verify_state(s.state) as v") == []
    return before


def test_a_summary_is_stored_and_follows_every_write(database, root):
    assert rows(root, _STORED) == [(ACCOUNT,), ("treetop",)]
    assert shown(root) == ([(ACCOUNT, "eu-west-1")], LINKED)
    put(database, "app", state(2, BUCKET, ACL, queue(), queue("b", OTHER_ACCOUNT)))
    assert settled(root) == ([(None, "eu-west-1")], LINKED)
    put(database, "app", state(3, ACL, queue("b", OTHER_ACCOUNT)))  # only removes objects
    assert settled(root) == ([(OTHER_ACCOUNT, "eu-west-1")], [])
    many = resource("many", *(instance(index_key=no) for no in range(250)))
    put(database, "app", state(4, BUCKET, ACL, many))  # stays in the backlog
    assert settled(root) == ([(None, None)], LINKED)


def test_a_server_that_requires_tokens_stores_summaries(database, root):
    root.execute("select kl.reset_cache('app')")
    with database.connect("kl_server") as filler, filler.transaction():
        act(filler, auth="database")
        fill(filler)
        assert rows(filler, "select state from kl.states") == []  # it has gained no permission
    assert rows(root, _STORED) == [(ACCOUNT,), ("treetop",)]
    assert rows(root, "select is_complete from kl.cache_progress") == [(True,)]


def test_a_new_mark_hides_a_stored_name(database, root):
    secret = {"sensitive_attributes": marks("id") + marks("bucket")}
    bucket = make("aws_s3_bucket", "a", "managed", secret, id="treetop", bucket="treetop")
    put(database, "app", state(2, bucket, ACL, queue()))
    assert settled(root) == ([(ACCOUNT, "eu-west-1")], [])
    assert rows(root, _STORED) == [(ACCOUNT,)]


def test_a_state_that_was_deleted_or_encrypted_gets_its_summary_back(database, root):
    expected = shown(root)
    root.execute("select kl.reset_cache('app'), kl.delete_state('app')")
    assert settled(root) == ([], [])
    assert rows(root, "select from kl_internal.summary_backlog") == []
    root.execute("select kl.undelete_state('app')")
    assert settled(root) == expected

    root.execute("select kl.reset_cache('app')")
    put(database, "app", ENCRYPTED)
    assert settled(root) == ([], [])
    put(database, "app", state(4, BUCKET, ACL, queue()))
    assert settled(root) == expected
    assert rows(root, _STORED) == [(ACCOUNT,), ("treetop",)]


@pytest.mark.parametrize(
    "removal", ["scrub_state('app', 'treetop', true)", "prune_state('app', '0s', p_apply => true)"]
)
def test_scrub_and_prune_leave_no_copy(root, removal):
    root.execute("select kl.delete_state('app')")
    root.execute(f"select kl.{removal}")
    assert rows(root, _STORED) == []


@pytest.mark.parametrize("count", [1, 250], ids=["cached at once", "left in the backlog"])
def test_a_prune_right_after_a_write_leaves_no_copy(database, root, count):
    added = resource("many", *(instance(index_key=no) for no in range(count)))
    put(database, "app", state(2, added, queue("b", OTHER_ACCOUNT)))
    root.execute("select kl.prune_state('app', '0s', p_apply => true)")
    for (table,) in rows(root, "select name from kl_internal.state_tables"):
        search = f"select t::text from kl_internal.{table} as t where t::text ~ %s"
        assert rows(root, search, f"treetop|{ACCOUNT}") == []
    assert settled(root) == ([], [])
    assert rows(root, _STORED) == [(OTHER_ACCOUNT,)]


@pytest.mark.parametrize("table", ["location_cache", "name_link_cache"])
def test_verify_finds_a_wrong_summary_and_its_advice_repairs_it(root, table):
    expected = shown(root)
    root.execute(f"delete from kl_internal.{table}")
    ((problem,),) = rows(root, "select problem from kl.verify_state('app')")
    assert "kl.reset_cache(STATE)" in problem
    root.execute("select kl.reset_cache('app')")
    assert settled(root) == expected


def test_a_limited_caller_sees_only_the_summaries_of_its_states(database, root):
    put(database, "shop", state(1, BUCKET, ACL, queue(account=OTHER_ACCOUNT)))
    ((token,),) = rows(
        root, "select token from kl.create_token('t', '{state:read}', p_state_prefix => 'shop')"
    )
    with database.connect() as conn:
        conn.execute("select set_config('kl.token', %s, false)", (token,))
        assert shown(conn) == ([(OTHER_ACCOUNT, "eu-west-1")], LINKED)
        fill(root)
        assert shown(conn) == ([(OTHER_ACCOUNT, "eu-west-1")], LINKED)
