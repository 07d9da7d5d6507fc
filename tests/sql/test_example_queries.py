"""Each example query, asked by an analyst, with a known answer."""

import json
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from psycopg.rows import dict_row

from tests.support.estates.large import document
from tests.support.estates.measuring import settle
from tests.support.servers.clusters import Cluster, Database
from tests.support.servers.placing import move_environment, run_kld
from tests.support.servers.writing import put
from tests.support.states.documents import Json, instance, lock_info, resource, state
from tests.support.states.readers import marks

QUERIES = {path.stem: path for path in Path(__file__).parents[2].glob("sql/queries/*.sql")}
AWS = 'provider["registry.terraform.io/hashicorp/aws"]'
VPC_ARN = "arn:aws:ec2:eu-west-1:111111111111:vpc/vpc"


def _aws(kind: str, name: str, *instances: Json, **members: Any) -> Json:  # noqa: ANN401 - any JSON
    return resource(name, *instances, type=f"aws_{kind}", **({"provider": AWS} | members))


def _network(subnets: int) -> Json:
    """Return a network that lets the whole Internet in twice."""
    rule = {"protocol": "tcp", "from_port": 22, "to_port": 22, "ipv6_cidr_blocks": []}
    rule["cidr_blocks"] = ["10.0.0.0/8", "0.0.0.0/0"]
    door = {"ip_protocol": "tcp", "from_port": 443, "cidr_ipv4": None, "cidr_ipv6": "::/0"}
    return state(
        subnets,
        _aws(
            "vpc", "main", instance({"id": "vpc", "arn": VPC_ARN, "tags": {}}), module="module.net"
        ),
        _aws(
            "subnet",
            "this",
            *(
                instance(
                    {"id": key, "tags": {"team": "net"}},
                    index_key=key,
                    dependencies=["module.net.aws_vpc.main"],
                )
                for key in range(subnets)
            ),
            module="module.net",
        ),
        _aws("security_group", "ssh", instance({"id": "sg", "ingress": [rule]})),
        _aws("vpc_security_group_ingress_rule", "web", instance(door)),
    )


def _application(size: int) -> Json:
    """Return an application: buckets, a tainted instance, a deposed one, outputs of the network."""
    config = {"value": {"address": "http://h:8080/v1/states/network"}, "type": "dynamic"}
    web = instance(
        {"id": "i-1", "size": size, "user_data": "x" * 500},
        status="tainted",
        dependencies=["aws_s3_bucket.plain", "data.terraform_remote_state.network"],
    )
    return state(
        size,
        resource(
            "network",
            instance({"backend": "http", "config": config}),
            mode="data",
            type="terraform_remote_state",
        ),
        _aws("ami", "unused", mode="data"),
        _aws(
            "s3_bucket",
            "plain",
            instance({"bucket": "plain", "id": "plain", "arn": "arn:aws:s3:::plain", "tags": None}),
        ),
        _aws("s3_bucket", "safe", instance({"bucket": "safe", "arn": "arn:safe"})),
        _aws("s3_bucket_server_side_encryption_configuration", "s", instance({"bucket": "safe"})),
        _aws("instance", "web", web, instance({"id": "i-0"}, deposed="0badcafe")),
    )


@pytest.fixture(scope="module")
def estate(cluster: Cluster) -> Iterator[Database]:
    """Three states: a network that grows, an application that drifts, an old state with a lock."""
    copy = _aws(
        "s3_bucket",
        "copy",
        instance({"bucket": "plain", "id": "plain", "arn": "arn:aws:s3:::plain"}),
    )
    with cluster.clone() as database:
        put(database, "network", _network(2), _network(3))
        put(database, "app", _application(1), source="apply", login="postgres")
        put(database, "app", _application(2), source="refresh")
        put(database, "legacy", state(7, copy, terraform_version="1.8.5"))
        with database.connect() as server, database.connect("postgres") as root:
            info = json.dumps(lock_info("old", Who="eve@laptop"))
            server.execute("select kl.lock_state('legacy', %s)", (info,))
            server.execute(
                "select kl.record_apply_result('app', 'stopped', 'review again', 'ci', %s)",
                (json.dumps({"invocation": "nightly"}),),
            )
            root.execute(
                "update kl_internal.reservations set created_at = now() - interval '3 hours'"
            )
            root.execute(
                "update kl_internal.state_versions as v set created_at = now() - interval '9 days'"
                " from kl_internal.states as s"
                " where s.id = v.state_id and s.name = 'network' and v.version_no = 1"
            )
        yield database


