"""kl migrate with S3, on moto."""

import json
from hashlib import md5

import pytest
from botocore.client import BaseClient
from botocore.exceptions import ClientError

from pyengine.client.migration.sources.bucket import Bucket as Store
from tests.support.clouds.buckets import Bucket, use_cloud
from tests.support.states.documents import OTHER_LINEAGE, lock_info, resource, state

pytestmark = pytest.mark.slow

KEY = "live/app.tfstate"
HISTORY = [state(serial, resource(f"r{serial}")) for serial in range(1, 6)]


@pytest.fixture
def bucket(cloud, monkeypatch, request):
    use_cloud(monkeypatch, cloud)
    return Bucket(cloud, versioned=getattr(request, "param", True))


@pytest.fixture
def migrate(here, bucket, name):
    def run(direction, *words, exit_code=0):
        place = f"{bucket.url}/live", f"-endpoint={bucket.endpoint}", f"-prefix={name}"
        done = here("migrate", direction, *place, *words)
        assert done.exit_code == exit_code, done.err
        return done

    return run


@pytest.fixture
def app(service, name):
    return service.backend(f"{name}/app")


def stored(backend):
    return [backend.get(f"v{number + 1}").json() for number in range(backend.versions())]


def before_read(monkeypatch, number, action):
    """Run `action` once, before that download."""
    read, calls = Store.read, []

    def counted(*arguments):
        calls.append(arguments)
        if len(calls) == number:
            action()
        return read(*arguments)

    monkeypatch.setattr(Store, "read", counted)


@pytest.mark.costly
def test_paged_history_with_delete_markers(migrate, bucket, app, service, name, monkeypatch):
    monkeypatch.setattr("pyengine.client.migration.sources.bucket_listing.PAGE_SIZE", 2)
    recreated = state(1, lineage=OTHER_LINEAGE)
    bucket.put(KEY, *HISTORY)
    bucket.delete(KEY)
    bucket.put(KEY, recreated)
    dates = [(item["LastModified"],) for item in bucket.versions()]
    for key in (f"env:/prod/{KEY}", "live/plain", "live2/a.tfstate", "env:/prod/other/a.tfstate"):
        bucket.put(key, HISTORY[0])
    for key in ("live/gone.tfstate", f"{KEY}.tflock", "live/app/terraform.tfstate"):
        bucket.put(key, HISTORY[0])
        bucket.delete(key)
    bucket.put("live/notes.txt", b"hello")
    before = bucket.versions()

    assert migrate("from").lines[0] == "4 states: 1 deleted, 3 imported"
    assert migrate("from").lines[0] == "4 states: 1 deleted, 3 unchanged"
    assert stored(app) == [*HISTORY, recreated]
    assert len(service.call("state_history", state=app.name)) == 6
    assert dates == app.rows(
        "select created_at from kl.state_versions where state_name = %(name)s order by version_no"
    )
    for other, expected in {"app@prod": HISTORY[:1], "plain": HISTORY[:1], "gone": []}.items():
        assert stored(service.backend(f"{name}/{other}")) == expected
    assert service.call("verify_state", state=app.name) == []
    assert bucket.versions() == before


@pytest.mark.costly
def test_catching_up_after_the_imported_version_expired(migrate, bucket, app):
    bucket.put(KEY, HISTORY[0])
    migrate("from")
    bucket.put(KEY, *HISTORY[1:], HISTORY[-1])
    bucket.delete(KEY, VersionId=bucket.versions()[0]["VersionId"])
    migrate("from")
    assert stored(app) == HISTORY


@pytest.mark.costly
@pytest.mark.parametrize("bucket", [False], indirect=True)
def test_without_versioning(migrate, bucket, app):
    for document in HISTORY[:2]:
        bucket.put(KEY, document)
        migrate("from")
    assert stored(app) == HISTORY[:2]


def test_an_interrupted_import_keeps_terraform_out_and_resumes(migrate, bucket, app, monkeypatch):
    def disconnect():
        raise ConnectionResetError

    bucket.put(KEY, *HISTORY)
    before_read(monkeypatch, 4, disconnect)
    assert migrate("from", exit_code=1).lines == ["1 state: 1 incomplete"]
    refused = app.lock(lock_info("1"))
    assert refused.status_code == 423
    assert "kl-migrate" in refused.json()["ID"]
    migrate("from")
    assert stored(app) == HISTORY
    assert app.lock(lock_info("1")).status_code == 200


def test_a_source_that_changes_meanwhile(migrate, bucket, app, monkeypatch):
    bucket.put(KEY, *HISTORY[:2])
    before_read(monkeypatch, 1, lambda: bucket.put(KEY, HISTORY[2]))
    assert "changed during the import" in migrate("from", "-no-history", exit_code=1).err
    migrate("from")
    assert stored(app) == HISTORY[1:3]


