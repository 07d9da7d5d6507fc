"""Imported states still name the old backend, but their upstreams' secrets are masked in them."""

import json
from pathlib import Path

import pytest

from tests.support.clouds.buckets import Bucket, use_cloud
from tests.support.states.documents import ENCRYPTED, encoded, instance, output, resource, state

pytestmark = [pytest.mark.slow, pytest.mark.usefixtures("here")]

SECRET = "made-up-Sunshine"
WARNING = "stay unmasked"


def upstream(secret=SECRET, serial=1):
    return state(serial, outputs={"password": output(secret, sensitive=True)})


def reader(backend, workspace=None, secret=SECRET, **config):
    typed = {"value": config, "type": ["object", dict.fromkeys(config, "string")]}
    source = instance({"backend": backend, "config": typed, "workspace": workspace})
    return state(
        1,
        resource("db", source, mode="data", type="terraform_remote_state"),
        resource("app", instance({"id": "app", "url": f"pg://db/{secret}"})),
        outputs={"url": output(f"pg://db/{secret}")},
    )


def save(path, document):
    Path(path).parent.mkdir(parents=True, exist_ok=True)
    Path(path).write_bytes(encoded(document))


@pytest.fixture
def bucket(cloud, monkeypatch):
    use_cloud(monkeypatch, cloud)
    return Bucket(cloud)


@pytest.fixture
def migrate(here, name):
    def run(*words):
        done = here("migrate", "from", *words, f"-prefix={name}", "-json")
        assert done.exit_code == 0, done.err
        return done

    return run


@pytest.fixture
def leaks(service, name):
    def find():
        """Return the states in which any version shows the secret."""
        keys = service.rows("select state_name from kl.states")
        ours = [
            row
            for (key,) in keys
            if key.startswith(f"{name}/")  # other tests' states may be large
            for row in service.backend(key).rows(
                "select state_name, attributes::text from kl.resource_history"
                " where state_name = %(name)s union all"
                " select state_name, value::text from kl.outputs where state_name = %(name)s"
            )
        ]
        assert ours
        return {key.removeprefix(f"{name}/") for key, text in ours if SECRET in text}

    return find


@pytest.mark.parametrize("first", ["*/db*", "*/app*", "*"])
def test_readers_in_a_bucket(migrate, bucket, leaks, first):
    def read(workspace=None, key="db.tfstate", **config):
        return reader("s3", workspace, bucket=bucket.name, key=key, **config)

    for key in ("db.tfstate", "env:/prod/db.tfstate", "spaces/test/db.tfstate"):
        bucket.put(key, upstream())
    bucket.put("app.tfstate", read("default"))
    bucket.put("app-prod.tfstate", read("prod", "./db.tfstate"))
    bucket.put("app-test.tfstate", read("test", workspace_key_prefix="spaces"))
    bucket.put("app-old.tfstate", read(), state(2))
    bucket.put("app-other.tfstate", read("absent"))
    source = bucket.url, f"-endpoint={bucket.endpoint}"
    migrate(*source, f"-only={first}")
    migrate(*source)
    assert leaks() == {"app-other"}


def test_a_secret_of_a_later_version(migrate, bucket, leaks):
    bucket.put("db.tfstate", upstream("an-older-one"))
    bucket.put("app.tfstate", reader("s3", bucket=bucket.name, key="db.tfstate"))
    migrate(bucket.url, f"-endpoint={bucket.endpoint}")
    assert leaks() == {"app"}
    bucket.put("db.tfstate", upstream(serial=2))
    migrate(bucket.url, f"-endpoint={bucket.endpoint}")
    assert leaks() == set()


def test_local_readers_and_the_warning(migrate, leaks, name):
    save("old/db/terraform.tfstate", upstream())
    save("old/db/terraform.tfstate.d/prod/terraform.tfstate", upstream())
    Path("old/opaque.tfstate").write_bytes(ENCRYPTED)
    relative = reader("local", path="../db/terraform.tfstate")
    readers = {
        "relative": relative,
        "relative/terraform.tfstate.d/prod": relative,
        "absolute": reader("local", path=str(Path("old/db/terraform.tfstate").resolve())),
        "workspace": reader("local", "prod", workspace_dir="../db/terraform.tfstate.d"),
        "gcs": reader("gcs", bucket="b", prefix="db"),
        "missing": reader("local", path="../../db/terraform.tfstate"),
        "sealed": reader("local", path="../opaque.tfstate"),
    }
    for directory, document in readers.items():
        save(f"old/{directory}/terraform.tfstate", document)
    done, unlinked = migrate("old"), {"gcs", "missing", "sealed"}
    assert leaks() == unlinked
    rows = [row for row in json.loads(done.out)["external_reads"] if name in row["state"]]
    assert {row["state"].removeprefix(f"{name}/") for row in rows if not row["linked"]} == unlinked
    (warning,) = (line for line in done.err.splitlines() if WARNING in line)
    assert warning.endswith(", ".join(f"{name}/{each}" for each in sorted(unlinked)))
