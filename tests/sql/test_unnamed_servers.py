"""A refresh of a provider whose server the environment chooses."""

import pytest

from pyengine.refresh._servers import leaves_server_to_environment
from tests.support.findings import AWS, Team, aws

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


@pytest.mark.parametrize(
    ("source", "config", "expected"),
    [
        ("cyrilgdn/postgresql", b'{"host": "db.example.com"}', False),
        ("cyrilgdn/postgresql", b'{"host": null, "username": "admin"}', True),
        ("cyrilgdn/postgresql", b'{"host": {"env": "PGHOST"}}', True),
        ("hashicorp/kubernetes", b'{"config_path": "~/.kube/config"}', True),
        ("hashicorp/aws", b"{}", False),
    ],
)
def test_which_arguments_name_a_server(source, config, expected):
    provider = f'provider["registry.terraform.io/{source}"]'
    assert leaves_server_to_environment(provider, config) is expected
