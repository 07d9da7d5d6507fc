"""Imports from Google Cloud Storage and Azure, and the lookup from a backend to its state."""

import json
import subprocess
from base64 import b64encode
from contextlib import contextmanager
from datetime import datetime
from hashlib import md5
from http.server import BaseHTTPRequestHandler, HTTPServer
from threading import Thread
from urllib.parse import parse_qsl, urlsplit
from uuid import uuid4

import pytest

from tests.support.clouds import emulators
from tests.support.modules.switching import block, having_read, read, tables, write
from tests.support.modules.terraform import environment
from tests.support.servers.daemons import free_ports, require
from tests.support.states.documents import encoded, instance, output, resource, state
from tests.support.states.mirroring import Mirror
from tests.support.states.named_secrets import unique_plain_secret

pytestmark = pytest.mark.slow

HISTORY = [state(serial, resource("a", instance({"id": str(serial)}))) for serial in range(1, 5)]
DECLARED = 'resource "terraform_data" "a" {}\n'
SECRET = "plum-kettle-9041"


@pytest.fixture(scope="module")
def gcs():
    with emulators.running_gcs() as url:
        yield url


@pytest.fixture(scope="module")
def azurite():
    with emulators.running_azurite() as url:
        yield url


@pytest.fixture
def mirror(kl, service, monkeypatch):
    emulators.use_emulators(monkeypatch)
    return Mirror(kl, service, uuid4().hex)


@pytest.fixture(params=["gcs", "azurite"])
def bucket(request):
    kind = emulators.GoogleBucket if request.param == "gcs" else emulators.AzureContainer
    return kind(request.getfixturevalue(request.param))


def test_history_workspaces_and_deletions(mirror, bucket):
    bucket.put(bucket.key("app"), *HISTORY[:2])
    bucket.put(bucket.key("app", "prod"), state(lineage="prod"))
    bucket.put("live/notes.json", {})
    bucket.put("live2/default.tfstate", state())
    mirror.run(*bucket.arguments)
    assert mirror.names() == ["app", "app@prod"]

    bucket.put(bucket.key("app"), *HISTORY[2:])
    bucket.delete(bucket.key("app", "prod"))
    mirror.run(*bucket.arguments, "-delete-missing")
    assert mirror.stored("app") == HISTORY
    assert mirror.names() == ["app"]
    assert mirror.findings() == {}


def test_a_lock_stops_only_the_move(mirror, bucket):
    bucket.put(bucket.key("app"), HISTORY[0])
    write({"main.tf": block(bucket.backend, **bucket.config("app")) + DECLARED})
    with bucket.locked(bucket.key("app")):
        assert "locked in the source" in mirror.run(*bucket.arguments).err
        refused = mirror.migrate("switch", ".", exit_code=1).out
        assert b"was locked" in refused
        assert b"- import may be outdated (1 root module" in refused
        assert "locked (" in mirror.migrate("from", *bucket.arguments, exit_code=1).err
    assert mirror.migrate("from", *bucket.arguments).lines[0] == "1 state: 1 unchanged"
    mirror.migrate("switch", ".")
    assert f"/v1/states/{mirror.prefix}/app" in read("main.tf")


@pytest.mark.parametrize("is_partial", [False, True])
def test_the_switch_finds_all_workspaces(mirror, bucket, is_partial):
    for workspace in ("default", "prod"):
        bucket.put(bucket.key(bucket.name, workspace), state(1, resource(), lineage=workspace))
    mirror.migrate("from", *bucket.arguments)
    arguments = list(bucket.config(bucket.name).items())
    given = dict(arguments[-1:] if is_partial else arguments)
    write({"app/main.tf": block(bucket.backend, **given) + DECLARED})
    mirror.migrate("switch", ".")
    assert tables()["app:prod"]["address"].endswith(f"/{bucket.name}@prod")


def reader_of(backend, config, *secrets, workspace=None):
    document = having_read(config, backend=backend, workspace=workspace)
    document["resources"] += [
        resource(f"r{n}", instance({"id": "r", "env": secret})) for n, secret in enumerate(secrets)
    ]
    return document


def with_secret(secret):
    return state(outputs={"password": output(secret, sensitive=True)})


def shown(mirror, name):
    query = "select attributes ->> 'env' from kl.inventory where state_name = %(name)s"
    return [value for (value,) in mirror.backend(name).rows(query)]


def test_a_reader_is_linked_and_masked(mirror, bucket):
    bucket.put(
        bucket.key("app"), reader_of(bucket.backend, bucket.config("db"), SECRET, workspace="prod")
    )
    assert "unlinked reader" in mirror.run(*bucket.arguments).err
    bucket.put(bucket.key("db", "prod"), with_secret(SECRET))
    mirror.run(*bucket.arguments)
    assert shown(mirror, "app") == ["(sensitive value)"]
    query = "select reads_state from kl.remote_state_reads where state_name = %(name)s"
    assert mirror.backend("app").rows(query) == [(f"{mirror.prefix}/db@prod",)]
    assert mirror.findings() == {}


