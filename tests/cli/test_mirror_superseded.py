"""A refresh of a mirrored state whose source is ahead of it, for each kind of source."""

import json
import os
import re
from datetime import UTC, datetime, timedelta
from pathlib import Path
from uuid import uuid4

import pytest

from pyengine.client.migration import source_check
from tests.support.clouds import emulators
from tests.support.clouds.buckets import Bucket, use_cloud
from tests.support.clouds.refreshing import Refreshing, thing, widget
from tests.support.states.documents import state
from tests.support.states.mirroring import Mirror

pytestmark = pytest.mark.slow

FIRST, SECOND = (state(serial, widget("a")) for serial in (1, 2))
KEY = "live/app.tfstate"


@pytest.fixture
def mirror(kl, service, tmp_path, monkeypatch):
    """A mirror whose provider reports drift, which only a refresh that counts can store."""
    plugins = Refreshing(service.database, tmp_path / ".plugins", "")
    plugins.provider(reads_by_id={"a": {"new_state_json": thing("a", size=2)}})
    monkeypatch.setenv("KL_PROVIDER_PATH", str(tmp_path / ".plugins"))
    return Mirror(kl, service, uuid4().hex)


@pytest.fixture
def bucket(cloud, monkeypatch):
    use_cloud(monkeypatch, cloud)
    bucket = Bucket(cloud)
    bucket.put(KEY, FIRST)
    return bucket


def refresh(mirror):
    """Return the state's coverage after a refresh, and the output about its source."""
    name = f"{mirror.prefix}/app"
    done = mirror.command("refresh", name)
    (row,) = mirror.server.call("last_refreshes", state=name)
    lines = (done.out.decode() + done.err).splitlines()
    return row["coverage"], " ".join(line for line in lines if re.search("(its|the) source", line))


def assert_superseded(mirror, reason):
    versions = mirror.backend("app").versions()
    coverage, output = refresh(mirror)
    assert coverage == "superseded"
    assert f"not covered: the refresh stored nothing, because its source {reason}" in output
    assert mirror.backend("app").versions() == versions


@pytest.mark.variant
def test_a_newer_source_supersedes_the_refresh(mirror):
    mirror.save("app.tfstate", FIRST)
    mirror.run("source")
    mirror.save("app.tfstate", SECOND)
    assert_superseded(mirror, "has changed")
    assert mirror.server.call("open_drift", state=f"{mirror.prefix}/app") == []
    mirror.run("source")
    assert refresh(mirror) == ("covered", "")


def test_an_import_during_the_refresh_leaves_it_without_a_revision(mirror):
    name = f"{mirror.prefix}/app"
    mirror.save("app.tfstate", FIRST)
    mirror.run("source")
    ((run_id,),) = mirror.backend("app").rows("select run_id::text from kl.begin_refresh(%(name)s)")
    assert mirror.server.call("refresh_source", state=name, run_id=run_id)[0]["revision"]
    mirror.save("app.tfstate", SECOND)
    mirror.run("source")
    assert mirror.server.call("refresh_source", state=name, run_id=run_id)[0]["revision"] is None


@pytest.mark.costly
def test_a_directory_with_a_lock_and_without_its_file(mirror):
    path = mirror.save("app.tfstate", FIRST)
    mirror.run("source")
    lock = Path("source/.app.tfstate.lock.info")
    lock.touch()
    assert_superseded(mirror, "is locked")
    os.utime(lock, (0, (datetime.now(UTC) - timedelta(hours=25)).timestamp()))
    assert refresh(mirror) == ("covered", "")
    path.unlink()
    coverage, output = refresh(mirror)
    assert coverage == "covered"
    assert "cannot check the source" in output


@pytest.mark.costly
def test_s3_compares_contents_and_sees_lock_files(mirror, bucket):
    mirror.run(f"{bucket.url}/live")
    bucket.put(KEY, FIRST)  # a mirror does not import this version, so it must not supersede
    assert refresh(mirror) == ("covered", "")
    bucket.put(f"{KEY}.tflock", b"{}")
    assert_superseded(mirror, "is locked")
    bucket.delete(f"{KEY}.tflock")
    bucket.put(KEY, SECOND)
    assert_superseded(mirror, "has changed")


@pytest.mark.costly
def test_the_lock_table_of_the_import_is_checked(mirror, bucket):
    dynamodb = bucket.create_lock_table()
    mirror.run(f"{bucket.url}/live", f"-dynamodb-table={bucket.name}")

    def lock(hours):
        created = (datetime.now(UTC) - timedelta(hours=hours)).strftime("%Y-%m-%dT%H:%M:%S.%f789Z")
        info = json.dumps({"Created": created})
        item = {"LockID": {"S": f"{bucket.name}/{KEY}"}, "Info": {"S": info}}
        dynamodb.put_item(TableName=bucket.name, Item=item)

    lock(23)
    assert_superseded(mirror, "is locked")
    lock(25)
    assert refresh(mirror) == ("covered", "")
    dynamodb.delete_table(TableName=bucket.name)
    assert "cannot check the source" in refresh(mirror)[1]
    bucket.put(KEY, SECOND)
    assert_superseded(mirror, "has changed")


def test_an_import_with_an_endpoint_is_not_looked_for_elsewhere(mirror, bucket, monkeypatch):
    mirror.run(f"{bucket.url}/live", f"-endpoint={bucket.endpoint}")
    monkeypatch.delenv("AWS_ENDPOINT_URL")
    monkeypatch.setattr(source_check, "open_source", None)  # no request may leave this machine
    coverage, output = refresh(mirror)
    assert coverage == "covered"
    assert "set AWS_ENDPOINT_URL" in output


@pytest.mark.costly
@pytest.mark.parametrize(
    ("running", "kind"),
    [
        (emulators.running_gcs, emulators.GoogleBucket),
        (emulators.running_azurite, emulators.AzureContainer),
    ],
)
def test_other_clouds(mirror, monkeypatch, running, kind):
    emulators.use_emulators(monkeypatch)
    with running() as endpoint:
        monkeypatch.setenv("STORAGE_EMULATOR_HOST", endpoint)
        bucket = kind(endpoint)
        key = bucket.key("app")
        bucket.put(key, FIRST)
        mirror.run(*bucket.arguments)
        with bucket.locked(key):
            assert_superseded(mirror, "is locked")
        assert refresh(mirror) == ("covered", "")
        bucket.put(key, SECOND)
        assert_superseded(mirror, "has changed")
