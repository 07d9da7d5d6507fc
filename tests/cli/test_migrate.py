"""kl migrate with directories, and the rules that hold for every source."""

import json
import os
import sys
from datetime import UTC, datetime
from pathlib import Path

import pytest
from click.testing import CliRunner

from pyengine.client.connections.sql_client import SqlClient
from server.commands import kld
from tests.support.servers.service import running_server
from tests.support.servers.writing import put
from tests.support.states.documents import ENCRYPTED, encoded, instance, lock_info, resource, state

ONE, TWO = state(1, resource("a")), state(2, resource("b"))


def save(path, document):
    path = Path("old", path)
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_bytes(document if isinstance(document, bytes) else encoded(document))
    return path


@pytest.fixture
def migrate(kl, name):
    """Run kl migrate. Return the outcome of each state, and standard error."""

    def run(*words, exit_code=0):
        done = kl("migrate", *words, f"-prefix={name}", "-json")
        assert done.exit_code == exit_code, done.err
        rows = json.loads(done.out)["states"]
        return {row["state"].removeprefix(f"{name}/"): row["outcome"] for row in rows}, done.err

    return run


@pytest.mark.usefixtures("at")
def test_a_tree_moves_in_and_out(migrate, service, name):
    files = {
        "default": "terraform.tfstate",
        "app": "app/terraform.tfstate",
        "app@prod": "app/terraform.tfstate.d/prod/terraform.tfstate",
        "é +%/x": "é +%/x/terraform.tfstate",
    }
    for key, path in files.items():
        os.utime(save(path, state(7, resource("a", instance({"id": key})))), (1e9, 1e9))
    files["secret"] = "secret/terraform.tfstate"
    save(files["secret"], ENCRYPTED)
    for ignored in (".terraform/terraform.tfstate", "errored.tfstate", "terraform.tfstate.backup"):
        save(ignored, b"{}")
    app = service.backend(f"{name}/app")

    assert migrate("from", "old", "-dry-run")[0] == dict.fromkeys(files, "imported")
    assert app.get().status_code == 404
    assert migrate("from", "old")[0] == dict.fromkeys(files, "imported")
    assert migrate("from", "./old/")[0] == dict.fromkeys(files, "unchanged")
    dates = app.rows("select created_at from kl.state_versions where state_name = %(name)s")
    assert dates == [(datetime.fromtimestamp(1e9, UTC),)]

    migrate("to", "new", "-dry-run")
    assert not Path("new").exists()
    assert migrate("to", "new")[0] == dict.fromkeys(files, "exported")
    assert migrate("to", "old")[0] == dict.fromkeys(files, "unchanged")
    for path in files.values():
        old, new = Path("old", path), Path("new", path)
        assert json.loads(new.read_bytes()) == json.loads(old.read_bytes())
        assert new.stat().st_mode & 0o777 == 0o600


@pytest.mark.variant
@pytest.mark.usefixtures("here")
def test_bad_and_locked_sources_are_named_and_skipped(migrate):
    save("windows.tfstate", encoded(ONE).decode().replace("\n", "\r\n").encode("utf-16"))
    bad = {"cut": encoded(ONE)[:50], "empty": b"", "v3": state(version=3)}
    bad |= dict.fromkeys(("locked", "twice"), ONE)
    for key, document in bad.items():
        save(f"{key}.tfstate", document)
    save("twice/terraform.tfstate", TWO)
    save(".locked.tfstate.lock.info", lock_info("1"))
    Path("old/link.tfstate").symlink_to("nowhere")
    found, err = migrate("from", "old", exit_code=1)
    assert found == dict.fromkeys([*bad, "link"], "skipped") | {"windows": "imported"}
    assert all(f"old/{key}.tfstate: " in err for key in bad)
    assert migrate("from", "old", "-only=*/twice", "-exclude=twice.*")[0] == {"twice": "imported"}


@pytest.mark.variant
@pytest.mark.usefixtures("here")
def test_nothing_in_kilolock_is_overwritten(migrate, service, name):
    app = service.backend(f"{name}/app")
    save("app.tfstate", ONE)
    migrate("from", "old")
    app.post(TWO)
    assert migrate("from", "old")[0] == {"app": "advanced"}
    save("app.tfstate", state(9))
    refusal = migrate("from", "old", exit_code=1)[1]
    assert "advanced in Kilolock since v1" in refusal
    assert "kl delete" in refusal
    save("other/app.tfstate", ONE)
    assert "was imported from" in migrate("from", "old/other", exit_code=1)[1]
    app.delete()
    app.post(TWO)
    assert "already has a state" in migrate("from", "old/other", exit_code=1)[1]
    assert app.get().json() == TWO


