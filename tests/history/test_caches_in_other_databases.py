"""Stored summaries and masked history give the same results, whichever database has a state."""

import json

import pytest

from tests.support.clouds.refreshing import SOURCE, thing, widget
from tests.support.servers.placing import move_environment
from tests.support.servers.service import running_server
from tests.support.servers.writing import put
from tests.support.states.documents import instance, state
from tests.support.states.references import fill, make, rows

pytestmark = pytest.mark.costly

NEAR, FAR, NEW = "111122223333", "444455556666", "777788889999"
RELEASE = "x9Kq2LmZ8vB4nR7t"  # not plain, so it shows only if it is exempt
_LIMITED = "kl_test_far_analyst"
_STORED = """
    select account from kl_internal.location_cache
    union all
    select identifier from kl_internal.name_link_cache
    order by 1
"""


def shop(serial, bucket, account):
    """Return a state in which an ACL names a bucket, and gets its account from a queue."""
    return state(
        serial,
        make("aws_s3_bucket", id=bucket, bucket=bucket, tags={"release": RELEASE}),
        make("aws_s3_bucket_acl", id="acl", bucket=bucket),
        make("aws_sqs_queue", id="jobs", arn=f"arn:aws:sqs:eu-west-1:{account}:jobs"),
    )


def shown(analyst):
    """Return the ACL's accounts, its references, and the earlier names of its bucket."""
    queries = (
        "select account from kl.inventory where type = 'aws_s3_bucket_acl'",
        "select identifier from kl.resource_references",
        """
        select attributes ->> 'bucket' from kl.inventory_history
        where type = 'aws_s3_bucket' and valid_to is not null
        """,
    )
    return [sorted(value for (value,) in rows(analyst, query)) for query in queries]


def releases(main):
    with main.connect("kl_query") as analyst:
        query = "select state_name, tags ->> 'release' from kl.inventory where tags ? 'release'"
        return dict(rows(analyst, query))


@pytest.fixture
def main(newest_cluster):
    with newest_cluster.clone() as database:
        with database.connect("postgres") as root:
            root.execute("select kl.create_workspace('acme')")
        yield database


def create_environment(main, name):
    """Create an environment with one state of the same name, and return that state's full name."""
    with main.connect("postgres") as root:
        ((prefix,),) = rows(root, "select kl.create_environment('acme', %s)", name)
    put(main, f"{prefix}/{name}", shop(1, "treetop", FAR))
    return f"{prefix}/{name}"


@pytest.fixture
def limited(main):
    """An analyst's role that no test has limited yet."""
    main.cluster.execute(f"create role {_LIMITED} login in role kl_analyst")
    with main.connect(_LIMITED) as conn:
        yield conn
    main.cluster.execute(f"drop role {_LIMITED}")


def test_summaries_follow_a_state_to_another_database_and_back(main, limited):
    far = create_environment(main, "far")
    put(main, "near", shop(1, "harbor", NEAR))
    with (
        main.cluster.empty_database() as away,
        main.connect("postgres") as here,
        main.connect("kl_query") as analyst,
    ):
        here.execute("select kl.limit_analyst(%s, '{acme/far}')", (_LIMITED,))
        fill(here)
        assert "no corruption" in move_environment(main, "acme/far", away)
        assert rows(here, _STORED) == [(NEAR,), ("harbor",)]

        with away.connect("postgres") as there:
            for prepare in (lambda: None, lambda: fill(there)):
                prepare()
                assert shown(analyst) == [[NEAR, FAR], ["harbor", "treetop"], []]
                assert shown(limited) == [[FAR], ["treetop"], []]
            assert rows(there, _STORED) == [(FAR,), ("treetop",)]

            with running_server(main) as server:
                server.backend(far).post(shop(2, "meadow", NEW)).raise_for_status()
                assert shown(limited) == [[NEW], ["meadow"], ["treetop"]]
                fill(there)
                assert server.call("scrub_state", state=far, text="treetop", apply=True) == []
                for (table,) in rows(there, "select name from kl_internal.state_tables"):
                    search = f"select t::text from kl_internal.{table} as t where t::text ~ %s"
                    assert rows(there, search, "treetop") == []
                fill(there)
                assert server.call("verify_state", state=far) == []
            expected = [[NEAR, NEW], ["harbor", "meadow"], ["(scrubbed)"]]
            assert shown(analyst) == expected

            assert "no corruption" in move_environment(main, "acme/far", None)
            assert rows(there, _STORED) == []
        assert shown(analyst) == expected
        fill(here)
        assert shown(analyst) == expected
        assert rows(here, _STORED) == [(NEAR,), (NEW,), ("harbor",), ("meadow",)]


def test_only_the_first_environment_of_a_database_brings_the_exemptions(main):
    exempt = "select kl.exempt_attribute('aws_s3_bucket', 'tags.release', %s)"
    create_environment(main, "first")
    create_environment(main, "second")
    with main.cluster.empty_database() as away, main.connect("postgres") as here:
        here.execute(exempt, (True,))
        move_environment(main, "acme/first", away)
        assert releases(main) == {"first": RELEASE, "second": RELEASE}

        with away.connect("postgres") as there:
            there.execute(exempt, (False,))
        move_environment(main, "acme/second", away)
        assert releases(main) == {"first": "(sensitive value)", "second": "(sensitive value)"}


def test_diffs_follow_the_newest_schema_after_a_move(main):
    far = create_environment(main, "far")
    for serial, tags in ((2, ["ash", "elm"]), (3, ["ash", "oak"])):
        put(main, far, state(serial, widget("a", instance(thing("a", tags=tags)))))
    diff = "select changes from kl.resource_changes where version_no = 3"
    with main.cluster.empty_database() as away, main.connect("postgres") as here:
        diffs = []
        for digest, kind in (("h1:a", "list"), ("h1:b", "set")):
            block = {"attributes": [{"name": "tags", "type": [kind, "string"]}], "block_types": []}
            here.execute(
                "select kl.cache_provider_schema(%s, %s, '{}', %s)",
                (SOURCE, digest, json.dumps({"widget_thing": {"version": 0, "block": block}})),
            )
            diffs.append(rows(here, diff))
        assert diffs[0] != diffs[1]
        move_environment(main, "acme/far", away)
        assert rows(here, diff) == diffs[1]