@pytest.mark.parametrize(
    ("backend", "config", "path"),
    [
        ("s3", {"bucket": "b1", "key": "db.tfstate"}, "b1/db.tfstate"),
        ("gcs", {"bucket": "b2", "prefix": "/db/"}, "b2/db/default.tfstate"),
        ("azurerm", {"storage_account_name": "a", "container_name": "c", "key": "db"}, "a/c/db"),
    ],
)
def test_every_copy_that_matches_is_masked(mirror, backend, config, path):
    secrets = {
        "one/": unique_plain_secret(),
        "two/": unique_plain_secret(),
        "not-": "another-bucket",
    }
    for start, secret in secrets.items():
        mirror.save(start + path, with_secret(secret))
    mirror.save("app.tfstate", reader_of(backend, config, *secrets.values()))
    mirror.update()
    assert sorted(shown(mirror, "app")) == [*["(sensitive value)"] * 2, "another-bucket"]


def test_an_upgrade_links_stored_readers(mirror):
    mirror.save("old/default.tfstate", with_secret(SECRET))
    mirror.update()
    forget = "delete from kl_internal.{} where state_id = kl.state_id(%(name)s) returning 1"
    mirror.as_owner("old", forget.format("state_locations"))
    mirror.backend("app").post(reader_of("gcs", {"bucket": "old"}, SECRET)).raise_for_status()
    mirror.as_owner("app", forget.format("upstreams"))
    assert shown(mirror, "app") == [SECRET]
    mirror.server.rows("select kl_internal.link_stored_imports()")
    assert shown(mirror, "app") == ["(sensitive value)"]


def test_a_copy_is_found_by_the_url_of_its_blob(mirror):
    mirror.save("shop/states/app.tfstate", HISTORY[0])
    mirror.update()
    url = "https://shop.blob.core.windows.net/states/app.tfstate"
    (found,) = mirror.server.call("imports_at", location=url)
    assert found["name"] == f"{mirror.prefix}/shop/states/app"


@pytest.mark.costly
@pytest.mark.parametrize("colon", ["%3A", "_", "\uf03a", ""])
def test_a_copy_without_the_colon_keeps_its_root(mirror, colon):
    for name in ("app.tfstate", f"app.tfstateenv{colon}prod"):
        mirror.save(f"acme/states/{name}", HISTORY[0])
    mirror.update()
    config = {"storage_account_name": "acme", "container_name": "states", "key": "app.tfstate"}
    write({"app/main.tf": block("azurerm", **config) + DECLARED})
    assert b"without the colon" in mirror.migrate("switch", "app", exit_code=1).out


def test_a_sas_token_is_neither_stored_nor_printed(mirror, azurite, monkeypatch):
    monkeypatch.setattr("azure.storage.blob.ExponentialRetry.get_backoff_time", lambda *_: 0)
    container = emulators.AzureContainer(azurite)
    container.put("app.tfstate", HISTORY[0])
    container.put("old.tfstate", {"version": 3})
    token = container.sas_token()
    runs = [mirror.run(f"{container.url}?{token}", "-json")]
    wrong = f"{container.url}x", f"http://127.0.0.1:{free_ports(1)[0]}/acme/closed"
    runs += [mirror.run(f"{url}?{token}", exit_code=1) for url in wrong]
    runs.append(mirror.migrate("to", f"{container.url}?{token}", exit_code=2))
    assert mirror.names() == ["app"]
    stored = [
        mirror.server.rows(f"table kl.{view}")
        for view in ("events", "state_sources", "source_findings")
    ]
    text = repr((stored, [(run.out, run.err) for run in runs]))
    assert "sig=" not in text
    assert dict(parse_qsl(token))["sig"] not in text


def test_a_snapshot_dates_the_write_that_follows_it(mirror, azurite):
    container = emulators.AzureContainer(azurite)
    container.put("app.tfstate", *HISTORY)
    mirror.run(container.url)
    blobs = container.client.list_blobs(include=["snapshots"])
    taken = sorted((datetime.fromisoformat(blob.snapshot),) for blob in blobs if blob.snapshot)
    query = "select created_at from kl.state_versions where state_name = %(name)s order by serial"
    assert mirror.backend("app").rows(query) == taken