def test_the_database_enforces_order_locks_and_dates(backend):
    def send(serial, after, date="2020-01-01T00:00:00Z", **params):
        origin = {"location": "x", "revision": str(serial), "written_at": date, "after": after}
        params["migrated_from"] = json.dumps(origin | {"is_latest": True})
        return backend.post(state(serial), source="import", **params).status_code

    assert (send(1, None), send(1, None), backend.versions()) == (200, 200, 1)
    assert (send(2, None), send(2, "1", "soon"), send(2, "1", slice="a")) == (409, 400, 400)
    backend.lock(lock_info("1"))
    assert send(2, "1") == 423
    backend.unlock(lock_info("1"))
    assert send(2, "1", "2010-01-01T00:00:00Z") == send(3, "2", "2999-01-01T00:00:00Z") == 200
    backend.post(state(4))
    assert send(5, "3") == 409
    dates = backend.rows(
        "select created_at from kl.state_versions where state_name = %(name)s order by version_no"
    )
    assert dates == sorted(dates)


@pytest.mark.slow
def test_a_refresh_that_found_nothing_does_not_stop_catching_up(here, migrate, name):
    save("app.tfstate", ONE)
    migrate("from", "old")
    assert here("refresh", f"-state={name}/app").exit_code == 0
    save("app.tfstate", TWO)
    assert migrate("from", "old")[0] == {"app": "imported"}


@pytest.mark.costly
@pytest.mark.usefixtures("at")
def test_only_refreshes_may_be_imported_over(migrate, service, name):
    app, drifted = service.backend(f"{name}/app"), resource("a", instance({"id": "drifted"}))
    save("app.tfstate", ONE)
    migrate("from", "old")
    app.post(state(2, drifted), source="refresh").raise_for_status()
    assert migrate("from", "old")[0] == {"app": "imported"}
    assert app.get().json() == ONE
    app.post(state(2, drifted), source="refresh").raise_for_status()
    save("app.tfstate", TWO)
    assert migrate("from", "old")[0] == {"app": "imported"}
    assert app.get().json() == TWO

    app.post(state(3, resource("applied"))).raise_for_status()
    app.post(state(4, resource("applied"), drifted), source="refresh").raise_for_status()
    save("app.tfstate", state(9))
    assert migrate("from", "old", exit_code=1)[0] == {"app": "skipped"}


@pytest.mark.costly
def test_every_file_is_imported_counted_or_named(here, migrate, name):
    large = state(1, resource("a", instance({"id": "x" * 70_000})))
    for path in ("app.tfstate", "app.tfstateenv:prod", "net/lock/terraform.tfstate", "state.json"):
        save(path, ONE)
    save("large", large)
    save("windows", encoded(ONE).decode().encode("utf-16"))
    for path in ("state.json.backup", "gone.tfstate.17.backup", ".terragrunt-cache/a.tfstate"):
        save(path, ONE)
    save("unwanted.tfstate", ONE)
    save("main.tf", b"locals {}")
    save("device.json", {"serial": 7})
    os.mkfifo("old/pipe")
    save("../modules/main.tf", b"")
    Path("old/modules").symlink_to("../modules")
    Path("old/loop").symlink_to(".")
    words = "migrate", "from", "old", f"-prefix={name}", "-exclude=unwanted*"

    done = here(*words, "-json")
    assert done.exit_code == 0, done.err
    report = json.loads(done.out)
    assert [row["state"].removeprefix(f"{name}/") for row in report["states"]] == [
        *("app", "app@prod", "large", "net/lock_", "state.json", "windows")
    ]
    assert report["ignored"] == {"backup": 2, "cache": 1, "excluded": 1, "link": 2, "other": 4}
    assert here(*words).lines[1].startswith("Ignored backups: 2; cache directories: 1; ")

    left_out = {"errored.tfstate": ONE, "modules/x.tfstate": ONE, "cut": encoded(ONE)[:-9]}
    for path, document in left_out.items():
        save(path, document)
    _, err = migrate("from", "old", "-exclude=unwanted*", exit_code=1)
    assert all(f"old/{path}: " in err for path in left_out)
    migrate("from", "old", *(f"-exclude={path}" for path in left_out))


@pytest.mark.slow
@pytest.mark.usefixtures("at")
def test_an_export_returns_to_the_file_that_was_imported(migrate):
    path = save("app.tfstate", ONE)
    migrate("from", "old")
    path.unlink()
    assert migrate("to", "old")[0] == {"app": "exported"}
    assert list(Path("old").iterdir()) == [path]


@pytest.mark.variant
def test_an_export_takes_every_prefix(here, service, name):
    for each in ("a/one", "b/two", "c/three"):
        service.backend(f"{name}/{each}").post(ONE).raise_for_status()
    done = here("migrate", "to", "new", f"-prefix={name}/a", f"-prefix={name}/b")
    assert done.exit_code == 0, done.err
    assert sorted(os.listdir("new")) == ["one", "two"]  # noqa: PTH208


@pytest.mark.slow
@pytest.mark.usefixtures("here")
def test_corruption_in_transit_fails_every_run(migrate, monkeypatch):
    write = SqlClient.write_state

    def corrupt(self, name, document, options):
        return write(self, name, document.replace(b'"id": "a"', b'"id": "b"'), options)

    monkeypatch.setattr(SqlClient, "write_state", corrupt)
    save("app.tfstate", ONE)
    for _ in range(2):
        assert "verification failed" in migrate("from", "old", exit_code=1)[1]


