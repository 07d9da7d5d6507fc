"""A refresh, from the stored objects to the version that it writes."""

import json
from typing import Any

import psycopg
import pytest

from pyengine.errors import KilolockError
from tests.support.clouds.refreshing import (
    PLAIN,
    PROVIDER,
    SCHEMA,
    SECRET_PATH,
    Refreshing,
    changes,
    error,
    thing,
    widget,
)
from tests.support.servers.service import Backend
from tests.support.servers.writing import put
from tests.support.states.documents import ENCRYPTED, instance, resource, state

GONE: dict[str, Any] = {"new_state_json": None}


@pytest.mark.variant
def test_unchanged_objects(at: Refreshing) -> None:
    """The serial stays, so that saved plans stay good."""
    at.provider()
    at.put(widget("a"), widget("b"))
    before = at.document()
    result = at.refresh()
    assert (result.status, result.resources_checked, result.changes) == ("succeeded", 2, [])
    assert (result.from_version_no, result.to_version_no, result.to_serial) == (1, 2, 1)
    assert at.document() == before
    run = at.last_run()
    assert (run["status"], run["actor"], run["to_version_no"]) == ("succeeded", "ann@ci", 2)


def test_changed_and_deleted_objects(at: Refreshing) -> None:
    at.provider(
        reads_by_id={
            "b": {"new_state_json": thing("b", size=2, tags=["x"])},
            "c": GONE | {"diagnostics": [{"severity": "WARNING", "summary": "it is no more"}]},
        }
    )
    at.put(widget("a"), widget("b"), widget("c"))
    result = at.refresh()
    assert changes(result) == {"widget_thing.b": "changed", "widget_thing.c": "deleted"}
    assert result.to_serial == 2
    assert at.drift() == {
        "widget_thing.b": ["size", "tags[0]", "tags[0]"],  # a set loses one element, and gains one
        "widget_thing.c": "deleted",
    }
    assert at.instances().keys() == {"a", "b"}
    [warning] = result.warnings
    assert (warning.address, warning.message) == ("widget_thing.c", "it is no more")
    assert at.refresh().changes == []


@pytest.mark.variant
def test_a_whole_type_that_is_gone_stays(at: Refreshing) -> None:
    """With the wrong region, a provider finds nothing. Another provider block confirms nothing."""
    at.provider(reads_by_id={"b": GONE, "c": GONE})
    at.put(widget("a"), *(widget(name, provider=f"{PROVIDER}.west") for name in "bc"))
    before = at.document()
    result = at.refresh()
    assert changes(result) == {"widget_thing.b": "deleted", "widget_thing.c": "deleted"}
    assert [change.is_kept for change in result.changes] == [True, True]
    assert at.document() == before
    assert at.drift() == {"widget_thing.b": "deleted", "widget_thing.c": "deleted"}
    result = at.refresh(accept_deletions=True)
    assert [change.is_kept for change in result.changes] == [False, False]
    assert at.instances().keys() == {"a"}
    assert at.drift() == {"widget_thing.b": "deleted", "widget_thing.c": "deleted"}


@pytest.mark.slow
@pytest.mark.parametrize("place", [f"{PROVIDER}.west", f"module.net.{PROVIDER}"])
def test_a_provider_block_is_not_replaced_by_the_environment(at: Refreshing, place: str) -> None:
    """The block may name another region."""
    region = {"name": "region", "type": "string", "optional": True}
    at.provider(provider_schema={"version": 0, "block": {"attributes": [region]}})
    at.put(widget("a"), widget("b", provider=place))
    at.configure(PROVIDER, {})
    [failure] = at.refresh().failures
    assert (failure.address, failure.code) == ("widget_thing.b", "provider_unconfigured")
    assert "kl provider configure" in failure.message
    assert not at.calls("ReadResource")[1:]
    at.configure(place, {})
    assert at.refresh().failures == []


@pytest.mark.variant
def test_null_against_empty_changes_nothing(at: Refreshing) -> None:
    at.provider(reads_by_id={"a": {"new_state_json": thing("a", tags=[], secret="")}})
    at.put(widget("a", instance(thing("a", tags=None), **PLAIN)))
    before = at.document()
    assert at.refresh().changes == []
    assert at.document() == before