def test_invalid_versions(migrate, bucket, app):
    bucket.put(KEY, HISTORY[0], b"{")
    migrate("from", exit_code=1)
    assert stored(app) == []
    bucket.put(KEY, HISTORY[1])
    assert "left out the version" in migrate("from", exit_code=1).err
    assert stored(app) == HISTORY[:2]


@pytest.mark.parametrize("known_from", ["the default", "another state", "nowhere"])
def test_a_bucket_that_demands_encryption(migrate, bucket, app, monkeypatch, known_from):
    if known_from == "the default":
        default = {"SSEAlgorithm": "aws:kms", "KMSMasterKeyID": "ours"}
        bucket.s3.put_bucket_encryption(
            Bucket=bucket.name,
            ServerSideEncryptionConfiguration={
                "Rules": [{"ApplyServerSideEncryptionByDefault": default}]
            },
        )
    elif known_from == "another state":
        for key, kms_key in (("live/a/x.tfstate", "theirs"), ("live/app/x.tfstate", "ours")):
            bucket.put(key, HISTORY[0], ServerSideEncryption="aws:kms", SSEKMSKeyId=kms_key)
    call = BaseClient._make_api_call

    def enforce_policy(client, operation, arguments):  # moto ignores the conditions of a policy
        if operation == "PutObject" and "ServerSideEncryption" not in arguments:
            raise ClientError({"Error": {"Code": "AccessDenied"}}, operation)
        return call(client, operation, arguments)

    monkeypatch.setattr(BaseClient, "_make_api_call", enforce_policy)
    app.post(HISTORY[1])
    if known_from == "nowhere":
        assert "AccessDenied" in migrate("to", exit_code=1).err
        return
    migrate("to")
    written = bucket.s3.head_object(Bucket=bucket.name, Key="live/app/terraform.tfstate")
    assert written["SSEKMSKeyId"] == "ours"


def test_lock_files_and_tables(migrate, bucket, app):
    table, option = bucket.create_lock_table(), f"-dynamodb-table={bucket.name}"
    bucket.put(KEY, HISTORY[0], ServerSideEncryption="aws:kms", SSEKMSKeyId="ours")
    bucket.put(f"{KEY}.tflock", lock_info("1"))
    assert f"locked ({bucket.url}/{KEY}.tflock)" in migrate("from", exit_code=1).err
    bucket.delete(f"{KEY}.tflock")
    table.put_item(TableName=bucket.name, Item={"LockID": {"S": f"{bucket.name}/{KEY}"}})
    assert "locked (DynamoDB" in migrate("from", option, exit_code=1).err
    assert stored(app) == []

    app.post(HISTORY[1])
    assert "locked (DynamoDB" in migrate("to", option, exit_code=1).err
    migrate("to", option, "-force")
    assert json.loads(bucket.get(KEY)) == HISTORY[1]
    assert bucket.s3.head_object(Bucket=bucket.name, Key=KEY)["SSEKMSKeyId"] == "ours"
    digest = {"S": md5(bucket.get(KEY), usedforsecurity=False).hexdigest()}
    assert digest in [item.get("Digest") for item in table.scan(TableName=bucket.name)["Items"]]


def test_an_export_does_not_overwrite_a_concurrent_write(migrate, bucket, app, monkeypatch):
    bucket.put(KEY, HISTORY[0])
    app.post(HISTORY[1])
    before_read(monkeypatch, 1, lambda: bucket.put(KEY, HISTORY[2]))
    assert "PreconditionFailed" in migrate("to", "-force", exit_code=1).err
    assert json.loads(bucket.get(KEY)) == HISTORY[2]


def test_every_table_and_workspace_prefix_counts(migrate, bucket):
    other = Bucket(bucket.endpoint)
    table, _ = bucket.create_lock_table(), other.create_lock_table()
    for key in (f"a/prod/{KEY}", f"b/c/test/{KEY}", KEY):
        bucket.put(key, HISTORY[0])
    table.put_item(TableName=bucket.name, Item={"LockID": {"S": f"{bucket.name}/{KEY}"}})
    tables = f"-dynamodb-table={bucket.name}", f"-dynamodb-table={other.name}"
    prefixes = "-workspace-key-prefix=a", "-workspace-key-prefix=b/c"
    done = migrate("from", *tables, *prefixes, exit_code=1)
    assert done.lines[0] == "3 states: 2 imported, 1 skipped"


def test_keys_that_are_not_states_are_counted(migrate, bucket):
    for key in (KEY, f"{KEY}.backup", "live/x//db", "live/x//db.backup"):
        bucket.put(key, HISTORY[0])
    bucket.put("live/.terraform/terraform.tfstate", {"version": 3, "serial": 1, "backend": {}})
    bucket.put("live/directory/", b"")
    done = json.loads(migrate("from", "-json").out)
    assert (len(done["states"]), done["ignored"]) == (3, {"backup": 1, "other": 2})


