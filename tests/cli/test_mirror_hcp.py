"""Imports from HCP Terraform."""

import asyncio
import json
import logging
from functools import partial
from pathlib import Path
from uuid import uuid4

import pytest

from pyengine import install
from pyengine.provider.credentials import find_token
from tests.support.clouds.services import TOKEN, apply_in, terraform_in
from tests.support.modules.switching import having_read, write
from tests.support.servers.service import running_server
from tests.support.states.documents import instance, output, resource, state
from tests.support.states.mirroring import Mirror
from tests.support.states.named_secrets import unique_plain_secret

pytestmark = pytest.mark.slow

SECRET = "Zr8wQ4mXv2Lp9"
NETWORK = f"""
variable "size" {{}}
resource "terraform_data" "vpc" {{ input = var.size }}
output "key" {{
  value     = "{SECRET}"
  sensitive = true
}}
"""
COPY = 'resource "terraform_data" "a" { input = data.terraform_remote_state.net.outputs.key }'


@pytest.fixture
def mirror(kl, service):
    return Mirror(kl, service, uuid4().hex)


def history(*serials):
    lineage = uuid4().hex
    return [state(serial, resource(f"r{serial}"), lineage=lineage) for serial in serials]


def serials(mirror, name):
    return [document["serial"] for document in mirror.stored(name)]


def attributes(mirror, name):
    query = "select attributes from kl.resource_history where state_name = %(name)s"
    return json.dumps(mirror.backend(name).rows(query))


@pytest.mark.variant
def test_what_terraform_wrote_is_mirrored_with_dates_and_masks(mirror, hcp):
    write({"net/main.tf": hcp.block('name = "net"') + NETWORK})
    write({"app/main.tf": hcp.block('name = "app"', "remote") + hcp.reader("net") + COPY})
    apply_in("net", "-var=size=1")
    terraform_in("net", "apply", "-auto-approve", "-var=size=2")
    apply_in("app")
    hcp.add("unused")
    hcp.page_size = 1
    hcp.requests.clear()
    hcp.blobs.requests.clear()

    mirror.run(hcp.location)
    assert mirror.names() == ["app", "net"]
    written = hcp.workspaces["net"].versions
    assert serials(mirror, "net") == [version.serial for version in written]
    dates = mirror.command("history", f"{mirror.prefix}/net").out.decode()
    assert [version.created_at[:10] in dates for version in written] == [True, True]
    assert SECRET in json.dumps(mirror.stored("app"))
    assert SECRET not in attributes(mirror, "app")
    assert mirror.findings() == {}
    assert {request.method for request in hcp.requests} == {"GET"}
    assert {request.token for request in hcp.blobs.requests} == {""}


def test_only_versions_that_were_current_become_history(mirror, hcp):
    first, deleted, never, second, snapshot = history(1, 2, 3, 4, 5)
    hcp.add("app", first)
    hcp.save("app", deleted, status="backing_data_soft_deleted")
    hcp.save("app", never, status="discarded")
    hcp.save("app", second)
    hcp.save("app", first)  # a rollback
    hcp.save("app", snapshot, intermediate=True)
    hcp.save("app", snapshot, status="pending")
    done = mirror.run(hcp.location)
    assert serials(mirror, "app") == [1, 4, 1]
    assert "1 earlier version of 2024-03-02 (a retention policy has deleted" in done.err
    assert mirror.findings() == {"app": "missing history"}

    hcp.workspaces["app"].versions[-2].intermediate = False
    mirror.run(hcp.location)
    assert serials(mirror, "app") == [1, 4, 1, 5]


@pytest.mark.parametrize("download", ["redirect", "signed", "relative"])
def test_a_signed_url_gets_no_token_and_is_not_shown(mirror, hcp, download, monkeypatch, request):
    monkeypatch.setenv("KL_LOG", "debug")
    log = logging.getLogger("kilolock")  # kl runs in this process, and would leave its handler
    monkeypatch.setattr(log, "handlers", [])
    request.addfinalizer(partial(log.setLevel, log.level))
    hcp.download = download
    hcp.add("good", *history(1))
    (lost,) = hcp.add("lost", *history(1)).versions
    del hcp.blobs.versions[lost.signature]
    done = mirror.run(hcp.location, "-json")
    assert mirror.findings() == {"lost": "not imported"}
    assert mirror.names() == ["good"]
    assert {sent.token for sent in hcp.blobs.requests} == {""}
    stored = json.dumps(mirror.server.call("import_findings") + mirror.server.call("list_imports"))
    assert "signed" not in done.err + done.out.decode() + stored


def test_a_download_without_tls_is_refused(mirror, hcp):
    plain = {"hosted-state-download-url": f"http://{hcp.host}/download/signed"}
    hcp.add("app")
    hcp.save("app", state(), attributes=plain)
    assert "does not use HTTPS" in mirror.run(hcp.location, exit_code=1).err


