"""What the client does about the wrong place, removed objects, and a provider's version."""

import json

import pytest

from tests.support.clouds.refreshing import PROVIDER, SCHEMA, SOURCE, changes, error, thing, widget
from tests.support.states.documents import instance

pytestmark = pytest.mark.variant

GONE = {"new_state_json": None}


def schema(name):
    attributes = [{"name": each, "type": "string", "computed": True} for each in ("id", name)]
    return {"version": 0, "block": {"attributes": attributes, "block_types": []}}


def test_a_removed_object_is_read_until_it_returns(at):
    at.put(widget("flaky"), widget("witness"))
    at.provider(reads_by_id={"flaky": GONE})
    assert changes(at.refresh()) == {"widget_thing.flaky": "deleted"}

    at.provider(reads_by_id={"flaky": error("unavailable")})
    result = at.refresh()
    assert (result.status, result.resources_checked) == ("succeeded", 1)
    assert [warning.code for warning in result.warnings] == ["deletion_unchecked"]

    at.provider()
    result = at.refresh()
    assert changes(result) == {"widget_thing.flaky": "settled"}
    assert [(each.code, each.address) for each in result.warnings] == [
        ("restored", "widget_thing.flaky")
    ]
    assert at.instances().keys() == {"flaky", "witness"}


def test_the_last_object_of_a_provider_returns(at):
    at.put(widget("only"))
    at.provider(reads=[GONE])
    at.refresh(accept_deletions=True)
    assert changes(at.refresh()) == {}
    at.provider()
    assert changes(at.refresh()) == {"widget_thing.only": "settled"}


def test_namesakes_fail_the_refresh_like_the_wrong_account(at):
    at.put(*(widget(name, instance({"id": name, "uid": f"{name}-in-prod"})) for name in "ab"))
    namesake = {"new_state_json": {"id": "a", "uid": "a-in-staging"}}
    at.provider(schema=schema("uid"), reads_by_id={"a": namesake, "b": GONE})
    result = at.refresh()
    [failure] = result.failures
    assert (failure.provider, failure.code) == (PROVIDER, "provider_wrong_account")
    assert "add -accept-deletions" in failure.message
    assert at.last_run()["status"] == "failed"
    assert at.refresh(accept_deletions=True).status == "succeeded"


def test_another_region_is_named(at):
    def group(region):
        return {"id": "a", "arn": f"arn:aws:logs:{region}:111111111111:a"}

    at.put(widget("a", instance(group("eu-west-1"))))
    at.provider(schema=schema("arn"), reads=[{"new_state_json": group("us-east-1")}])
    [failure] = at.refresh().failures
    assert "in region eu-west-1, but the provider has read region us-east-1" in failure.message


def record_version(at, version):
    with at.database.warm_connection() as conn:
        providers = json.dumps({SOURCE: version})
        conn.execute("select kl.record_checkout(%s, '{}', %s, '{}')", (at.name, providers))


@pytest.mark.parametrize(
    ("known", "used"),
    [
        ("2.1.0", "2.1.0"),
        ("2.0.0", "2.2.0"),
        ("1.0.0", "3.0.0"),
    ],
)
def test_the_known_version_is_preferred(at, known, used):
    at.put(widget("a"))
    for version in ("2.1.0", "2.2.0", "3.0.0"):
        at.provider(version=version)
    record_version(at, known)
    assert at.refresh().providers == {SOURCE: used}


def test_the_newest_version_reads_a_state_that_has_outgrown_the_known_one(at):
    at.put(widget("a", instance(thing("a"), schema_version=2)))
    at.provider(version="2.0.0")
    at.provider(version="3.0.0", schema=SCHEMA | {"version": 2})
    record_version(at, "2.0.0")
    result = at.refresh()
    assert (result.failures, result.resources_checked) == ([], 1)
    assert result.providers == {SOURCE: "3.0.0"}


def test_a_refused_configuration_names_both_versions(at):
    at.put(widget("a"))
    at.provider(version="3.0.0")
    at.configure(PROVIDER, {"removed_in_3": True})
    record_version(at, "2.0.0")
    [failure] = at.refresh().failures
    assert "has version 3.0.0, but the state was last seen with 2.0.0" in failure.message
