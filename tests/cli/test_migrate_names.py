"""kl migrate from gives each root module's states their own names, and keeps earlier ones."""

import json
from pathlib import Path

import pytest

from tests.support.clouds.buckets import Bucket, use_cloud
from tests.support.modules.switching import Repository, write
from tests.support.states.documents import encoded, state


@pytest.fixture
def repository(kl, service):
    return Repository(kl, service)


def names(repository, *words):
    done = repository.run(*words, "-json")
    assert done.exit_code == 0, done.err
    return [row["state"].partition("/")[2] for row in json.loads(done.out)["states"]]


@pytest.mark.variant
def test_the_default_workspace_of_gcs(repository, monkeypatch):
    write({"old/default.tfstate": encoded(state())})
    with monkeypatch.context() as earlier:
        earlier.setattr("pyengine.client.migration.sources.directory._GCS_DEFAULT", "")
        assert names(repository, "from", ".") == ["old/default"]
    for name in ("net/default.tfstate", "db/default.tfstate", "db/terraform.tfstate"):
        write({name: encoded(state())})
    assert names(repository, "from", ".") == ["db", "db/default", "net", "old/default"]
    names(repository, "to", ".")
    assert not Path("net/terraform.tfstate").exists()


def test_a_file_is_never_imported_under_a_second_name(repository):
    write({"live/app.tfstate": encoded(state())})
    assert names(repository, "from", "live") == names(repository, "from", ".") == ["app"]


@pytest.mark.variant
def test_another_data_directory_is_a_cache(repository):
    record = '{"version": 3, "serial": 1, "backend": {"type": "s3"}}'
    write({"app.tfstate": encoded(state()), ".terraform-prod/terraform.tfstate": record})
    assert names(repository, "from", ".") == ["app"]


@pytest.mark.costly
def test_workspace_prefixes(repository, monkeypatch, cloud):
    prefixes = [f"-workspace-key-prefix={name}" for name in ("net", "net/cluster", "old")]
    use_cloud(monkeypatch, cloud)
    bucket, other = Bucket(cloud), Bucket(cloud)
    bucket.put("old/live/terraform.tfstate", state())
    with monkeypatch.context() as earlier:
        earlier.setattr("pyengine.client.migration.sources.bucket_keys._UNNAMED", {"", "old/"})
        assert names(repository, "from", bucket.url, *prefixes) == ["default@live"]
    for prefix in ("net", "net/cluster"):
        bucket.put(f"{prefix}/live/terraform.tfstate", state())
    expected = ["default@live", "net/cluster@live", "net@live"]
    assert names(repository, "from", bucket.url, *prefixes) == expected
    names(repository, "to", other.url, *prefixes, "-only=*net*")
    assert {item["Key"] for item in other.versions()} == {
        "net/live/terraform.tfstate",
        "net/cluster/live/terraform.tfstate",
    }


@pytest.mark.costly
def test_an_export_to_another_bucket_keeps_the_keys(repository, monkeypatch, cloud):
    keys = {"live/net.tfstate", "env:/prod/live/net.tfstate", "live/db/terraform.tfstate"}
    use_cloud(monkeypatch, cloud)
    bucket, other = Bucket(cloud), Bucket(cloud)
    for key in keys:
        bucket.put(key, state())
    names(repository, "from", f"{bucket.url}/live")
    names(repository, "to", f"{other.url}/live")
    assert {item["Key"] for item in other.versions()} == keys
