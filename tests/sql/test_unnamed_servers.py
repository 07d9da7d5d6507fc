"""A refresh of a provider whose server the environment chooses."""

import json

import pytest

from pyengine.codec.schema import Attribute, NestedBlock, SchemaBlock
from pyengine.refresh.servers import leaves_server_to_environment
from tests.support.states.findings import AWS, Team, aws

MOUNT = aws("x_mount.m", accessor="kv_0a1b2c3d")


def role(name, limit=1):
    return aws(f"x_role.{name}", limit=limit)


def stored(team):
    blocks = team.backend.get().json()["resources"]
    return {each["name"]: each["instances"][0]["attributes"].get("limit") for each in blocks}


def refresh_elsewhere(team, **more):
    team.refresh(role("a", 9), gone=["x_role.b"], without_server=[AWS], **more)


def test_drift_is_recorded_but_not_stored(backend):
    team = Team(backend)
    team.apply(role("a"), role("b"))
    refresh_elsewhere(team)
    assert stored(team) == {"a": 1, "b": 1}
    assert team.findings() == ["limit 1 -> 9", "x_role.b"]

    team.refresh(without_server=[AWS])
    assert team.findings() == []


@pytest.mark.variant
def test_a_unique_id_proves_the_server(backend):
    team = Team(backend)
    team.apply(role("a"), role("b"), MOUNT)
    refresh_elsewhere(team)
    assert stored(team) == {"a": 9, "m": None}


@pytest.mark.variant
def test_the_user_can_confirm_the_server(backend):
    team = Team(backend)
    team.apply(role("a"), role("b"))
    refresh_elsewhere(team)
    refresh_elsewhere(team, accept_deletions=True)
    assert stored(team) == {"a": 9}


@pytest.mark.variant
def test_accepted_drift_does_not_return_although_the_state_lacks_it(backend):
    team = Team(backend)
    team.apply(role("a"), role("b"))
    refresh_elsewhere(team)
    team.news()
    team.call("accept_drift", addresses=["x_role.a", "x_role.b"], reason="intended")
    refresh_elsewhere(team)
    assert team.findings() == []
    assert team.news() == []


def schema_of(*names, **blocks):
    nested = [NestedBlock(name, "LIST", schema_of(*inner)) for name, inner in blocks.items()]
    return SchemaBlock([Attribute(name, "string") for name in names], nested)


@pytest.mark.parametrize(
    ("name", "schema", "config", "expected"),
    [
        ("db", schema_of("host", "username"), {"host": "db.example.com"}, False),
        ("db", schema_of("host", "username"), {"host": None, "username": "admin"}, True),
        ("db", schema_of("host"), {"host": {"env": "PGHOST"}}, True),
        ("vm", schema_of("pm_api_url", "proxy_url"), {"proxy_url": "http://proxy"}, True),
        ("vm", schema_of("pm_api_url"), {"pm_api_url": "http://vm"}, False),
        ("board", schema_of("url", "oncall_url"), {"oncall_url": "http://oncall"}, True),
        ("kube", schema_of("host", "config_path"), {"config_path": "~/.kube/config"}, True),
        ("kube", schema_of("host", "config_context"), {"config_context": "prod"}, False),
        ("chart", schema_of(kubernetes=["host"]), {"kubernetes": [{"host": "http://k"}]}, False),
        ("chart", schema_of("host", registry=["url"]), {"registry": [{"url": "oci://r"}]}, True),
        ("cloud", schema_of("region", "ec2_metadata_service_endpoint"), {}, False),
        ("cloud", schema_of("region", "s3_us_east_1_regional_endpoint"), {}, False),
        ("cloud", schema_of("project", "dns_custom_endpoint", "universe_domain"), {}, False),
        ("github", schema_of("owner", "base_url"), {"owner": "acme"}, False),
        ("github", schema_of("owner", "base_url"), {"base_url": "http://git"}, True),
    ],
)
def test_which_arguments_name_a_server(name, schema, config, expected):
    provider = f'provider["registry.terraform.io/acme/{name}"]'
    assert leaves_server_to_environment(provider, schema, json.dumps(config).encode()) is expected