def test_a_sanitized_state_is_not_imported(mirror, hcp):
    hcp.add("other", *history(1))
    hcp.add("app")
    hcp.save("app", state(), attributes={"sanitized-state-download-url": "/sanitized"})
    assert "customer-held key" in mirror.run(hcp.location).err
    assert mirror.names() == ["other"]


@pytest.mark.variant
def test_a_forbidden_state_is_a_finding_and_stays(mirror, hcp):
    hcp.add("open", *history(1))
    hcp.add("secret", *history(1), may_read=False)
    later = hcp.add("later", *history(1))
    mirror.run(hcp.location)
    assert mirror.findings() == {"secret": "not imported"}
    mirror.migrate("from", hcp.location, exit_code=1)

    later.may_read = False
    mirror.run(hcp.location, "-delete-missing", exit_code=1)
    assert mirror.findings() == {"secret": "not imported", "later": "not updated"}
    assert serials(mirror, "later") == [1]


def test_only_an_owner_can_tell_that_a_workspace_is_gone(mirror, hcp):
    for name in ("kept", "gone"):
        hcp.add(name, *history(1))
    mirror.run(hcp.location)
    del hcp.workspaces["gone"]
    assert "no longer sees" in mirror.run(hcp.location, "-delete-missing", exit_code=1).err
    assert mirror.findings() == {"gone": "not updated"}
    assert mirror.names() == ["gone", "kept"]
    hcp.is_owner = True
    mirror.run(hcp.location, "-delete-missing")
    assert mirror.names() == ["kept"]


def test_a_token_that_sees_nothing_fails_the_run(mirror, hcp):
    hcp.add("app", *history(1), may_read=False)
    assert "could be imported" in mirror.run(hcp.location, exit_code=1).err
    hcp.workspaces.clear()
    assert "sees no workspace" in mirror.run(hcp.location, exit_code=1).err
    assert "no organization other" in mirror.run(f"tfe://{hcp.host}/other", exit_code=1).err


def test_rate_limits_and_server_errors_are_retried(mirror, hcp):
    hcp.add("app", *history(1))
    limited = (429, b"", {"X-RateLimit-Reset": "0.001"})
    hcp.script = [None, *[limited] * 5, (503, b"")]
    mirror.run(hcp.location)
    assert mirror.names() == ["app"]
    hcp.script = [limited] * 21
    assert "keeps limiting" in mirror.run(hcp.location, exit_code=1).err
    hcp.script = [(200, b"<html>")]
    assert "check the host name" in mirror.run(hcp.location, exit_code=1).err


@pytest.mark.costly
def test_a_repeated_mirror_needs_only_the_listing(mirror, hcp):
    for number in range(300):
        hcp.add(f"w{number}", *history(1))
    assert "[300/300]" in mirror.run(hcp.location).err
    hcp.requests.clear()
    assert b"300 unchanged" in mirror.run(hcp.location).out
    assert len(hcp.requests) == 4


def test_a_server_without_the_relationship_or_a_history(mirror, hcp):
    hcp.has_history = hcp.has_relationship = False
    hcp.add("app", *history(1, 2))
    hcp.add("unused")
    mirror.run(hcp.location)
    assert serials(mirror, "app") == [2]
    assert mirror.findings() == {"app": "missing history"}


@pytest.mark.parametrize(
    ("lock", "exit_code"),
    [
        (("users", "Moving to Kilolock"), 0),
        (("teams", None), 0),
        (("runs", None), 1),
        (("users", "Locked by Terraform"), 1),
        (("", None), 1),
    ],
)
def test_a_migration_accepts_only_the_lock_of_a_person(mirror, hcp, lock, exit_code):
    hcp.add("app", *history(1), lock=lock)
    mirror.migrate("from", hcp.location, exit_code=exit_code)
    assert mirror.names() == ([] if exit_code else ["app"])


@pytest.mark.variant
def test_a_lock_without_a_reason_is_reported(mirror, hcp):
    hcp.add("app", *history(1), lock=("users", None))
    hcp.add("ci", *history(1), lock=("teams", ""))
    hcp.add("frozen", *history(1), lock=("users", "Moving to Kilolock"))
    hcp.add("idle", *history(1))
    for _ in ("imported", "unchanged"):
        printed = mirror.migrate("from", hcp.location).err
        [warning] = (line for line in printed.splitlines() if "lock without a reason" in line)
        assert [name.split("/")[-1] for name in warning.split(": ")[-1].split(", ")] == [
            "app",
            "ci",
        ]


@pytest.mark.costly
@pytest.mark.parametrize("binary", ["terraform", "tofu"])
def test_the_lock_of_a_local_apply_is_recognized(mirror, hcp, binary):
    write({"main.tf": hcp.block('name = "app"') + 'resource "terraform_data" "a" {}'})
    apply_in(".", binary=binary)
    hcp.workspaces["app"].lock = ("users", hcp.lock_reasons[-1])
    assert "Terraform holds" in mirror.migrate("from", hcp.location, exit_code=1).err