@pytest.mark.usefixtures("here")
def test_a_differing_or_locked_destination_needs_force(migrate, service, name):
    app = service.backend(f"{name}/app")
    app.post(TWO)
    path = save("app.tfstate", ONE)
    assert "differs" in migrate("to", "old", exit_code=1)[1]
    save(".app.tfstate.lock.info", lock_info("1"))
    assert "locked (" in migrate("to", "old", exit_code=1)[1]
    app.lock(lock_info("1"))
    assert "locked in Kilolock" in migrate("to", "old", "-force", exit_code=1)[1]
    assert path.read_bytes() == encoded(ONE)
    app.unlock(lock_info("1"))
    migrate("to", "old", "-force")
    assert (json.loads(path.read_bytes()), path.stat().st_mode & 0o777) == (TWO, 0o600)


@pytest.mark.variant
def test_only_a_run_that_imports_says_how_to_switch(kl, service, name):
    save("app/terraform.tfstate", ONE)
    line = ("migrate", "from", "old", f"-prefix={name}", f"-state-url={service.url}")
    assert b"Backend settings" in kl(*line).out
    again = kl(*line)
    assert again.exit_code == 0
    assert b"Backend settings" not in again.out
    assert b"kl migrate switch" not in again.out


@pytest.mark.variant
def test_the_report_says_what_to_do_next(kl, service, name):
    def read(label, backend, **config):
        values = instance({"backend": backend, "config": {"value": config}, "workspace": None})
        return resource(label, values, mode="data", type="terraform_remote_state")

    stale = read("stale", "s3", bucket="b", key="net.tfstate", secret_key="hunter2")
    moved = read("moved_over", "http", address=service.backend("net").address)
    save("app/terraform.tfstate.d/prod/terraform.tfstate", state(1, stale, moved))
    done = kl("migrate", "from", "old", f"-prefix={name}", f"-state-url={service.url}")
    assert f'      unlock_address = "{service.url}/v1/states/{name}/app@prod"' in done.lines
    assert [line.split()[1:] for line in done.lines if line.startswith(name)] == [
        ["data.terraform_remote_state.stale", "s3", "b/net.tfstate", "-", "no"]
    ]
    assert f"[1/1] {name}/app@prod: imported, 1 version\n" in done.err
    assert "terraform.workspace" in done.err
    assert "only the default workspace" not in done.err


@pytest.mark.costly
def test_catching_up_after_the_environment_moved(migrate, newest_cluster, monkeypatch):
    with newest_cluster.clone() as main, newest_cluster.empty_database() as other:
        monkeypatch.setenv("KL_DATABASE_URL", main.conninfo("postgres"))
        save("app.tfstate", ONE)
        migrate("from", "old")
        target = f"--database-url={other.conninfo('postgres')}"
        moved = CliRunner().invoke(kld, ["environment", "place", "default/default", target])
        assert moved.exit_code == 0, moved.output
        save("app.tfstate", TWO)
        assert migrate("from", "old")[0] == {"app": "imported"}
        assert migrate("from", "old")[0] == migrate("to", "old")[0] == {"app": "unchanged"}


def test_wrong_locations(here, monkeypatch):
    assert here("migrate", "from", "missing").code == "state_not_found"
    for location in ("gs://bucket", "s3:/bucket", "", str(save("a.tfstate", ONE))):
        assert here("migrate", "to", location).exit_code == 2
    monkeypatch.setitem(sys.modules, "botocore.exceptions", None)
    assert "extra s3" in here("migrate", "from", "s3://b", "-endpoint=invalid").err


def test_version(kl):
    assert kl("version") == kl("-version")
    assert kl("version").lines == [f"kl, version {kl('version', '-json').json['version']}"]


@pytest.mark.usefixtures("here")
def test_an_excluded_file_is_not_overwritten(migrate, service, name):
    for each in ("app", "db"):
        service.backend(f"{name}/{each}").post(ONE).raise_for_status()
    kept = save("app/terraform.tfstate", TWO)
    assert migrate("to", "old", "-force", "-exclude=app/*")[0] == {"db": "exported"}
    assert kept.read_bytes() == encoded(TWO)


@pytest.mark.usefixtures("here")
def test_two_states_are_not_exported_to_one_file(migrate, service, name):
    documents = {"app@prod": ONE, "app/terraform.tfstate.d/prod": TWO}
    for each, document in documents.items():
        service.backend(f"{name}/{each}").post(document).raise_for_status()
    outcomes, errors = migrate("to", "new", "-force", exit_code=1)
    assert outcomes == dict.fromkeys(documents, "skipped")
    assert "map to one file" in errors
    assert not Path("new").exists()


def test_a_token_for_outputs_exports_no_empty_state(kl, newest_cluster, monkeypatch):
    with newest_cluster.clone() as database, running_server(database, KL_AUTH="database") as server:
        put(database, "s", ONE)
        ((token,),) = server.rows(
            "select token from kl.create_token('t', '{state:view,outputs:read}')"
        )
        monkeypatch.setenv("KL_TOKEN", token)
        done = kl("-state-url", server.url, "migrate", "to", "out")
    assert done.exit_code == 1, done.err
    assert "state:read" in done.err
    assert not list(Path().glob("out/**/*.tfstate"))