# For each query some columns, and how the answer begins.
ANSWERS: dict[str, tuple[tuple[str, ...], list[tuple[Any, ...]]]] = {
    "applied_branches": (("pull_request",), []),  # tests/server/test_run_sources.py has its rows
    "blast_radius_of_hubs": (
        ("address", "depth"),
        [(f"module.net.aws_subnet.this[{key}]", 1) for key in range(3)],
    ),
    "busiest_resources": (("address", "contents"), [("aws_instance.web", 2)]),
    "changed_between": (
        ("state_name", "change", "address"),
        [("app", "added", "aws_instance.web"), ("app", "added", "aws_instance.web")],
    ),
    "dependency_hubs": (("depends_on", "dependents"), [("module.net.aws_vpc.main", 3)]),
    "drift_by_state": (("state_name", "changed", "deleted"), [("app", 1, 0)]),
    "duplicated_arns": (
        ("arn", "places"),
        [("arn:aws:s3:::plain", ["app: aws_s3_bucket.plain", "legacy: aws_s3_bucket.copy"])],
    ),
    "failed_runs": (("state_name", "result", "reason"), [("app", "stopped", "review again")]),
    "inventory_by_account_and_region": (
        ("account", "region", "objects", "inferred"),
        [("111111111111", "eu-west-1", 6, 5)],
    ),
    "inventory_by_tag": (("key", "value", "objects"), [("team", "net", 3)]),
    "inventory_by_type_and_module": (
        ("type", "module", "instances"),
        [("aws_s3_bucket", "", 3), ("aws_subnet", "module.net", 3)],
    ),
    "largest_resources": (("state_name", "address"), [("app", "aws_instance.web")]),
    "orphaned_data_sources": (("address",), [("data.aws_ami.unused",)]),
    "providers_in_use": (
        ("provider", "states", "terraform_versions"),
        [("registry.terraform.io/hashicorp/aws", 3, ["1.11.4", "1.8.5"])],
    ),
    "public_ingress": (
        ("address", "from_port"),
        [("aws_security_group.ssh", "22"), ("aws_vpc_security_group_ingress_rule.web", "443")],
    ),
    "recent_writes": (
        ("state_name", "version_no", "added", "changed", "removed"),
        [("legacy", 1, 1, 0, 0), ("app", 2, 0, 1, 0), ("app", 1, 7, 0, 0), ("network", 2, 1, 0, 0)],
    ),
    "remote_state_consumers": (
        ("reads_state", "is_known", "reader"),
        [("network", True, "app")],
    ),
    "stale_locks": (("state_name", "who"), [("legacy", "eve@laptop")]),
    "stale_states": (("state_name",), [("legacy",), ("network",)]),
    "states_by_writer": (("actor", "terraform_version", "writes"), [("kl_server", "1.11.4", 3)]),
    "tainted_and_deposed": (
        ("address", "problem"),
        [("aws_instance.web", "deposed 0badcafe"), ("aws_instance.web", "tainted")],
    ),
    "unencrypted_buckets": (("state_name", "bucket"), [("app", "plain"), ("legacy", "plain")]),
    "unreviewed_applies": (("state_name", "result"), [("app", "written without kl")]),
    "untagged_resources": (
        ("address",),
        [("aws_s3_bucket.plain",), ("module.net.aws_vpc.main",)],
    ),
}


def test_each_query_opens_with_its_question_and_has_an_answer_here() -> None:
    assert set(QUERIES) == set(ANSWERS)
    for path in QUERIES.values():
        question, explanation, *_ = path.read_text(encoding="utf-8").splitlines()
        assert question.startswith("-- ")
        assert question.endswith("?")
        assert explanation.startswith("-- ")


@pytest.mark.parametrize("name", ANSWERS)
def test_a_query_has_its_answer(estate: Database, name: str) -> None:
    columns, expected = ANSWERS[name]
    with estate.connect("kl_query") as analyst:
        cursor = analyst.execute(QUERIES[name].read_bytes())
        names = [column.name for column in cursor.description or ()]
        rows = [tuple(row[names.index(column)] for column in columns) for row in cursor]
    assert rows[: len(expected)] == expected


@pytest.mark.costly
def test_each_query_runs_on_a_state_in_another_database(database):
    run_kld(database, "workspace", "create", "acme")
    far = run_kld(database, "environment", "create", "acme", "far").strip()
    put(database, f"{far}/network", _network(2))
    with database.cluster.empty_database() as other:
        move_environment(database, "acme/far", other)
        run_all_queries(database, timeout="2min")
        assert _ask(database, "recent_writes", "state_name", "added") == [("network", 5)]
        assert _ask(database, "blast_radius_of_hubs", "depth") == [(1,), (1,)]


def _ask(database, name, *columns):
    with database.warm_connection("kl_query") as analyst:
        cursor = analyst.cursor(row_factory=dict_row).execute(QUERIES[name].read_bytes())
        return [tuple(row[column] for column in columns) for row in cursor]