class VersionedBlob(BaseHTTPRequestHandler):
    """List Blobs and Get Blob for one blob with versions, which Azurite lacks."""

    # Each lock and unlock adds a version with the same content. The first lock has an empty one.
    contents = (b"", *(encoded(HISTORY[index]) for index in (0, 1, 1, 1, 2, 2)))
    archived = 1

    def do_GET(self):
        assert self.headers["x-ms-version"] == "2021-12-02"
        query = dict(parse_qsl(urlsplit(self.path).query))
        status, headers = 200, {"Content-Type": "application/xml"}
        if query.get("comp") == "list":
            items = [self.item(number) for number in range(len(self.contents))]
            listed = "".join(items if "versions" in query.get("include", "") else items[-1:])
            body = f"<EnumerationResults><Blobs>{listed}</Blobs></EnumerationResults>".encode()
        elif (number := int(query["versionid"][-2])) == self.archived:
            status, headers["x-ms-error-code"] = 409, "BlobArchived"
            body = b"<Error><Code>BlobArchived</Code><Message>Archived</Message></Error>"
        else:
            status, body = 206, self.contents[number]
            headers = {"Content-Range": f"bytes 0-{len(body) - 1}/{len(body)}"}
        self.send_response_only(status)
        for header in (headers | {"Content-Length": str(len(body))}).items():
            self.send_header(*header)
        self.end_headers()
        self.wfile.write(body)

    def item(self, number):
        content = self.contents[number]
        digest = b64encode(md5(content, usedforsecurity=False).digest()).decode()
        is_last = number == len(self.contents) - 1
        current = "<IsCurrentVersion>true</IsCurrentVersion>" if is_last else ""
        return (
            "<Blob><Name>app.tfstate</Name>"
            f"<VersionId>2024-01-01T00:00:00.000000{number}Z</VersionId>{current}<Properties>"
            f"<Last-Modified>Mon, 01 Jan 2024 00:00:00 GMT</Last-Modified><Etag>0x{number}</Etag>"
            f"<Content-Length>{len(content)}</Content-Length><Content-MD5>{digest}</Content-MD5>"
            "<BlobType>BlockBlob</BlobType></Properties></Blob>"
        )


@contextmanager
def serving(handler):
    with HTTPServer(("127.0.0.1", 0), handler) as server:
        Thread(target=server.serve_forever).start()
        try:
            yield f"http://127.0.0.1:{server.server_port}"
        finally:
            server.shutdown()


class Refusing(BaseHTTPRequestHandler):
    """Refuse as the real services do, which the emulators do not. The URL chooses the cause."""

    def do_GET(self):
        status, code, detail = 403, "AuthorizationPermissionMismatch", ""
        if self.path.startswith("/acme/expired"):
            code = "AuthenticationFailed"
            detail = f"Signature not valid in the specified time frame: {SECRET}"
        elif not self.path.startswith("/acme/"):
            status = 401
        body = (
            f"<Error><Code>{code}</Code><Message>Refused.\nRequestId:1</Message>"
            f"<AuthenticationErrorDetail>{detail}</AuthenticationErrorDetail></Error>"
        )
        self.send_response_only(status)
        self.send_header("Content-Type", "application/xml")
        self.send_header("x-ms-error-code", code)
        self.end_headers()
        self.wfile.write(body.encode())


@pytest.mark.parametrize(
    ("source", "remedy"),
    [
        ("URL/acme/role", "Assign the role Storage Blob Data Reader"),
        ("URL/acme/expired", "The SAS token has expired"),
        ("gs://states -endpoint=URL", "the token in GOOGLE_OAUTH_ACCESS_TOKEN has expired"),
    ],
)
def test_a_usual_refusal_names_its_remedy(mirror, monkeypatch, source, remedy):
    monkeypatch.setenv("GOOGLE_OAUTH_ACCESS_TOKEN", SECRET)
    with serving(Refusing) as url:
        report = mirror.run(*source.replace("URL", url).split(), exit_code=1).err
    assert remedy in report
    assert SECRET not in report


def test_blob_versions(mirror):
    with serving(VersionedBlob) as url:
        report = mirror.run(f"{url}/acme/states").err
    assert mirror.stored("app") == HISTORY[1:3]
    assert "1 earlier version of 2024-01-01" in report


def test_the_states_of_the_real_gcs_backend(mirror, gcs):
    bucket = emulators.GoogleBucket(gcs)
    access = {"access_token": "test", "storage_custom_endpoint": f"{gcs}/storage/v1/"}
    write({"app/main.tf": block("gcs", **bucket.config("app"), **access) + DECLARED})
    for command in ("init", "workspace new prod", "apply -auto-approve", "state pull"):
        words = [require("terraform"), "-chdir=app", *command.split()]
        printed = subprocess.check_output(words, env=environment())
    mirror.run(*bucket.arguments)
    assert mirror.names() == ["app", "app@prod"]
    (applied,) = mirror.backend("app@prod").rows(
        "select resource_id from kl.resources where state_name = %(name)s"
    )
    assert applied == (json.loads(printed)["resources"][0]["instances"][0]["attributes"]["id"],)
