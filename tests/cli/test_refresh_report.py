"""What kl refresh and kl drift report, as ADR 0006 spells it, and the caches behind a refresh."""

import json
from pathlib import Path

import pytest

from tests.support.clouds.refreshing import PROVIDER, SOURCE, Refreshing, error, thing, widget
from tests.support.servers.service import running_server
from tests.support.servers.writing import put
from tests.support.states.documents import encoded, instance, resource, state

pytestmark = pytest.mark.variant

COUNTERS = ("resources_checked", "resources_changed", "resources_failed", "resources_superseded")


@pytest.fixture
def stub(here, cli_database, tmp_path, name, monkeypatch):
    del here
    monkeypatch.setenv("KL_PROVIDER_PATH", str(tmp_path))
    return Refreshing(cli_database, tmp_path, name)


def test_drift_addresses_and_counters(here, stub):
    names = [f"n{no:02}" for no in range(28)]
    stub.provider(reads_by_id={name: {"new_state_json": None} for name in names})
    stub.put(widget("stays"), *map(widget, names))
    lines = here("refresh", stub.name, "-lock-timeout=5m", "-timeout=600").lines
    run = stub.last_run()
    printed = {"_".join(line.split()[:2]): line.split()[-1] for line in lines}
    assert (
        [int(printed[key]) for key in COUNTERS] == [run[key] for key in COUNTERS] == [29, 28, 0, 0]
    )
    [row] = stub.rows(
        "select previous_attributes ->> 'id', current_attributes, detected_at_version_id,"
        " refresh_run_id from kl.current_resource_drift"
        " where state_name = %(name)s and address = 'widget_thing.n00'"
    )
    assert list(row.values()) == ["n00", None, run["to_version_id"], run["id"]]
    listed = lines[lines.index("drift addresses:") + 1 :]
    assert listed[:25] == [f"  widget_thing.{name}" for name in names[:25]]
    assert listed[25].startswith("  ... and 3 more: see the view current_resource_drift")
    assert (run["id"], run["created_at"]) == (run["refresh_run_id"], run["started_at"])
    for flag in ("-n", "--limit"):
        found = here("drift", stub.name, flag, "2", "-json").json
        assert [row["state"] for row in found] == [stub.name] * 2


def test_json_fields(here, stub):
    changed = {"new_state_json": thing("a", size=2)} | error("slow", "WARNING")
    # The drifted object is read twice.
    stub.provider(reads_by_id={"a": changed, "b": error("denied")}, crash_on_read=4)
    stub.put(*map(widget, "abc"))
    found = here("refresh", stub.name, "-parallelism=1", "-json").json
    assert [found[key] for key in COUNTERS] == [stub.last_run()[key] for key in COUNTERS]
    assert (found["changed_addresses"], found["resources_failed"]) == (["widget_thing.a"], 2)
    assert [(c["address"], c["exit_code"]) for c in found["crashes"]] == [("widget_thing.c", 3)]
    assert found["failures"][0]["diagnostics"][0]["summary"] == "denied"
    assert found["warnings"][0]["diagnostic"]["summary"] == "slow"


def test_a_pushed_refresh_is_drift(here, stub):
    assert here("drift", stub.name).code == "state_not_found"
    stub.put(resource("a"))
    Path("a").write_bytes(encoded(state(2, resource("a", instance({"id": "a", "size": 2})))))
    assert here("state", "push", "a", "-state", stub.name, "--source=refresh").exit_code == 0
    [row] = stub.rows("select address from kl.current_resource_drift where state_name = %(name)s")
    assert row["address"] == "terraform_data.a"


@pytest.mark.slow
def test_the_schema_call_is_repeated_unless_it_is_optional(stub):
    stub.provider(schema_optional=False)
    stub.put(widget("a"), widget("b", provider=f"{PROVIDER}.west"))
    assert stub.refresh().status == "succeeded"
    assert len(stub.calls("GetProviderSchema")) == 2


@pytest.mark.slow
def test_a_schema_cached_by_an_earlier_release_is_fetched_once_more(stub):
    stub.provider()
    stub.put(widget("a"))
    stub.refresh()
    with stub.database.connect("postgres") as conn:
        conn.execute(
            "update kl_internal.provider_schemas"
            " set provider = provider - 'get_provider_schema_optional'"
            " where source like '%/acme/widget'"
        )
    stub.refresh()
    stub.refresh()
    assert len(stub.calls("GetProviderSchema")) == 2


def test_analysts_see_provider_configurations_without_secrets(stub):
    shown = {"region": "eu", "key": {"env": "KEY"}, "insecure": True}
    hidden = {"token": "walnut", "pin": 1234, "exec": {"env": {"A": "walnut"}}, "list": ["env"]}
    stub.put(widget("a"))
    stub.configure(f"{PROVIDER}.west", shown | hidden)
    with stub.database.connect("kl_query") as conn:
        rows = conn.execute(
            "select source, alias, config from kl.provider_configs where state_name = %s",
            (stub.name,),
        ).fetchall()
    assert rows == [(SOURCE, "west", shown | dict.fromkeys(hidden, "(sensitive value)"))]


@pytest.mark.slow
def test_a_limited_token_caches_schemas_for_its_state_only(
    kl, newest_cluster, tmp_path, monkeypatch
):
    with (
        newest_cluster.clone() as database,
        running_server(database, KL_AUTH="database") as server,
    ):
        stub = Refreshing(database, tmp_path, "team-a")
        stub.provider(reads_by_id={"a": {"new_state_json": thing("new", secret="walnut")}})
        unmarked = widget("a", instance(thing("a", secret="walnut"), schema_version=1))
        for name in ("team-a", "other"):
            put(database, name, state(1, unmarked, terraform_version="1.5.7"))
        [(token,)] = server.rows(
            "select token from kl.create_token('ci', '{state:read,state:write}', null, 'team-a')"
        )
        monkeypatch.setenv("KL_TOKEN", token)
        monkeypatch.setenv("KL_STATE_URL", f"{server.url}/v1/states/team-a")
        monkeypatch.setenv("KL_PROVIDER_PATH", str(tmp_path))
        assert kl("refresh", "-dry-run").lines[-1] == "not drift: 1 computed"
        assert kl("refresh", "-dry-run").exit_code == 0
        assert len(stub.calls("GetProviderSchema")) == 1
        cached = server.rows("select state_name, version, resource_types from kl.provider_schemas")
        assert cached == [("team-a", "1.0.0", ["widget_thing"])]
        shown = dict(server.rows("select state_name, attributes from kl.resources"))
        assert shown["team-a"]["id"] == "a"
        assert shown["other"]["id"] == "(sensitive value)"
        assert "walnut" not in json.dumps(shown)