@pytest.mark.costly
@pytest.mark.parametrize("bucket", [False], indirect=True)
def test_a_server_without_object_versions(migrate, bucket, app, monkeypatch):
    request = BaseClient._make_api_call  # moto cannot be told to refuse

    def refuse_versions(client, operation, arguments):
        if operation == "ListObjectVersions" or "VersionId" in arguments:
            error = {"Code": "NotImplemented"}
            response = {"Error": error, "ResponseMetadata": {"HTTPStatusCode": 501}}
            raise ClientError(response, operation)
        return request(client, operation, arguments)

    monkeypatch.setattr(BaseClient, "_make_api_call", refuse_versions)
    for document in HISTORY[:2]:
        bucket.put(KEY, document)
        assert "no history" in migrate("from").err
    assert stored(app) == HISTORY[:2]
    app.post(HISTORY[2])
    migrate("to", "-force")
    assert json.loads(bucket.get(KEY)) == HISTORY[2]


def test_an_export_to_the_whole_bucket_returns_to_the_origin(here, migrate, bucket, app, name):
    bucket.put(KEY, HISTORY[0])
    migrate("from")
    app.post(HISTORY[1]).raise_for_status()
    app.server.backend(f"{name}/app@new").post(HISTORY[2]).raise_for_status()
    words = "migrate", "to", bucket.url, f"-endpoint={bucket.endpoint}", f"-prefix={name}"
    assert here(*words).exit_code == 0
    keys = {version["Key"] for version in bucket.versions()}
    found = {key: json.loads(bucket.get(key)) for key in keys}
    assert found == {KEY: HISTORY[1], f"env:/new/{KEY}": HISTORY[2]}


def test_a_missing_bucket(migrate, bucket):
    bucket.s3.delete_bucket(Bucket=bucket.name)
    assert "NoSuchBucket" in migrate("from", exit_code=1).err


@pytest.fixture
def sent(monkeypatch):
    """The operation and the header names of each request to AWS."""
    requests, send = [], BaseClient._make_request

    def record(client, operation, request, context):
        requests.append((operation.name, [name.lower() for name in request["headers"]]))
        return send(client, operation, request, context)

    monkeypatch.setattr(BaseClient, "_make_request", record)
    return requests


@pytest.mark.costly
def test_unchanged_states_cost_only_the_listing(migrate, bucket, sent):
    for key in (KEY, "live/no-suffix", f"env:/prod/{KEY}"):
        bucket.put(key, HISTORY[0])
    migrate("from")
    sent.clear()
    assert migrate("from").lines[0] == "3 states: 3 unchanged"
    assert [operation for operation, _ in sent] == ["ListObjectVersions"] * 2


@pytest.mark.costly
def test_the_lock_of_an_unchanged_state_is_noticed(migrate, bucket):
    table = bucket.create_lock_table()
    bucket.put(KEY, HISTORY[0])
    migrate("from")
    table.put_item(TableName=bucket.name, Item={"LockID": {"S": f"{bucket.name}/{KEY}"}})
    assert "locked (DynamoDB" in migrate("from", f"-dynamodb-table={bucket.name}", exit_code=1).err
    bucket.put(f"{KEY}.tflock", lock_info("1"))
    assert "locked (s3" in migrate("from", exit_code=1).err


@pytest.mark.costly
@pytest.mark.parametrize("bucket", [True, False], indirect=True)
def test_a_deleted_key_leaves_the_mirror_unless_the_bucket_is_empty(migrate, bucket, app):
    bucket.put(KEY, HISTORY[0])
    migrate("from")
    bucket.delete(KEY)
    migrate("from", "-delete-missing", exit_code=1)
    assert app.get().status_code == 200
    bucket.put("live/other.tfstate", HISTORY[1])
    migrate("from", "-delete-missing")
    assert app.get().status_code == 404


@pytest.mark.parametrize("bucket", [False], indirect=True)
def test_a_failed_or_narrower_listing_deletes_nothing(migrate, bucket, service, name):
    keys = KEY, f"spaces/prod/{KEY}"
    for key in keys:
        bucket.put(key, HISTORY[0])
    migrate("from", "-workspace-key-prefix=spaces")
    migrate("from", "-delete-missing")
    for key in keys:
        bucket.delete(key)
    bucket.s3.delete_bucket(Bucket=bucket.name)
    migrate("from", "-delete-missing", "-workspace-key-prefix=spaces", exit_code=1)
    assert service.backend(f"{name}/app@prod").get().status_code == 200


def test_an_export_sends_only_the_checksum_that_all_stores_know(migrate, app, sent):
    app.post(HISTORY[0])
    migrate("to")
    headers = dict(sent)["PutObject"]
    assert "content-md5" in headers
    assert [name for name in headers if "checksum" in name] == []
