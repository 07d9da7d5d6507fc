"""kl mirror on untidy sources: what it takes, what it records, and when it fails."""

import json
import sys
from pathlib import Path
from uuid import uuid4

import pytest
from botocore.client import BaseClient
from botocore.exceptions import ClientError

from tests.support.clouds.buckets import Bucket, use_cloud
from tests.support.modules.switching import block, write
from tests.support.network.chat import running_chat
from tests.support.servers.daemons import daemon_directory
from tests.support.servers.writing import put
from tests.support.states.documents import instance, lock_info, resource, state
from tests.support.states.mirroring import Mirror

pytestmark = pytest.mark.slow

KEY = "live/app.tfstate"
HISTORY = [state(serial, resource(f"r{serial}")) for serial in range(1, 4)]
FORMAT_3 = {"version": 3, "serial": 1, "modules": [{"resources": {"a.b": {}}}]}


@pytest.fixture
def mirror(kl, service):
    return Mirror(kl, service, uuid4().hex)


@pytest.fixture
def bucket(cloud, monkeypatch):
    use_cloud(monkeypatch, cloud)
    return Bucket(cloud)


def deny(monkeypatch, is_denied):
    """Refuse some requests, as a role's policy does. moto cannot be told to."""
    request = BaseClient._make_api_call

    def checked(client, operation, arguments):
        if is_denied(operation, arguments):
            status = {"HTTPStatusCode": 403}
            raise ClientError(
                {"Error": {"Code": "AccessDenied"}, "ResponseMetadata": status}, operation
            )
        return request(client, operation, arguments)

    monkeypatch.setattr(BaseClient, "_make_api_call", checked)


@pytest.mark.variant
def test_clutter_is_named_once_and_fails_no_run(mirror):
    queue = instance({"id": "q", "arn": "arn:aws:sqs:eu-west-1:111122223333:q"})
    document = state(1, resource("q", queue, type="aws_sqs_queue"))
    mirror.save("app.tfstate", document)
    mirror.save("app.tfstate.bak", document)
    mirror.save("app-before.tfstate", document, written_at=1e9)
    mirror.save("legacy.tfstate", FORMAT_3)
    mirror.save(".app.tfstate.lock.info", lock_info("1"))
    first = mirror.run("source")
    assert "The mirror has 2 states with 2 objects in 1 account." in first.lines
    for text in ("[3/3]", "app.tfstate.bak", "legacy.tfstate", "is a copy of", "may be incomplete"):
        assert text in first.err
    assert mirror.names() == ["app", "app-before"]
    gaps = "select cause, affects_present from kl.incomplete_states where state_name ^@ %(name)s"
    assert dict(mirror.backend("").rows(gaps)) == {
        "not imported": True,
        "locked in the source": False,
    }
    assert "Locked in the source" in mirror.page("")

    again = mirror.run("source")
    assert (again.lines, again.err) == (["3 states: 1 skipped, 2 unchanged"], "")
    mirror.update(exit_code=1)


def test_a_mirror_without_cloud_objects_counts_no_accounts(mirror):
    mirror.save("app.tfstate", state(1, resource("plain", instance({"id": "plain"}))))
    assert "The mirror has 1 state with 1 object." in mirror.run("source").lines


@pytest.mark.parametrize("end", ["corrected", "removed", "excluded"])
def test_a_finding_ends_with_its_cause(mirror, end):
    mirror.save("app.tfstate", state())
    path = mirror.save("legacy.tfstate", FORMAT_3)
    mirror.run("source", "-dry-run")
    assert mirror.findings() == {}
    mirror.run("source")
    mirror.run("source", "-only=*/app")
    assert mirror.findings() == {"legacy": "not imported"}
    if end == "corrected":
        mirror.save("legacy.tfstate", state())
    elif end == "removed":
        path.unlink()
    mirror.run("source", f"-exclude={'legacy.tfstate' if end == 'excluded' else 'none'}")
    assert mirror.findings() == {}


def test_only_backup_suffixes_are_left_out(mirror):
    for suffix in (
        ".bak",
        ".BAK2",
        "~",
        ".old",
        "-backup-2024-01-05",
        ".20240105.bak",
        "env:a-old",
    ):
        mirror.save(f"app.tfstate{suffix}", state())
    mirror.save("backup.tfstate", state())
    mirror.run("source")
    assert mirror.names() == ["app@a-old", "backup"]


