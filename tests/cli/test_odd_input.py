"""Input that is very large, very deep or oddly spelled gets a clear answer."""

import re
import resource as limits
import secrets
import shlex
import subprocess
from hashlib import blake2b

import pytest

from pyengine.client.configuration.files.file_hashes import FileHashes
from pyengine.client.configuration.files.file_reads import File
from pyengine.client.configuration.syntax.addresses import Node
from pyengine.client.migration.sources.bucket import Bucket as Store
from tests.support.clouds.buckets import Bucket, use_cloud
from tests.support.processes.client import start
from tests.support.servers.service import running_server
from tests.support.states.documents import encoded, instance, lock_info, resource, state

pytestmark = pytest.mark.variant

MEMORY = 400 << 20


@pytest.fixture
def served(kl, service, monkeypatch):
    monkeypatch.setenv("KL_STATE_URL", service.url)
    return kl


@pytest.fixture(scope="module")
def small_server(newest_cluster):
    with newest_cluster.clone() as database, running_server(database, KL_MAX_BODY="1M") as server:
        yield server


def with_little_memory(server, *args):
    """Run kl, expect a failure, and return its standard error."""
    with start(
        *args,
        env={"KL_STATE_URL": server.url},
        stdout=subprocess.DEVNULL,
        stderr=subprocess.PIPE,
        preexec_fn=lambda: limits.setrlimit(limits.RLIMIT_DATA, (MEMORY, MEMORY)),
    ) as process:
        _, err = process.communicate()
    assert process.returncode == 1, err
    assert b"Traceback" not in err
    return err.decode()


def write_huge(path):
    with path.open("wb") as file:
        file.truncate(MEMORY)
    return str(path)


def test_a_hashed_file_is_streamed(tmp_path, monkeypatch):
    image = tmp_path / "image.bin"
    image.write_bytes(b"an image")
    monkeypatch.delattr("pathlib.Path.read_bytes")
    inputs = []
    FileHashes(tmp_path).add(Node("", "terraform_data.a"), [File(image, "filemd5")], inputs)
    assert inputs == [blake2b(b"an image").digest()]


def test_a_huge_file_is_not_pushed(small_server, tmp_path):
    file = write_huge(tmp_path / "huge.tfstate")
    assert "KL_MAX_BODY" in with_little_memory(small_server, "state", "push", file, "-state=huge")


def test_a_large_file_below_the_limit_is_pushed(served, service, tmp_path):
    file, backend = tmp_path / "large.tfstate", service.backend()
    file.write_bytes(encoded(state(1, resource("a"))) + b" " * (17 << 20))
    assert served("state", "push", str(file), f"-state={backend.name}").exit_code == 0
    assert backend.get().json()["resources"][0]["name"] == "a"


def test_a_mirror_goes_on_after_a_huge_file(small_server, tmp_path):
    write_huge(tmp_path / "huge.tfstate")
    (tmp_path / "small.tfstate").write_bytes(encoded(state()))
    assert "KL_MAX_BODY" in with_little_memory(small_server, "mirror", str(tmp_path), "-prefix=dir")
    assert small_server.backend("dir/small").get().status_code == 200


def test_a_mirror_goes_on_after_a_file_that_exceeds_the_memory(service, tmp_path):
    write_huge(tmp_path / "huge.tfstate")
    (tmp_path / "small.tfstate").write_bytes(encoded(state()))
    assert "too little memory" in with_little_memory(
        service, "mirror", str(tmp_path), "-prefix=mem"
    )
    assert service.backend("mem/small").get().status_code == 200


@pytest.mark.slow
def test_a_large_object_is_not_downloaded(kl, small_server, cloud, monkeypatch):
    use_cloud(monkeypatch, cloud)
    bucket = Bucket(cloud)
    bucket.put("large.tfstate", state(1, resource("a", instance({"id": "x" * 2**20}))))
    monkeypatch.setenv("KL_STATE_URL", small_server.url)
    monkeypatch.delattr(Store, "read")
    assert "KL_MAX_BODY" in kl("mirror", bucket.url, f"-endpoint={cloud}", "-prefix=s3").err


def test_a_plan_that_exceeds_the_memory(service, tmp_path):
    assert "out of memory" in with_little_memory(service, "check", write_huge(tmp_path / "p.json"))


def test_deep_nesting(served, tmp_path):
    (tmp_path / "main.tf").touch()
    (tmp_path / "deep.json").write_text('{"a":' * 200_000 + "1" + "}" * 200_000)
    assert "nested too deeply" in served("apply", "-recursive", "deep.json").err
    (tmp_path / ".kl.toml").write_text("always_plan = " + "[" * 2000 + "]" * 2000)
    assert "nested too deeply" in served("list").err


@pytest.mark.parametrize("name", ["2026-01-01T00:00:00Z", "0000-00-00T00:00:00Z"])
def test_a_name_that_looks_like_a_time(served, service, name):
    service.backend(name).post(state()).raise_for_status()
    assert served("list", name).lines[1].startswith(f"{name} ")
    assert re.search(r"  \d{4}-\d\d-\d\d \d\d:\d\d:\d\d  ", served("history", name).lines[1])


@pytest.mark.parametrize("name", ["two  spaces", "no\xa0break"])
def test_a_printed_command_keeps_its_spaces(served, service, name):
    backend = service.backend(name)
    backend.post(state()).raise_for_status()
    backend.lock(lock_info("1")).raise_for_status()
    command = served("unlock", name, "another").err.partition("run: kl ")[2]
    assert served(*shlex.split(command)).exit_code == 0
    assert backend.lock(lock_info("2")).status_code == 200


def test_a_terminal_that_is_not_utf_8(service):
    backend = service.backend()
    backend.post(state()).raise_for_status()
    backend.lock(lock_info("1", Who="zoë 李")).raise_for_status()
    env = {"KL_STATE_URL": service.url, "PYTHONIOENCODING": "latin-1"}
    with start("status", backend.name, env=env, stdout=subprocess.PIPE) as process:
        assert "zoë \\u674e".encode("latin-1") in process.communicate()[0]


def test_a_long_lock_id(service):
    backend = service.backend()
    assert backend.lock(lock_info("x" * 512)).status_code == 200
    refused = backend.lock(lock_info(secrets.token_hex(4500)))
    assert refused.status_code == 400
    assert "at most 512 characters" in refused.text
