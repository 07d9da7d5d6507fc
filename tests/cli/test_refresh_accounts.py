"""A refresh with the credentials of another account, and -only, which keeps accounts apart."""

from dataclasses import dataclass
from uuid import uuid4

import pytest

from tests.support.clouds.refreshing import PROVIDER, Refreshing, error, widget
from tests.support.network.chat import running_chat
from tests.support.processes.client import Kl
from tests.support.servers.service import Server, running_server
from tests.support.servers.writing import put
from tests.support.states.documents import ENCRYPTED, instance, state
from tests.support.states.findings import Team
from tests.support.states.mirroring import Mirror

pytestmark = pytest.mark.variant

OWN, OTHER = "111111111111", "222222222222"
GONE = {"new_state_json": None}


def schema(*arn_flags):
    attributes = [
        {"name": "id", "type": "string", "computed": True},
        {"name": "size", "type": "number", "optional": True},
        {"name": "arn", "type": "string", **dict.fromkeys(arn_flags, True)},
    ]
    return {"version": 0, "block": {"attributes": attributes, "block_types": []}}


def values(name, account=OWN, size=1):
    return {"arn": f"arn:aws:logs:us-east-1:{account}:{name}", "id": name, "size": size}


def group(name, account=OWN, size=1, **members):
    return widget(name, instance(values(name, account, size)), **members)


def found(name, account=OWN, size=1):
    return {"new_state_json": values(name, account, size)}


@dataclass
class Estate:
    """The state prod, whose objects "drifted" and "deleted" have findings."""

    kl: Kl
    server: Server
    prod: Refreshing

    def cloud(self, arn_flags=("computed",), **reads):
        self.prod.provider(schema=schema(*arn_flags), reads_by_id=reads)

    def stored(self):
        """Return all that a refresh in the wrong account must leave as it is."""
        return self.prod.versions(), self.server.rows("select * from kl_internal.drift order by id")

    def commit(self, *resources, **arguments):
        """Commit as a client that makes no check of its own. Return the response."""
        run_id = self.server.call("begin_refresh", state="prod")["run_id"]
        fixed = {"state": "prod", "run_id": run_id, "gone": [], "upgraded": [], "checked": 4}
        body = fixed | arguments | {"resources": resources}
        return self.server.client.post("/v1/call/commit_refresh", json=body)


@pytest.fixture
def estate(kl, newest_cluster, tmp_path, monkeypatch):
    with newest_cluster.clone() as database, running_server(database) as server:
        monkeypatch.setenv("KL_STATE_URL", server.url)
        monkeypatch.setenv("KL_PROVIDER_PATH", str(tmp_path))
        estate = Estate(kl, server, Refreshing(database, tmp_path, "prod"))
        estate.prod.put(*map(group, ("api", "billing", "deleted", "drifted")))
        estate.cloud(drifted=found("drifted", size=2), deleted=GONE)
        assert kl("refresh", "prod").exit_code == 0
        yield estate


def test_another_account_changes_neither_the_state_nor_its_findings(estate):
    before = estate.stored()
    estate.cloud(api=found("api", OTHER), billing=GONE, drifted=found("drifted"))
    done = estate.kl("refresh", "-all")
    assert done.exit_code == 1
    assert f"is in account {OWN}, but the provider has read account {OTHER}" in done.lines[1]
    assert "kl delete" not in done.err
    assert estate.stored() == before
    assert estate.prod.last_run()["error_summary"].endswith("api: provider_wrong_account")
    assert [row["coverage"] for row in estate.server.call("last_refreshes")] == ["failed"]


def test_the_database_refuses_another_account_from_any_client(estate):
    before = estate.stored()
    for arguments in ({}, {"failed": 1}, {"dry_run": True}):
        response = estate.commit(group("api", OTHER), group("drifted"), **arguments)
        assert response.status_code == 400
        assert "has read widget_thing.api from another account" in response.json()["message"]
    assert estate.stored() == before


def test_the_database_refuses_a_type_without_a_schema(estate):
    estate.prod.put(group("api", type="widget_other"), serial=9)
    assert estate.commit(group("api", OTHER, type="widget_other")).status_code == 400


def test_an_arn_that_the_user_sets_can_drift_to_another_account(estate):
    estate.cloud(["required"], api=found("api", OTHER))
    assert estate.kl("refresh", "prod").exit_code == 0
    assert estate.prod.drift()["widget_thing.api"] == ["arn"]


