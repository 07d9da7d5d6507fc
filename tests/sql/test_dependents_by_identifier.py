"""kl.blast_radius follows identifiers and outputs through any number of states."""

import pytest

from tests.support.servers.writing import put
from tests.support.states.documents import remote_state, state
from tests.support.states.references import fill, make, rows

pytestmark = pytest.mark.variant


def group(no, name="a", uses=None, needs=()):
    members = {"dependencies": list(needs)}
    return make("aws_security_group", name, "managed", members, id=own_id(no), peer=own_id(uses))


def own_id(no):
    return None if no is None else f"sg-{no:017x}"


def dependents(conn, start="s0"):
    query = "select hops, dependent_state, address from kl.blast_radius(%s, %s, true)"
    found = rows(conn, query, start, "aws_security_group.a")
    return [(hops, name, address.rpartition(".")[2]) for hops, name, address in found]


@pytest.fixture
def root(database):
    with database.connect("postgres") as conn:
        yield conn


def test_a_chain_of_identifiers_is_followed_to_its_end(database, root):
    put(database, "s0", state(1, group(0)))
    for no in range(1, 5):
        put(database, f"s{no}", state(1, group(no, uses=no - 1)))
    expected = [(no, f"s{no}", "a") for no in range(1, 5)]
    assert dependents(root) == expected
    fill(root)
    assert dependents(root) == expected


def test_outputs_dependencies_and_identifiers_alternate(database, root):
    reader = "data.terraform_remote_state.upstream"
    lookup = make("aws_security_group", "found", "data", id=own_id(1))
    put(database, "s0", state(1, group(0)))
    put(database, "s1", state(1, remote_state("s0"), group(1, needs=[reader]), group(9, "apart")))
    put(database, "s2", state(1, lookup, group(2, needs=["data.aws_security_group.found"])))
    put(database, "s3", state(1, group(3, uses=2)))
    put(database, "s4", state(1, remote_state("s3")))
    put(database, "unaffected", state(1, group(5, uses=9)))
    assert sorted(dependents(root)) == [
        (1, "s1", "a"),
        (1, "s1", "upstream"),
        (2, "s2", "a"),
        (2, "s2", "found"),
        (3, "s3", "a"),
        (4, "s4", "upstream"),
    ]


def test_a_cycle_ends_and_a_state_can_be_entered_again(database, root):
    put(database, "s0", state(1, group(0, uses=3), group(2, "b", uses=1)))
    put(database, "s1", state(1, group(1, uses=0), group(3, "b", uses=2)))
    assert dependents(root) == [(1, "s1", "a"), (2, "s0", "b"), (3, "s1", "b")]


def test_the_search_stops_at_a_state_that_the_caller_may_not_view(database, root):
    put(database, "shop/0", state(1, group(0)))
    put(database, "shop/1", state(1, group(1, uses=0)))
    put(database, "shop/2", state(1, group(2, uses=1)))
    put(database, "payments", state(1, group(3, uses=2)))
    put(database, "shop/4", state(1, group(4, uses=3)))
    assert len(dependents(root, "shop/0")) == 4
    ((token,),) = rows(
        root, "select token from kl.create_token('t', '{state:read}', p_state_prefix => 'shop/')"
    )
    with database.connect() as conn:
        conn.execute("select set_config('kl.token', %s, false)", (token,))
        assert dependents(conn, "shop/0") == [(1, "shop/1", "a"), (2, "shop/2", "a")]