@pytest.mark.variant
def test_audits_list_what_they_cannot_judge(database):
    """All strings of a state from Terraform 0.14 are masked, and one mask equals another."""
    rule = {"type": "ingress", "cidr_blocks": ["0.0.0.0/0"], "ipv6_cidr_blocks": None}
    resources = (
        _aws("s3_bucket", "plain", instance({"bucket": "plain"})),
        _aws("s3_bucket", "safe", instance({"bucket": "safe"})),
        _aws("s3_bucket_server_side_encryption_configuration", "s", instance({"bucket": "safe"})),
        _aws("security_group", "a", instance({"ingress": [rule]})),
        _aws(
            "security_group",
            "b",
            instance({"ingress": [rule]}, sensitive_attributes=marks("ingress")),
        ),
        _aws("security_group", "closed", instance({"ingress": []})),
        _aws("security_group_rule", "c", instance(rule)),
    )
    put(database, "new", state(1, *resources))
    put(database, "old", state(1, *resources) | {"terraform_version": "0.14.11"})
    columns = "state_name", "address", "masked"
    assert _ask(database, "unencrypted_buckets", *columns) == [
        ("new", "aws_s3_bucket.plain", False),
        ("old", "aws_s3_bucket.plain", True),
        ("old", "aws_s3_bucket.safe", True),
    ]
    assert set(_ask(database, "public_ingress", *columns)) == {
        (name, f"aws_security_group{rest}", name == "old" or rest == ".b")
        for name in ("new", "old")
        for rest in (".a", ".b", "_rule.c")
    }


@pytest.mark.variant
def test_a_bucket_may_belong_to_a_masked_encryption_resource(database):
    hidden = instance({"bucket": "b"}, sensitive_attributes=marks("bucket"))
    encryption = _aws("s3_bucket_server_side_encryption_configuration", "b", hidden)
    put(database, "s", state(1, _aws("s3_bucket", "b", instance({"bucket": "b"})), encryption))
    assert _ask(database, "unencrypted_buckets", "bucket", "masked") == [("b", True)]


@pytest.mark.variant
def test_a_topic_and_its_policy_are_no_duplicates(database):
    prefix = "arn:aws:sns:eu-west-1:111111111111:"
    resources = [
        _aws(kind, name, instance({"id": f"{prefix}{arn}", "arn": f"{prefix}{arn}"}))
        for kind, name, arn in (
            ("sns_topic", "a", "once"),
            ("sns_topic_policy", "a", "once"),
            ("sns_topic", "b", "twice"),
            ("sns_topic", "c", "twice"),
            ("lb", "d", "two-types"),
            ("alb", "d", "two-types"),
        )
    ]
    put(database, "s", state(1, *resources))
    assert _ask(database, "duplicated_arns", "arn") == [
        (f"{prefix}twice",),
        (f"{prefix}two-types",),
    ]


def run_all_queries(database: Database, timeout: str, without: str | None = None) -> None:
    with database.connect("kl_query") as analyst:
        analyst.execute(f"set statement_timeout = '{timeout}'")
        for name in sorted(QUERIES.keys() - {without}):
            analyst.execute(QUERIES[name].read_bytes())


@pytest.mark.costly
def test_no_query_compares_all_resources_with_all_others(cluster: Cluster) -> None:
    """Each takes about a second for 10,000 cached objects. Such a plan would take minutes."""
    large = document(10_000)
    encryption = "aws_s3_bucket_server_side_encryption_configuration"
    types = {"aws_ebs_volume": "aws_s3_bucket", "aws_sqs_queue": encryption}
    for block in large["resources"]:
        block["type"] = types.get(block["type"], block["type"])
        for item in block["instances"]:
            item["attributes"]["bucket"] = item["attributes"]["id"]
    with cluster.clone() as database:
        put(database, "large", large)
        # Without the cache, each query masks all objects again. A blast radius across states would
        # also search them for identifiers, which is linear, but takes about 16 ms for each.
        run_all_queries(database, timeout="5min", without="blast_radius_of_hubs")
        with database.connect("postgres") as conn:
            settle(conn)
        run_all_queries(database, timeout="15s")


@pytest.mark.variant
def test_audits_cover_default_groups_and_other_states(database: Database) -> None:
    rule = {"cidr_blocks": ["0.0.0.0/0"], "ipv6_cidr_blocks": []}
    group = _aws("default_security_group", "a", instance({"ingress": [rule]}))
    logs = instance({"bucket": "logs"})
    put(database, "app", state(1, group, _aws("s3_bucket", "a", logs)))
    put(
        database,
        "keys",
        state(1, _aws("s3_bucket_server_side_encryption_configuration", "a", logs)),
    )
    with database.connect("kl_query") as conn:
        for name, rows in (("public_ingress", 1), ("unencrypted_buckets", 0)):
            assert conn.execute(QUERIES[name].read_bytes()).rowcount == rows
