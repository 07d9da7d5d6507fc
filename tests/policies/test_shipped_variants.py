"""Variants of the policies in sql/policies, on small plans in the AWS provider's form."""

import gzip
import json
import re

import pytest

from pyengine.install import tree
from tests.support.states.documents import instance, resource, state
from tests.support.states.policies import change, plan

pytestmark = pytest.mark.slow

POLICIES = {path.stem: path.read_text() for path in (tree.directory() / "policies").glob("*.sql")}
AWS = "registry.terraform.io/hashicorp/aws"
RULE = "aws_vpc_security_group_ingress_rule.a"
SSH = {"ip_protocol": "tcp", "from_port": 22, "to_port": 22, "cidr_ipv4": "198.51.100.0/24"}
COMPUTED_DEFAULTS = {"default_tags": [{"tags": {"references": ["local.tags"]}}]}
REQUIRED = {"owner": "a", "environment": "b"}


@pytest.fixture(autouse=True)
def existing_state(server):
    server.backend("app").post(state(1))


def test_every_type_is_one_that_the_provider_has():
    catalog = json.loads(gzip.decompress((tree.directory() / "catalog.json.gz").read_bytes()))
    real = {entry["type"] for entry in catalog if entry["mode"] == "managed"}
    assert set(re.findall(r"'(aws_\w+)'", "".join(POLICIES.values()))) - real == set()


def test_serverless_databases_are_protected_but_not_their_compute(found):
    data = [
        "aws_docdbelastic_cluster",
        "aws_neptunegraph_graph",
        "aws_redshiftserverless_namespace",
    ]
    compute = ["aws_rds_cluster_instance", "aws_redshiftserverless_workgroup"]
    changes = [change(f"{kind}.a", "delete", "a") for kind in data + compute]
    rows = found(POLICIES["destroyed_databases"], app=plan(*changes))
    assert [address for _, address, _ in rows] == [f"{kind}.a" for kind in data]


def test_default_vpcs_may_overlap_only_each_other(server, found):
    block = {"cidr_block": "172.31.0.0/16"}
    defaults = [resource(name, instance(block), type="aws_default_vpc") for name in "ab"]
    server.backend("net").post(state(1, *defaults))
    assert found(POLICIES["overlapping_vpcs"]) == []
    rows = found(POLICIES["overlapping_vpcs"], app=plan(change("aws_vpc.a", "create", None, block)))
    assert {row[1] for row in rows} == {"aws_vpc.a", "aws_default_vpc.a", "aws_default_vpc.b"}


@pytest.mark.parametrize(
    ("edit", "sensitive", "is_reported"),
    [
        pytest.param({"cidr_ipv4": "0.0.0.0/0"}, "cidr_ipv4", True, marks=pytest.mark.variant),
        ({"to_port": 23}, "cidr_ipv4", True),
        ({"description": "office"}, "cidr_ipv4", False),
        ({"from_port": 443, "to_port": 443}, "cidr_ipv4", False),
        ({"ip_protocol": "icmp"}, "cidr_ipv4", False),
        ({"to_port": 23}, "to_port", False),
        ({"cidr_ipv4": "0.0.0.0/0"}, "ip_protocol", True),
    ],
)
def test_a_masked_rule_is_reported_if_its_change_may_open_a_port(
    found, edit, sensitive, is_reported
):
    update = change(RULE, "update", SSH, SSH | edit, before_sensitive={sensitive: True})
    rows = found(POLICIES["public_ingress"], app=plan(update))
    assert [row[2][:11] for row in rows] == (["cannot read"] if is_reported else [])


def test_the_rules_of_an_existing_group_become_unknown(found):
    group = "aws_security_group.a"
    update = change(group, "update", {"ingress": []}, {}, after_unknown={"ingress": True})
    assert [row[1] for row in found(POLICIES["public_ingress"], app=plan(update))] == [group]


@pytest.mark.parametrize(
    ("provider", "stored_defaults", "missing"),
    [
        pytest.param(None, None, ["environment", "owner"], marks=pytest.mark.variant),
        ({"default_tags": [{"tags": {"constant_value": {"owner": "a"}}}]}, None, ["environment"]),
        (COMPUTED_DEFAULTS, {"owner": "a"}, ["environment"]),
        (COMPUTED_DEFAULTS, {"owner": "a", "environment": "b"}, []),
        (COMPUTED_DEFAULTS, None, []),
    ],
)
def test_an_empty_tag_hides_no_missing_one(server, found, provider, stored_defaults, missing):
    if stored_defaults:
        old = instance({"id": "old", "tags": None, "tags_all": stored_defaults})
        block = resource("old", old, type="aws_vpc", provider=f'provider["{AWS}"]')
        server.backend("app").post(state(2, block)).raise_for_status()
    configuration = {
        "provider_config": {"aws": {"full_name": AWS, "expressions": provider}},
        "root_module": {"resources": [{"address": "aws_vpc.a", "provider_config_key": "aws"}]},
    }
    new = change("aws_vpc.a", "create", None, {"tags": {"a": ""}}, after_unknown={"tags_all": True})
    rows = found(POLICIES["required_tags"], app=plan(new, configuration=configuration))
    assert [row[2] for row in rows] == [f"the tag {tag} is missing" for tag in missing]


@pytest.mark.parametrize(
    ("refreshed_tags", "after", "unknown", "missing"),
    [
        pytest.param({}, {"tags": {}}, True, [], id="a new default tag is empty"),
        pytest.param(
            {"owner": "a"},
            {"tags": {}, "tags_all": {"environment": "b"}},
            {"note": True},
            ["owner"],
            id="an empty default tag replaces a required one",
        ),
        pytest.param(REQUIRED, {"tags": {}}, True, sorted(REQUIRED), id="no default tag remains"),
    ],
)
def test_the_default_tags_change(server, found, refreshed_tags, after, unknown, missing):
    stored = {"id": "a", "tags": {}, "tags_all": REQUIRED}
    block = resource("a", instance(stored), type="aws_vpc", provider=f'provider["{AWS}"]')
    server.backend("app").post(state(2, block)).raise_for_status()
    before, after = stored | {"tags": refreshed_tags}, {"id": "a"} | after
    update = change("aws_vpc.a", "update", before, after, after_unknown={"tags_all": unknown})
    rows = found(POLICIES["required_tags"], app=plan(update))
    assert [row[2] for row in rows] == [f"the tag {tag} is missing" for tag in missing]
