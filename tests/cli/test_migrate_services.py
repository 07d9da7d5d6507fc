"""Pulled states, and the check for readers that stay in HCP Terraform or GitLab."""

import json
from uuid import uuid4

import pytest

from tests.support.clouds.services import apply_in, terraform_in
from tests.support.modules.switching import block, having_read, write
from tests.support.states.documents import instance, resource, state, without_schema
from tests.support.states.mirroring import Mirror

pytestmark = pytest.mark.slow

OUTPUTS = 'data "tfe_outputs" "up" {\norganization = "acme"\nworkspace = "%s"\n}\n'


@pytest.fixture
def mirror(kl, service):
    write({".git/HEAD": ""})
    return Mirror(kl, service, uuid4().hex)


def switch_by_hand(mirror, *names):
    for name in names:
        write({f"{name}/backend.tf": block("http", address=mirror.backend(name).address)})


def left(mirror, exit_code=1):
    """Return whether each block that the check lists may be stale."""
    report = mirror.migrate("switch", "-dry-run", ".", "-json", exit_code=exit_code).json
    return {entry["place"]: entry["is_stale"] for entry in report["left"]}


def reading_outputs(workspace):
    values = instance({"organization": "acme", "workspace": workspace})
    return state(1, resource("up", values, mode="data", type="tfe_outputs"))


@pytest.mark.variant
def test_the_placeholder_of_a_pull_replaces_no_state(mirror, hcp):
    write({"app/main.tf": hcp.block('name = "app"') + 'resource "terraform_data" "a" {}'})
    apply_in("app")
    write({"source/app.tfstate": terraform_in("app", "state", "pull")})
    mirror.run("source")
    hcp.workspaces["app"].may_read = False
    write({"source/app.tfstate": terraform_in("app", "state", "pull")})
    assert "check the address and the token" in mirror.run("source", exit_code=1).err
    assert "check the address and the token" in mirror.update(exit_code=1).err
    assert len(mirror.stored("app")) == 1

    mirror.save("app.tfstate", state(0))  # an empty state with a lineage
    mirror.run("source")
    assert mirror.stored("app")[-1]["resources"] == []


@pytest.mark.variant
def test_a_loose_file_that_claims_marks_gets_a_warning(mirror):
    new = without_schema("a") | {"terraform_version": "1.15.5"}
    mirror.save("pulled.tfstate", new)
    mirror.save("old.tfstate", without_schema("a"))
    mirror.save("builtin.tfstate", state(1, resource("a")))
    for key in ("terraform.tfstate", "terraform.tfstate.d/prod/terraform.tfstate"):
        mirror.save(f"root/{key}", new)
    write({"source/root/main.tf": ""})
    mirror.save("cloud/terraform.tfstate", new)
    write({"source/cloud/main.tf": block("remote", hostname="127.0.0.1")})
    ending = f"#pulled-states. States: {mirror.prefix}/cloud, {mirror.prefix}/pulled\n"
    assert ending in mirror.update("-dry-run").err
    assert ending in mirror.run("source").err
    mirror.save("pulled.tfstate", new | {"serial": 2})
    assert "state pull" not in mirror.run("source").err


@pytest.mark.variant
def test_tfe_outputs_of_a_switched_workspace_is_stale(mirror, hcp):
    for name in ("net", "dns"):
        hcp.add(name, state(1, resource(name)))
    hcp.add("app", reading_outputs("net"))
    hcp.add("elsewhere", reading_outputs("net"))
    hcp.add("unaffected", reading_outputs("dns"))
    done = mirror.migrate("from", hcp.location)
    assert b"data.tfe_outputs.up" in done.out
    assert "stay unmasked" not in done.err

    switch_by_hand(mirror, "net", "app")
    check = f'check "c" {{\n{OUTPUTS.replace("up", "checked") % "net"}}}'
    write({"app/net.tf": OUTPUTS % "net", "net/dns.tf": OUTPUTS % "dns", "app/check.tf": check})
    assert left(mirror) == {
        "app: data.tfe_outputs.checked": True,
        "app/net.tf: data.tfe_outputs.up": True,
        "net/dns.tf: data.tfe_outputs.up": False,
        f"state {mirror.prefix}/elsewhere: data.tfe_outputs.up": True,
    }


def test_a_record_or_a_second_writer_reveals_the_old_workspace(mirror, hcp):
    hcp.add("net-prod", state(1, resource("net")))
    hcp.add("app", reading_outputs("net-prod"))
    mirror.migrate("from", hcp.location)
    switch_by_hand(mirror, "net-prod", "app")
    write({"app/main.tf": 'variable "env" { default = "dev" }\n' + OUTPUTS % "net-${var.env}"})
    write({"old/main.tf": hcp.block('name = "net-prod"'), "dns/main.tf": hcp.block('name = "dns"')})
    assert left(mirror) == {"app/main.tf: data.tfe_outputs.up": True, "old": True, "dns": False}


def test_tfe_outputs_may_read_a_pulled_state(mirror):
    mirror.save("pulled.tfstate", state(1, resource("a")))
    mirror.update()
    switch_by_hand(mirror, "pulled")
    write({"pulled/main.tf": OUTPUTS % "any"})
    assert left(mirror) == {"pulled/main.tf: data.tfe_outputs.up": True}


def test_a_reader_of_a_switched_state_is_stale(mirror, hcp, gitlab):
    hcp.add("net", state(1, resource("net")))
    hcp.add("far", having_read(hcp.reader_config(name="net"), backend="remote"))
    gitlab.save("zone", state(1, resource("zone")))
    gitlab.save("away", having_read({"address": gitlab.address("zone")}, backend="http"))
    for source in (hcp, gitlab):
        mirror.migrate("from", source.location)
    switch_by_hand(mirror, "net", "zone")
    write({"net/hcp.tf": hcp.reader("net") + hcp.reader("other")})
    for name, project in (("path", "acme%2Finfra"), ("foreign", "8")):
        config = json.dumps({"address": gitlab.address("zone", project)})
        body = f'backend = "http"\nconfig = {config}'
        write({f"net/{name}.tf": f'data "terraform_remote_state" "{name}" {{\n{body}\n}}'})
    assert left(mirror) == {
        "net/hcp.tf: data.terraform_remote_state.net": True,
        "net/hcp.tf: data.terraform_remote_state.other": False,
        "net/path.tf: data.terraform_remote_state.path": True,
        "net/foreign.tf: data.terraform_remote_state.foreign": False,
        f"state {mirror.prefix}/far: data.terraform_remote_state.up[0]": True,
        f"state {mirror.prefix}/away: data.terraform_remote_state.up[0]": True,
    }


@pytest.mark.variant
def test_an_empty_http_block_counts_as_switched_only_with_a_table(mirror):
    mirror.save("app.tfstate", state(1, resource("a")))
    mirror.update()
    write({"app/backend.tf": block("http")})
    assert left(mirror) == {"app": False}
    address = mirror.backend("app").address
    write({".kl.toml": f'[[root]]\ndirectory = "app"\naddress = "{address}"\n'})
    assert left(mirror, exit_code=0) == {}
