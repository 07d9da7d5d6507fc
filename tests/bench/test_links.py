"""The links and locations of one state or one object cost the same beside ten times the states."""

import pytest

from tests.bench.results import CONSTANT, LINEAR
from tests.support.estates.measuring import fill_cache, settle
from tests.support.states.documents import state
from tests.support.states.references import make

pytestmark = pytest.mark.bench

_GROUPS = 20
# Each query, with the number of its rows.
_ONE_STATE = {
    "location of one ID": (f"select account from inventory where resource_id = 'vpc-{1:017x}'", 1),
    "locations of one state": ("select account from inventory where state_name = 's1'", 24),
    "names of one state": ("select * from name_references where state_name = 's1'", 1),
    "users of one state": ("select * from object_users('s1')", 1),
    "dependents across states": ("select * from blast_radius('s0', 'aws_vpc.a', true)", 62),
    "dependencies of one state": (
        "select unnest(dependencies) from resources where state_name = 's1'",
        _GROUPS,
    ),
}


def document(no):
    """Return a state whose VPC uses that of the previous state, in chains of three."""
    vpc = f"vpc-{no:017x}"
    needs = {"dependencies": ["aws_vpc.a"]}
    groups = [
        make("aws_security_group", f"g{key}", "managed", needs, id=f"g{key}", vpc_id=vpc)
        for key in range(_GROUPS)
    ]
    previous = f"vpc-{no - 1:017x}" if no % 3 else None
    return state(
        1,
        make("aws_vpc", id=vpc, peer=previous),
        make("aws_sqs_queue", id="jobs", arn=f"arn:aws:sqs:eu-west-1:1{no:011}:jobs"),
        make("aws_s3_bucket", id="logs", bucket="logs"),
        make("aws_s3_bucket_acl", id="acl", bucket="logs"),
        *groups,
    )


@pytest.fixture
def database(quiet_cluster):
    with quiet_cluster.clone() as empty:
        yield empty


def test_links_of_one_state(meter):
    server = meter.server
    for existing, size in ((0, 30), (30, 300)):
        for no in range(existing, size):
            server.backend(f"s{no}").post(document(no)).raise_for_status()
            fill_cache(server.superuser)  # it would take several states in random order
        settle(server.superuser)

        for name, (query, expected) in _ONE_STATE.items():
            with meter.counting(name, size, sql_growth=CONSTANT):
                assert len(server.rows(query)) == expected
        # This view links all states before it applies a filter.
        with meter.counting("references of one state", size, sql_growth=LINEAR):
            found = server.rows("select * from resource_references where state_name = 's1'")
        assert len(found) == _GROUPS + 2