@pytest.mark.slow
def test_unusual_values(at: Refreshing) -> None:
    odd = {"secret": "nul \0, <b> & \u2028 \U0001f600", "size": 10**30, "tags": ["\0"]}
    at.provider(reads_by_id={"b": {"new_state_json": thing("b", **odd)}})
    at.put(widget("a", instance(thing("a", **odd), **PLAIN)), widget("b"))
    assert changes(at.refresh()) == {"widget_thing.b": "changed"}
    assert at.instances()["a"]["attributes"] == thing("a", **odd)
    assert at.instances()["b"]["attributes"] == thing("b", **odd)
    assert at.refresh().changes == []


@pytest.mark.slow
def test_half_a_surrogate_pair(at: Refreshing) -> None:
    at.provider(reads_by_id={"b": {"new_state_json": thing("b", size=2)}})
    half = json.dumps(
        state(1, widget("a", instance(thing("a", secret="\ud800"), **PLAIN)), widget("b"))
    )
    put(at.database, at.name, half.encode())
    assert changes(at.refresh()) == {"widget_thing.b": "changed"}
    with at.database.connect() as conn:
        rows = conn.execute(
            "select p.resources from kl.read_state(%(name)s) as r,"
            " kl.read_state_page(%(name)s, r.version_id, '', 9) as p",
            {"name": at.name},
        )
        assert r"\ud800" in str(rows.fetchall())


@pytest.mark.variant
def test_data_sources_and_builtin_resources_are_skipped(at: Refreshing) -> None:
    at.provider()
    at.put(widget("a"), widget("d", mode="data"), resource("kept"))
    result = at.refresh()
    assert (result.resources_checked, result.resources_skipped) == (1, 1)
    assert len(at.calls("ReadResource")) == 1
    assert at.instances().keys() == {"a", "d", "kept"}


@pytest.mark.variant
def test_deposed_objects(at: Refreshing) -> None:
    at.provider(reads_by_id={"old": GONE})
    old = instance(thing("old"), deposed="00c0ffee", **PLAIN)
    at.put(widget("a", instance(thing("new"), **PLAIN), old))
    assert changes(at.refresh()) == {"widget_thing.a 00c0ffee": "deleted"}
    assert at.instances()["a"]["attributes"]["id"] == "new"


@pytest.mark.slow
def test_private_data(at: Refreshing) -> None:
    answer = {"new_state_json": thing("a")}
    at.provider(reads=[answer | {"private_b64": "bmV3"}])
    at.put(widget("a", instance(thing("a"), private="b2xk", **PLAIN)))
    assert changes(at.refresh(upgrade=True)) == {"widget_thing.a": "normalized"}
    assert at.drift() == {}
    assert at.instances()["a"]["private"] == "bmV3"
    at.provider(reads=[answer])
    at.refresh()
    assert "private" not in at.instances()["a"]
    sent = [bytes.fromhex(call["private"]) for call in at.calls("ReadResource")]
    assert sent == [b"old", b"new"]


@pytest.mark.variant
def test_identities(at: Refreshing) -> None:
    identity = {"version": 2, "attributes": [{"name": "arn", "type": "string"}]}
    at.provider(
        identity_schemas={"widget_thing": identity},
        reads_by_id={
            "b": {"new_state_json": thing("b"), "identity_msgpack_hex": "81a361726ea3617c62"},
            "c": {"new_state_json": thing("c")},
            "d": {"new_state_json": thing("d"), "identity_msgpack_hex": "81a361726ea3617c62"},
        },
    )
    old = {"identity": {"arn": "x"}, "identity_schema_version": 1}
    at.put(
        widget("a", instance(thing("a"), **PLAIN, **old)),
        widget("b", instance(thing("b"), **PLAIN, **old | {"identity_schema_version": 2})),
        widget("d", instance(thing("d"), **PLAIN)),
        widget("c", instance(thing("c"), **PLAIN, **old | {"identity_schema_version": 2})),
    )
    at.refresh(upgrade=True)
    assert at.drift() == {}
    found = at.instances()
    assert (found["a"]["identity"], found["a"]["identity_schema_version"]) == ({"arn": "x"}, 2)
    assert (found["b"]["identity"], found["b"]["identity_schema_version"]) == ({"arn": "a|b"}, 2)
    assert not (found["c"] | found["d"]).keys() & {"identity", "identity_schema_version"}
    calls = at.calls()
    assert [c["version"] for c in calls if c["call"] == "UpgradeResourceIdentity"] == [1]
    sent = {bytes.fromhex(c["identity"]) for c in calls if c["call"] == "ReadResource"}
    assert sent == {b"", b"\x81\xa3arn\xa1x"}


