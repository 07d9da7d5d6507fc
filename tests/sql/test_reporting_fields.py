"""A computed field that reports live configuration counts as an argument."""

import json

import pytest

from tests.support.states.findings import AWS, Team, aws

RELEASE = "helm_release.app"
UPGRADED = 'metadata.values.tag "v1" -> "debug"'
_FIELDS = {"values": "string", "chart": "string", "revision": "number"}
_NESTED = [{"name": name, "type": kind, "computed": True} for name, kind in _FIELDS.items()]
_ARGUMENTS = [
    {"name": "values", "type": ["list", "string"], "optional": True},
    {"name": "timeout", "type": "number", "optional": True},
]


def release(configured="v1", live="v1", revision=1, *, timeout=300, as_list=False):
    metadata = {"values": json.dumps({"tag": live}), "chart": "web", "revision": revision}
    return aws(
        RELEASE,
        values=[f"tag: {configured}"],
        timeout=timeout,
        metadata=[metadata] if as_list else metadata,
    )


def describe(team, kind, **metadata):
    team.describe(kind, attributes=[*_ARGUMENTS, {"name": "metadata", "computed": True} | metadata])


@pytest.fixture
def team(backend):
    """A release that was upgraded by hand."""
    team = Team(backend)
    team.apply(release())
    describe(team, "helm_release", nested_type={"nesting": "SINGLE", "attributes": _NESTED})
    assert team.refresh(release(live="debug", revision=2)) == {RELEASE: "changed"}
    return team


def test_an_upgrade_by_hand_is_drift_until_it_is_rolled_back(team):
    assert team.findings() == [UPGRADED]
    assert team.news() == ["metadata.values"]
    team.refresh(release(revision=3))
    assert team.findings() == []


@pytest.mark.variant
@pytest.mark.parametrize(
    ("written", "has_ended"),
    [
        (release(live="debug", revision=2), False),
        (release(live="further", revision=3), False),
        (release(revision=3), True),
        (release("v2", "v2", 3), True),
        (release("debug", "debug", 3), True),
        (release(revision=3, timeout=60), True),
        (release(live="debug", revision=3, timeout=60), False),
    ],
    ids=["idle", "stores more", "stores rollback", "new", "adopted", "resent", "reused values"],
)
def test_only_a_write_that_repairs_or_adopts_ends_the_finding(team, written, has_ended):
    team.apply(written, aws("aws_vpc.other"))
    assert team.findings() == ([] if has_ended else [UPGRADED])


@pytest.mark.parametrize(
    ("writes", "findings"),
    [
        ([release(revision=3)], []),
        ([release(revision=3), release(live="debug", revision=4)], [UPGRADED]),
        ([release("v2", "v2", 3), release("v2", "debug", 4), release("v2", "v2", 5)], []),
        ([release("v2", "v2", 3), release("v2", "v1", 4)], ['metadata.values.tag "v2" -> "v1"']),
    ],
    ids=["rollback", "drifts again", "rollback of stored drift", "rollback of an apply"],
)
def test_a_stored_return_to_the_applied_value_opens_no_finding(team, writes, findings):
    team.blocks[RELEASE] = ["values"]
    team.refresh()
    for written in writes:
        team.apply(written)
    team.refresh()
    assert team.findings() == findings


@pytest.mark.variant
def test_a_rollback_that_a_refresh_has_not_stored_is_no_drift(team):
    team.refresh(release(revision=3), without_server=[AWS])
    team.refresh(release(revision=3))
    assert team.findings() == []


@pytest.mark.variant
def test_the_rollback_of_an_upgrade_that_only_terraform_has_seen_is_no_drift(team):
    team.blocks[RELEASE] = ["values"]
    team.refresh(release(revision=3))
    team.refresh()
    team.apply(release(live="debug", revision=4))
    team.refresh(release(revision=5), in_root=False)
    team.refresh()
    assert team.findings() == []


@pytest.mark.variant
def test_an_ignored_argument_ignores_its_field(team):
    team.call("ignore_drift", address=RELEASE, attribute="timeout", reason="another argument")
    assert team.findings() == [UPGRADED]
    team.call("ignore_drift", address=RELEASE, attribute="values", reason="set by a pipeline")
    assert team.findings() == []
    team.refresh(release(live="further", revision=3))
    assert team.findings() == []


@pytest.mark.variant
def test_an_update_is_said_to_overwrite_the_drift(team):
    current = release(live="debug", revision=2)["instances"][0]["attributes"]
    change = {
        "address": RELEASE,
        "type": "helm_release",
        "current": current,
        "planned": {"timeout": 60, "metadata": {"(unknown)": True}},
        "arguments": ["values", "timeout"],
    }
    found = team.call("reverted_drift", changes=[change])
    assert found == [{"address": RELEASE, "attribute": "metadata"}]


@pytest.mark.variant
def test_the_second_version_of_the_provider_has_a_list(backend):
    team = Team(backend)
    team.apply(release(as_list=True))
    describe(team, "helm_release", type=["list", ["object", _FIELDS]])
    assert team.refresh(release(revision=2, as_list=True)) == {RELEASE: "computed"}
    team.refresh(release(live="debug", revision=3, as_list=True))
    assert team.findings() == ['metadata[0].values.tag "v1" -> "debug"']
    team.call("ignore_drift", address="*", attribute="values", reason="set by a pipeline")
    assert team.findings() == []


@pytest.mark.variant
def test_only_the_listed_keys_of_a_map_count(backend):
    def secret(**changed):
        metadata = {"version": "1", "created_time": "noon", "custom_metadata": "a"}
        return aws("vault_kv_secret_v2.app", metadata=metadata | changed)

    team = Team(backend)
    team.apply(secret())
    describe(team, "vault_kv_secret_v2", type=["map", "string"])
    team.refresh(secret(version="2", custom_metadata="b"))
    assert team.findings() == ['metadata.version "1" -> "2"']
    team.refresh(secret(created_time="night"))
    assert team.findings() == ['metadata.created_time "noon" -> "night"']


@pytest.mark.variant
def test_the_upgrade_of_the_provider_is_no_drift(backend):
    team = Team(backend)
    team.apply(release(as_list=True))
    describe(team, "helm_release", nested_type={"nesting": "SINGLE", "attributes": _NESTED})
    for _ in range(2):
        assert "changed" not in team.refresh(release()).values()
        assert team.findings() == []
    team.refresh(release(live="debug", revision=2))
    assert team.findings() == [UPGRADED]


@pytest.mark.parametrize(
    ("hidden", "findings"),
    [
        ({"set_wo_revision": 1}, ["metadata.revision 1 -> 2"]),
        pytest.param(
            {"set_sensitive": [{"name": "key"}]},
            ["metadata.revision 1 -> 2"],
            marks=pytest.mark.variant,
        ),
        pytest.param({"set_wo_revision": None, "set_sensitive": []}, [], marks=pytest.mark.variant),
    ],
)
def test_a_revision_is_drift_unless_the_values_prove_it_harmless(backend, hidden, findings):
    def revised(revision, configured="v1"):
        block = release(configured, revision=revision)
        block["instances"][0]["attributes"] |= hidden
        return block

    team = Team(backend)
    team.apply(revised(1))
    describe(team, "helm_release", nested_type={"nesting": "SINGLE", "attributes": _NESTED})
    team.refresh(revised(2))
    assert team.findings() == findings
    team.apply(revised(3, "v2"))
    team.refresh()
    assert team.findings() == []