@pytest.mark.parametrize(
    ("selection", "workspace"),
    [({"name": "Net-Prod"}, None), ({"prefix": "net-"}, "prod"), ({"prefix": "net-"}, "net-prod")],
)
def test_a_reader_is_linked_in_any_order(mirror, hcp, selection, workspace):
    secret = unique_plain_secret()
    reader = having_read(hcp.reader_config(**selection), backend="remote", workspace=workspace)
    reader["resources"].append(resource("copy", instance({"input": secret})))
    hcp.add("app", reader)
    mirror.run(hcp.location)
    assert mirror.findings() == {"app": "unlinked reader"}
    assert secret in attributes(mirror, "app")
    hcp.add("net-prod", state(outputs={"key": output(secret, sensitive=True)}))
    mirror.run(hcp.location)
    assert mirror.findings() == {}
    assert secret not in attributes(mirror, "app")


@pytest.mark.costly
def test_an_upgrade_links_the_stored_readers(kl, newest_cluster, hcp):
    secret = unique_plain_secret()
    reader = having_read(hcp.reader_config(name="net"), backend="remote")
    reader["resources"].append(resource("copy", instance({"input": secret})))
    hcp.add("net", state(outputs={"key": output(secret, sensitive=True)}))
    with newest_cluster.clone() as database, running_server(database) as server:
        mirror = Mirror(kl, server, "old")
        mirror.backend("app").post(reader).raise_for_status()
        server.superuser.execute(
            "delete from kl_internal.upstreams;"
            " delete from kl_internal.migrations where name like '%_service_readers'"
        )
        mirror.run(hcp.location)
        assert secret in attributes(mirror, "app")
        asyncio.run(install.migrate(database.conninfo("postgres")))
        assert secret not in attributes(mirror, "app")


def test_an_export_has_the_usual_file_name(mirror, hcp):
    hcp.add("app", *history(1))
    mirror.run(hcp.location)
    mirror.migrate("to", "out")
    assert list(map(str, Path("out").rglob("*.*"))) == ["out/app/terraform.tfstate"]


def test_a_host_without_a_token_is_not_contacted(mirror, hcp, monkeypatch):
    write({".services/credentials.tfrc": f'credentials "other.example" {{ token = "{TOKEN}" }}'})
    monkeypatch.setenv("TFE_TOKEN", TOKEN)
    assert f"terraform login {hcp.host}" in mirror.run(hcp.location, exit_code=2).err
    assert hcp.requests == []
    monkeypatch.setenv(f"TF_TOKEN_{hcp.host}", "expired")
    assert "is invalid or has expired" in mirror.run(hcp.location, exit_code=1).err


def test_an_api_on_another_host_gets_no_request(mirror, hcp):
    hcp.script = [(200, {"tfe.v2": f"https://{hcp.blobs.host}/api/v2/"})]
    assert "on another host" in mirror.run(hcp.location, exit_code=1).err
    assert hcp.blobs.requests == []


@pytest.mark.parametrize(
    "location",
    ["tfe://127.0.0.1", "tfe://a:hunter2@127.0.0.1/acme", "tfe://127.0.0.1/acme/app", "tfe:///a"],
)
def test_an_invalid_location_is_explained(mirror, location):
    error = mirror.run(location, exit_code=2).err
    assert "must be tfe://HOST/ORGANIZATION" in error
    assert "hunter2" not in error


@pytest.mark.variant
def test_the_sources_of_a_token_have_terraforms_order(tmp_path):
    def token(**variables):
        return find_token("my-tfe.example", variables, tmp_path)

    helper = tmp_path / ".terraform.d/plugins/terraform-credentials-vault"
    write({helper: '#!/bin/sh\necho "{\\"token\\": \\"$*\\"}"'})
    helper.chmod(0o755)
    assert token() == ""
    blocks = 'credentials_helper "vault" { args = ["-x"] }\ncredentials "other" { token = "no" }\n'
    write({tmp_path / ".terraformrc": blocks})
    assert token() == "-x get my-tfe.example"
    write({tmp_path / ".terraformrc": blocks + 'credentials "My-TFE.example" {\ntoken = "rc"\n}'})
    assert token() == "rc"
    saved = {"credentials": {"my-tfe.example": {"token": "login"}}}
    write({tmp_path / ".terraform.d/credentials.tfrc.json": json.dumps(saved)})
    assert token() == "login"
    assert token(TF_CLI_CONFIG_FILE=str(tmp_path / ".terraformrc")) == "rc"
    assert token(TF_TOKEN_my__tfe_example="variable\n") == "variable"
    assert token(TF_TOKEN_my_tfe_example="another host") == "login"