def test_sensitive_paths(at: Refreshing) -> None:
    """Those stored and those that the provider sends, but none that the last writer left out."""
    at.provider(reads=[{"new_state_json": thing("a", secret="s"), "sensitive_paths": [["size"]]}])
    stored = [[{"type": "get_attr", "value": "id"}]]
    at.put(widget("a", instance(thing("a"), schema_version=1, sensitive_attributes=stored)))
    at.refresh()
    paths = [path[-1]["value"] for path in at.instances()["a"]["sensitive_attributes"]]
    assert paths == ["id", "size"]


@pytest.mark.slow
@pytest.mark.parametrize("has_marks", [True, False])
def test_marks_of_the_schema_follow_the_last_writer(at: Refreshing, has_marks: bool) -> None:
    """Terraform 1.5 records none and plans an update for each. Newer ones record all."""
    pin = {"name": "pin", "type": "string", "optional": True, "sensitive": True}
    user = {"type_name": "user", "nesting": "LIST", "block": {"attributes": [pin]}}
    at.provider(
        schema={"version": 1, "block": SCHEMA["block"] | {"block_types": [user]}},
        reads_by_id={"b": {"new_state_json": thing("b", user=[{"pin": "1234"}])}},
    )
    members = PLAIN | {"sensitive_attributes": [SECRET_PATH] * has_marks}
    at.put(*(widget(name, instance(thing(name, user=[]), **members)) for name in "ab"))
    assert changes(at.refresh()) == {"widget_thing.b": "changed"}
    marked = [path[-1]["value"] for path in at.instances()["b"]["sensitive_attributes"]]
    assert marked == ["secret", "pin"] * has_marks
    assert "1234" not in str(at.rows("select * from kl.drift where state_name = %(name)s"))


@pytest.mark.slow
def test_each_provider_block_has_its_own_arguments(at: Refreshing) -> None:
    arguments = [
        {"name": "region", "type": "string", "required": True},
        {"name": "token", "type": "string", "optional": True, "sensitive": True},
    ]
    at.provider(provider_schema={"version": 0, "block": {"attributes": arguments}})
    nested = f"module.net.{PROVIDER}.west"
    keyed = f'{PROVIDER}.by["q\\"]uote"]'  # OpenTofu's for_each
    by_key = widget("d")
    by_key["instances"][0]["provider"] = keyed
    del by_key["provider"]
    at.put(
        widget("a"),
        widget("b", provider=f"{PROVIDER}.west"),
        widget("c", module="module.net", provider=nested),
        by_key,
    )
    at.configure(PROVIDER, {"region": "eu"})
    at.configure(nested, {"region": {"env": "REGION"}, "token": {"env": "TOKEN"}})
    at.configure(keyed, {"region": "ap"})
    result = at.refresh({"REGION": "us", "TOKEN": "t0p"})
    assert [failure.address for failure in result.failures] == ["widget_thing.b"]
    assert f"no configuration is stored for {PROVIDER}.west" in result.failures[0].message
    sent = {bytes.fromhex(call["config"]) for call in at.calls("Configure")}
    assert sent == {
        b"\x82\xa6region\xa2eu\xa5token\xc0",
        b"\x82\xa6region\xa2us\xa5token\xa3t0p",
        b"\x82\xa6region\xa2ap\xa5token\xc0",
    }
    at.configure(f"{PROVIDER}.west", {"region": "ap"})
    missing = at.refresh({"TOKEN": "t0p"})
    assert [failure.address for failure in missing.failures] == ["module.net.widget_thing.c"]
    assert "the environment variable REGION is not set" in missing.failures[0].message
    assert "t0p" not in str(missing)