def test_a_date_or_a_remark_marks_a_backup_only_beside_its_original(mirror):
    live = [".202101020304", ".oldtown", ".prod"]
    for suffix in ("", ".2021-07-02", ".backup-before-upgrade", ".bak.json", *live):
        mirror.save(f"app.tfstate{suffix}", state())
    mirror.save("web.tfstate.2021-07-02", state())
    mirror.run("source")
    kept = [f"app.tfstate{suffix}" for suffix in live]
    assert mirror.names() == ["app", *kept, "web.tfstate.2021-07-02"]


def test_a_moved_key_is_mirrored_after_the_advised_deletion(mirror):
    old = mirror.save("app.tfstate", HISTORY[0])
    mirror.run("source")
    mirror.save("app/terraform.tfstate", HISTORY[1])
    assert "kl delete" in mirror.run("source").err
    old.unlink()
    mirror.run("source")
    mirror.server.call("delete_state", state=f"{mirror.prefix}/app")
    mirror.run("source")
    assert mirror.backend("app").get().json() == HISTORY[1]


def test_a_new_namesake_does_not_stop_a_state(mirror):
    mirror.save("app.tfstate", HISTORY[0])
    mirror.run("source")
    mirror.save("app.tfstate", HISTORY[1])
    mirror.save("app/terraform.tfstate", state())
    assert "app.tfstate has its name" in mirror.run("source").err
    assert mirror.stored("app") == HISTORY[:2]


@pytest.mark.parametrize("cause", ["invalid", "written"])
def test_a_state_that_cannot_be_updated_fails_every_run(mirror, cause):
    mirror.save("app.tfstate", HISTORY[0])
    mirror.run("source")
    if cause == "written":
        mirror.backend("app").post(HISTORY[2]).raise_for_status()
    mirror.save("app.tfstate", HISTORY[1] if cause == "written" else FORMAT_3)
    for _ in range(2):
        assert "app.tfstate" in mirror.run("source", "-delete-missing", exit_code=1).err
    assert mirror.names() == ["app"]


def test_a_mirror_goes_on_after_a_manual_lock(mirror):
    mirror.save("app.tfstate", HISTORY[0])
    mirror.run("source")
    mirror.command("lock", mirror.backend("app").name, "-reason", "restored from a backup")
    mirror.command("unlock", mirror.backend("app").name)
    mirror.save("app.tfstate", HISTORY[1])
    mirror.run("source")
    assert mirror.stored("app") == HISTORY[:2]


@pytest.mark.parametrize("move", ["import", "switch", "plan", "exclusion"])
def test_a_stopped_mirror_shows_until_the_move(mirror, move):
    def signs():
        checks = mirror.server.rows("select message from kl.health_checks() where name = 'mirrors'")
        metric = "kilolock_state_mirrored_timestamp_seconds"
        metrics = mirror.server.rows(f"select labels from kl.metrics() where name = '{metric}'")
        page = f"{mirror.prefix}</span> has stopped" in mirror.page("")
        return mirror.prefix in str(checks), mirror.prefix in str(metrics), page

    mirror.save("app/terraform.tfstate", state(1, resource()))
    mirror.run("source")
    assert signs() == (False, True, False)
    app = mirror.backend("app")
    mirror.as_owner(
        "app",
        "update kl_internal.source_comparisons set compared_at = now() - interval '2 days'"
        " where state_id = kl.state_id(%(name)s) returning 1",
    )
    assert signs() == (True, True, True)
    if move == "import":
        mirror.update()
    elif move == "switch":
        write({"source/app/main.tf": 'resource "terraform_data" "a" {}'})
        mirror.migrate("switch", "source")
    elif move == "exclusion":
        mirror.save("other.tfstate", state())
        mirror.run("source", "-exclude=*/app")
        mirror.update("-only=*/other")
    else:
        app.lock(lock_info("1")).raise_for_status()
    assert signs() == (False, False, False)


def test_readable_versions_are_imported_beside_the_others(mirror, bucket):
    bucket.put(KEY, HISTORY[0], StorageClass="GLACIER")
    bucket.put(KEY, FORMAT_3, *HISTORY[1:])
    assert "2 earlier versions" in mirror.run(bucket.url).err
    assert mirror.stored("live/app") == HISTORY[1:]
    assert mirror.run(bucket.url).err == ""
    assert "2 earlier versions" in mirror.migrate("from", bucket.url).err


def test_the_last_import_names_history_that_nothing_has_recorded(mirror, bucket):
    bucket.put(KEY, *HISTORY)
    mirror.migrate("from", bucket.url, "-no-history")
    mirror.server.rows("delete from kl_internal.import_findings returning 1")
    assert "2 earlier versions" in mirror.migrate("from", bucket.url).err


