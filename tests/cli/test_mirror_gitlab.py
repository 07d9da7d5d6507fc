"""Imports from GitLab."""

import json
from uuid import uuid4

import pytest

from tests.support.clouds.services import TOKEN, GitLabState, apply_in
from tests.support.modules.switching import block, having_read, write
from tests.support.states.documents import instance, output, resource, state
from tests.support.states.mirroring import Mirror
from tests.support.states.named_secrets import unique_plain_secret

pytestmark = pytest.mark.slow

SOME_DAY = "2024-05-01T10:00:00Z"


@pytest.fixture
def mirror(kl, service):
    return Mirror(kl, service, uuid4().hex)


def attributes(mirror, name):
    query = "select attributes from kl.resources where state_name = %(name)s"
    return json.dumps(mirror.backend(name).rows(query))


@pytest.mark.variant
def test_what_terraform_wrote_is_mirrored_with_its_date(mirror, gitlab):
    backend = block("http", address=gitlab.address("example.test"), username="a", password=TOKEN)
    write({"main.tf": backend + 'resource "terraform_data" "zone" {}'})
    apply_in(".")
    gitlab.save("app", state(1, resource("old")))
    gitlab.save("app", state(2, resource("new")))
    gitlab.save("retired", state()).deleted_at = SOME_DAY
    gitlab.states["only-locked"] = GitLabState(locked_at=SOME_DAY)
    gitlab.page_size = 1
    gitlab.requests.clear()
    gitlab.script = [(429, b"", {"Retry-After": "0"})]

    mirror.run(gitlab.location)
    assert mirror.names() == ["app", "example.test"]
    assert [document["serial"] for document in mirror.stored("app")] == [2]
    assert b"2024-03-01" in mirror.command("history", f"{mirror.prefix}/example.test").out
    assert mirror.findings() == dict.fromkeys(("app", "retired"), "missing history")
    assert {r.method for r in gitlab.requests if r.path != "/api/graphql"} == {"GET"}

    gitlab.page_size = 100
    gitlab.requests.clear()
    mirror.run(gitlab.location, "-exclude=*/retired")
    assert len(gitlab.requests) == 1


@pytest.mark.parametrize("project", ["7", "acme%2Finfra", "Acme%2finfra"])
def test_a_reader_of_either_address_is_linked(mirror, gitlab, project):
    secret = unique_plain_secret()
    address = gitlab.address("net%2Eprod", project).replace("//", "//ann:hunter2@")
    reader = having_read({"address": address}, backend="http")
    reader["resources"].append(resource("copy", instance({"input": secret})))
    gitlab.save("app", reader)
    mirror.run(gitlab.location)
    assert secret in attributes(mirror, "app")
    gitlab.save("net.prod", state(outputs={"key": output(secret, sensitive=True)}))
    report = mirror.migrate("from", gitlab.location, "-json").out.decode()
    assert secret not in attributes(mirror, "app")
    assert "hunter2" not in report
    reads = [row for row in json.loads(report)["external_reads"] if mirror.prefix in row["state"]]
    assert [row["linked"] for row in reads] == [True]


def test_a_token_that_sees_no_state_deletes_nothing(mirror, gitlab):
    for name in ("app", "net"):
        gitlab.save(name, state(1, resource(name)))
    mirror.run(gitlab.location)
    gitlab.is_developer = False
    assert "role Developer" in mirror.run(gitlab.location, "-delete-missing", exit_code=1).err
    assert mirror.names() == ["app", "net"]

    gitlab.is_developer = True
    gitlab.states["net"].deleted_at = SOME_DAY
    mirror.run(gitlab.location, "-delete-missing")
    assert mirror.names() == ["app"]


def test_a_locked_state_is_mirrored_but_not_migrated(mirror, gitlab):
    gitlab.save("app", state(0)).locked_at = SOME_DAY
    assert "since 2024-05-01" in mirror.migrate("from", gitlab.location, exit_code=1).err
    mirror.run(gitlab.location)
    assert mirror.findings() == {"app": "locked in the source"}


def test_errors_say_what_to_do(mirror, gitlab, monkeypatch):
    assert "does not exist" in mirror.run(f"gitlab://{gitlab.host}/acme/typo", exit_code=1).err
    assert "project's path" in mirror.run(f"gitlab://{gitlab.host}/7", exit_code=2).err
    gitlab.script = [(200, {"errors": [{"message": "Query has depth of 16"}]})]
    assert "depth of 16" in mirror.run(gitlab.location, exit_code=1).err
    monkeypatch.setenv("GITLAB_TOKEN", "two\nlines")
    assert "lines" not in mirror.run(gitlab.location, exit_code=2).err
    monkeypatch.delenv("GITLAB_TOKEN")
    assert "set GITLAB_TOKEN" in mirror.run(gitlab.location, exit_code=2).err