def test_an_optional_arn_that_is_computed_is_the_objects_own(estate):
    estate.cloud(["optional", "computed"], api=found("api", OTHER))
    assert [failure.code for failure in estate.prod.refresh().failures] == [
        "provider_wrong_account"
    ]
    assert estate.commit(group("api", OTHER)).status_code == 400


def test_an_arn_may_lose_and_gain_its_account(estate):
    for account in ("", OTHER):
        estate.cloud(api=found("api", account))
        assert estate.kl("refresh", "prod").exit_code == 0


def test_each_alias_may_have_its_own_account(estate):
    alias = f"{PROVIDER}.other"
    estate.prod.put(group("api"), group("copy", OTHER, provider=alias), serial=9)
    estate.cloud(api=found("api", size=2), copy=found("copy", OTHER, size=2))
    assert estate.kl("refresh", "prod").exit_code == 0

    before = estate.stored()
    estate.cloud(api=found("api", size=3), copy=found("copy", OWN))
    assert [failure.provider for failure in estate.prod.refresh().failures] == [alias]
    assert estate.stored() == before


def refused_by_sdk(account):
    identity = 'cty.ObjectVal(map[string]cty.Value{"account_id":cty.StringVal("%s")})'
    return error(
        "Unexpected Identity Change: During the read operation, ...\n\n"
        f"Current Identity: {identity % OWN}\n\nNew Identity: {identity % account}"
    )


def refused_by_framework(account):
    identity = 'tftypes.Object["account_id":tftypes.String]<"account_id":tftypes.String<"%s">>'
    detail = f"Current Identity: {identity % OWN}\n\nNew Identity: {identity % account}"
    return error("Unexpected Identity Change", detail=detail)


@pytest.mark.parametrize("refused", [refused_by_sdk, refused_by_framework])
def test_a_provider_refuses_an_identity_of_another_account(estate, refused):
    before = estate.stored()
    estate.cloud(api=refused(OTHER), billing=GONE)
    assert estate.kl("refresh", "prod").exit_code == 1
    assert estate.stored() == before

    estate.cloud(api=refused(OWN), billing=GONE)  # an ordinary failure
    assert estate.kl("refresh", "prod").exit_code == 1
    assert estate.prod.drift()["widget_thing.billing"] == "deleted"


@pytest.mark.slow
@pytest.mark.parametrize("flags", [(), ("-dry-run",)])
def test_the_webhook_hears_only_of_the_failure(estate, flags):
    with running_chat() as (url, texts):
        estate.cloud(drifted=found("drifted", size=2))
        estate.kl("refresh", "prod", "-webhook", url)
        estate.cloud(api=error("denied"), billing=GONE, drifted=found("drifted", OTHER))
        (row,) = estate.kl("refresh", "-all", "-json", "-webhook", url, *flags).json
    assert row["drift"] == []
    assert row["error"].startswith("widget_thing.drifted: the object is in account")
    assert texts[-1].startswith("Could not refresh prod")
    assert "widget_thing" not in texts[-1]


def test_a_namesake_does_not_restore_an_object_of_a_mirror(kl, service):
    mirror = Mirror(kl, service, uuid4().hex)
    mirror.save("app.tfstate", state(1, group("api"), group("billing")))
    mirror.run("source")
    team = Team(mirror.backend("app"))
    assert team.refresh(gone=["widget_thing.api"], in_root=False) == {"widget_thing.api": "deleted"}
    with pytest.raises(AssertionError, match=r"widget_thing\.api from another account"):
        team.refresh(group("api", OTHER), in_root=False)


def test_only_selects_states(estate):
    def refreshed(*flags):
        return sorted(row["state"] for row in estate.kl("refresh", "-all", "-json", *flags).json)

    for name in ("dev", "dev/dns", "devices"):
        Refreshing(estate.prod.database, estate.prod.mirror, name).put(group("api"))
    assert refreshed("-only", "dev") == ["dev", "dev/dns"]
    assert refreshed("-only", "prod", "-only", "dev*", "-older-than", "1h") == ["devices"]

    typo = estate.kl("refresh", "-all", "-only", "dev", "-only", "pro")
    assert typo.exit_code == 1
    assert "-only pro matches no state; the names are prod, dev" in typo.err


def test_only_says_what_it_cannot_select(estate):
    put(estate.prod.database, "secret", ENCRYPTED)
    done = estate.kl("refresh", "-all", "-only", "secret")
    assert "not covered (encrypted by the client): secret" in done.err
    assert "-only needs -recursive or -all" in estate.kl("refresh", "prod", "-only", "prod").err
    assert estate.kl("refresh", "-all", "-recursive", "-only", "prod").exit_code == 2