def test_a_refused_prefix_deletes_nothing(mirror, bucket, monkeypatch):
    live = f"{bucket.url}/live"
    bucket.put(KEY, HISTORY[0])
    bucket.put(f"env:/prod/{KEY}", HISTORY[1])
    refused = {"env:/"}
    deny(monkeypatch, lambda _, arguments: arguments.get("Prefix") in refused)
    assert f"not listed: {bucket.url}/env:/" in mirror.run(live).err
    assert mirror.run(live).err == ""
    assert "env:/" in mirror.migrate("from", live, exit_code=1).err
    mirror.migrate("from", live, "-workspace-key-prefix=live/")
    refused.clear()
    mirror.run(live)
    refused.add("env:/")
    mirror.run(live, "-delete-missing", exit_code=1)
    refused.add("live/")
    mirror.run(live, "-delete-missing", exit_code=1)
    assert mirror.names() == ["app", "app@prod"]


@pytest.mark.parametrize("operation", ["ListObjectVersions", None])
def test_a_role_without_access_to_versions(mirror, bucket, monkeypatch, operation):
    bucket.put(KEY, *HISTORY)
    deny(monkeypatch, lambda name, arguments: name == operation or "VersionId" in arguments)
    mirror.run(bucket.url)
    assert mirror.stored("live/app") == HISTORY[-1:]
    assert mirror.findings() == {"live/app": "missing history"}


def test_a_workspace_that_was_left_out_keeps_its_root(mirror, bucket):
    bucket.put(KEY, state())
    bucket.put(f"env:/prod/{KEY}", FORMAT_3)
    mirror.run(bucket.url)
    write({"main.tf": block(bucket=bucket.name, key=KEY)})
    assert b"left out" in mirror.migrate("switch", ".", exit_code=1).out


def test_unlisted_workspaces_keep_a_root(mirror, bucket, monkeypatch):
    live = f"{bucket.url}/live"
    bucket.put(KEY, state())
    deny(monkeypatch, lambda _, arguments: arguments.get("Prefix") == "env:/")
    mirror.run(live)
    write({"main.tf": block(bucket=bucket.name, key=KEY)})
    assert b"could not list" in mirror.migrate("switch", ".", exit_code=1).out
    mirror.migrate("from", live, "-workspace-key-prefix=live/")
    mirror.migrate("switch", ".")


def test_empty_and_unreadable_clutter_adds_no_notice(mirror, bucket):
    bucket.put(KEY, HISTORY[0])
    bucket.put("logs/2020.gz", b"log", StorageClass="GLACIER")
    bucket.put("new.tfstate", b"")
    first = mirror.run(bucket.url).err
    assert "logs/2020.gz" in first
    assert "-workspace-key-prefix" in first
    assert mirror.run(bucket.url).err == ""
    mirror.save("old.tfstate", FORMAT_3 | {"modules": [{"resources": {}}]})
    mirror.run("source")
    gaps = "select cause, affects_present from kl.incomplete_states where state_name ^@ %(name)s"
    assert mirror.backend("").rows(gaps) == [("not recognized", False)] * 3

    bucket.delete(KEY)
    bucket.delete("new.tfstate")
    mirror.run(bucket.url, "-delete-missing", exit_code=1)
    assert "live/app" in mirror.names()


@pytest.mark.parametrize("key", [KEY, "live/app"])
def test_a_role_that_may_read_nothing_fails_every_run(mirror, bucket, monkeypatch, key):
    bucket.put(key, HISTORY[0])
    deny(monkeypatch, lambda name, _: name == "GetObject")
    assert key in mirror.run(bucket.url, exit_code=1).err
    mirror.run(bucket.url, exit_code=1)


def test_the_lock_table_is_in_the_region_of_the_bucket(mirror, bucket, monkeypatch):
    bucket.put(KEY, HISTORY[0])
    lock = {"LockID": {"S": f"{bucket.name}/{KEY}"}}
    bucket.create_lock_table().put_item(TableName=bucket.name, Item=lock)
    monkeypatch.setenv("AWS_DEFAULT_REGION", "eu-west-1")
    locked = mirror.migrate("from", bucket.url, f"-dynamodb-table={bucket.name}", exit_code=1)
    assert "locked (DynamoDB" in locked.err
    absent = mirror.migrate("from", bucket.url, "-dynamodb-table=absent", exit_code=1)
    assert "table absent in us-east-1" in absent.err