@pytest.mark.slow
def test_one_provider_and_one_object_at_a_time(at: Refreshing) -> None:
    other = "registry.terraform.io/acme/other"
    slow = {name: {"new_state_json": thing(name), "delay": 0.1} for name in "abc"}
    at.provider(reads_by_id=slow)
    at.provider(other, schemas={"other_thing": SCHEMA}, reads_by_id=slow)
    at.put(
        *(widget(name) for name in "abc"),
        *(widget(name, type="other_thing", provider=f'provider["{other}"]') for name in "abc"),
    )
    assert at.refresh(concurrency=1, parallelism=1).resources_checked == 6
    calls = at.calls("Configure", "UpgradeResourceState", "ReadResource")
    one = ["Configure", *["UpgradeResourceState", "ReadResource"] * 3]
    assert [call["call"] for call in calls] == one * 2


@pytest.mark.slow
def test_a_provider_that_is_not_ready_fails_its_own_objects(at: Refreshing) -> None:
    at.provider()
    arguments = {"block": {"attributes": [{"name": "key", "type": "string", "optional": True}]}}
    at.provider("acme/broken", provider_schema=arguments, configure=error("no credentials"))
    broken = 'provider["registry.terraform.io/acme/broken"]'
    at.put(
        widget("a"),
        widget("lost", provider='provider["registry.terraform.io/acme/nowhere"]'),
        widget("old", provider="provider.widget"),
        widget("refused", provider=broken),
        widget("other", type="widget_other"),
    )
    result = at.refresh()
    assert {failure.address: failure.code for failure in result.failures} == {
        "widget_thing.lost": "provider_not_found",
        "widget_thing.old": "invalid_request",
        "widget_thing.refused": "provider_failed",
        "widget_other.other": "provider_unsupported",
    }
    messages = {failure.address: failure.message for failure in result.failures}
    assert "no configuration is stored" in messages["widget_thing.refused"]
    assert (result.status, result.resources_checked, result.to_version_no) == ("failed", 5, None)
    assert at.versions() == [(1, "import")]
    run = at.last_run()
    assert (run["status"], run["resources_checked"], run["resources_failed"]) == ("failed", 5, 4)
    assert run["error_summary"].startswith("4 of 5 objects failed; the first: ")


def test_dry_run(at: Refreshing) -> None:
    at.provider(reads_by_id={"a": GONE})
    at.put(widget("a"), widget("b"))
    result = at.refresh(dry_run=True)
    assert (result.status, result.to_version_no) == ("succeeded", None)
    assert changes(result) == {"widget_thing.a": "deleted"}
    assert at.versions() == [(1, "import")]
    assert at.drift() == {}
    run = at.last_run()
    assert (run["status"], run["to_version_no"], run["resources_checked"]) == ("succeeded", None, 2)


@pytest.mark.slow
def test_many_objects(at: Refreshing) -> None:
    at.provider(reads_by_id={"w123": GONE})
    at.put(*(widget(f"w{n:03}") for n in range(230)))
    result = at.refresh()
    assert (result.resources_checked, len(result.changes)) == (230, 1)
    assert len(at.calls("ReadResource")) == 230
    assert len(at.instances()) == 229


def test_states_without_objects_to_read(at: Refreshing) -> None:
    with pytest.raises(KilolockError) as unknown:
        at.refresh()
    assert unknown.value.code == "state_not_found"
    put(at.database, at.name, ENCRYPTED)
    with pytest.raises(KilolockError) as encrypted:
        at.refresh()
    assert encrypted.value.code == "unsupported_capability"


def test_a_refresh_that_has_ended_cannot_commit(backend: Backend) -> None:
    backend.post(state(1, widget("a")))
    query = backend.server.as_kl_server
    [(run_id,)] = query("select run_id from kl.begin_refresh(%(state)s)", state=backend.name)
    run = {"state": backend.name, "id": run_id}
    query("select kl.finish_refresh(%(state)s, %(id)s, 'failed', 'a provider crashed')", **run)
    with pytest.raises(psycopg.Error, match="the refresh has ended already: failed"):
        query("select kl.commit_refresh(%(state)s, %(id)s, '{}', '{}', 1)", **run)