def test_progress_counts_missing_and_present_states_together(mirror):
    mirror.save("app.tfstate", state())
    gone = mirror.save("gone.tfstate", state())
    mirror.update()
    gone.unlink()
    assert [line[:5] for line in mirror.update().err.splitlines()[:2]] == ["[1/2]", "[2/2]"]


@pytest.mark.parametrize("key", ["old.tfstate", "old"])
def test_format_3_with_a_backend_needs_an_upgrade(mirror, key):
    mirror.save(key, FORMAT_3 | {"backend": {}})
    assert "Terraform 0.12" in mirror.run("source").err


@pytest.mark.parametrize("end", ["", "=", "&sp=r", "=absent.json", "x" * 300])
def test_a_check_without_its_plan_prints_no_signature(mirror, end):
    url = f"{mirror.server.url}/acme/states/app?sv=1&sig=SECRET{end}"
    refused = mirror.command("check", url, exit_code=2).err
    assert "URL=plan.json" in refused
    assert "SECRET" not in refused


@pytest.mark.costly
def test_an_unchanged_bucket_costs_one_listing_of_objects(mirror, bucket, monkeypatch):
    bucket.put(KEY, *HISTORY)
    bucket.put(f"{KEY}.tflock", lock_info("1"))
    bucket.put("legacy.tfstate", FORMAT_3)
    mirror.run(bucket.url)
    operations = []
    deny(monkeypatch, lambda name, _: operations.append(name))
    mirror.run(bucket.url)
    assert operations == ["ListObjectsV2"]


@pytest.mark.parametrize(
    ("marker", "command"),
    [("pipx_metadata.json", "pipx runpip"), ("uv-receipt.toml", "uv pip install --python")],
)
def test_a_missing_extra_gets_the_command_of_the_installer(
    mirror, monkeypatch, tmp_path, marker, command
):
    (tmp_path / marker).touch()
    monkeypatch.setattr(sys, "prefix", str(tmp_path))
    monkeypatch.setitem(sys.modules, "pyengine.client.migration.sources.bucket", None)
    assert command in mirror.run("s3://b", "-endpoint=invalid", exit_code=2).err


@pytest.mark.costly
def test_a_mirror_and_its_first_query_need_no_server(mirror, kl):
    mirror.save("app.tfstate", HISTORY[0])
    with daemon_directory() as (directory, _), pytest.MonkeyPatch.context() as patch:
        patch.setenv("KL_DATA_DIR", str(directory / "data"))
        done = kl("mirror", "source")
        assert "kld serve" in done.lines[-1], done.err
        assert "kld views" in done.lines[-3]
        assert "slow" not in done.err
        assert b"terraform_data" in kl("query", done.lines[-2].split("'")[1]).out


@pytest.mark.costly
def test_a_failure_is_posted_when_it_begins(mirror, monkeypatch):
    paths = [mirror.save(f"{name}.tfstate", HISTORY[0]) for name in ("app", "web")]
    with running_chat() as (url, texts):
        monkeypatch.setenv("KL_WEBHOOK", url)
        mirror.run("source")
        for count, path in enumerate(paths, 1):
            path.write_text('{"version": 4, "serial": "t0p"')
            for _ in range(2):
                mirror.run("source", exit_code=1)
            assert len(texts) == count
        assert f"failed for {mirror.prefix}/app;" in texts[0]

        for path in paths:
            mirror.save(path.name, HISTORY[0])
        mirror.run("source")
        paths[0].parent.rename("unmounted")
        for _ in range(2):
            mirror.run("source", exit_code=1)
        assert len(texts) == 3
        assert "t0p" not in "".join(texts)


def test_a_file_that_terraform_cannot_load_is_recorded(mirror):
    mirror.save("good.tfstate", HISTORY[0])
    mirror.save("edited.tfstate", state(1, resource("a", instance(schema_version="1"))))
    assert "terraform_data.a: schema_version" in mirror.run("source").err
    assert mirror.findings() == {"edited": "not imported"}
    assert mirror.stored("good") == [HISTORY[0]]
    assert "terraform_data.a: schema_version" in mirror.update(exit_code=1).err


def test_a_stored_state_that_terraform_cannot_load_is_exported(mirror):
    document = state(1, resource("a", instance(dependencies=["not an address"])))
    put(mirror.server.database, f"{mirror.prefix}/old", document, checks_forms=False)
    mirror.migrate("to", "exported")
    [exported] = Path("exported/old").iterdir()
    assert json.loads(exported.read_bytes()) == document
