"""The manual's recoveries, without a superuser, and with a pipeline that nobody has stopped."""

import json
import re
import shlex
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

import httpx
import pytest

from tests.support.modules.scoped_plans import kl
from tests.support.modules.terraform import Done, Terraform
from tests.support.processes.waiting import wait_for
from tests.support.project.pages import PAGES, blocks
from tests.support.servers.own_postgresql import OwnPostgresql, own_postgresql
from tests.support.servers.service import serving
from tests.support.states.documents import lock_info

pytestmark = pytest.mark.costly

BACKUP, SCALING = "docs/operate/backup.md", "docs/operate/scaling.md"
REASON = "restored from a backup"
# Each creation leaves a file, so the directory `cloud` shows an object that was created twice.
OBJECT = """
resource "terraform_data" "NAME" {
  provisioner "local-exec" { command = "mkdir -p cloud; touch cloud/NAME.${self.id}" }
}
"""
WEB, WORKER = OBJECT.replace("NAME", "web"), OBJECT.replace("NAME", "worker")


def _recipes(page: str, section: str) -> list[str]:
    return [block.text for block in blocks(PAGES[page]) if block.section == section]


@dataclass
class Installation:
    """An installation, the shell of its operator, and the root module of a pipeline."""

    postgresql: OwnPostgresql
    pipeline: Terraform
    # The main database.
    database: str = "kilolock"
    # The start of the states' names.
    prefix: str = ""

    def attempt(self, script: str) -> Done:
        variables = {"KL_DATABASE_URL": self.postgresql.url(database=self.database)}
        shell = Terraform(self.pipeline.folder.parent / "operator", ("bash", "-ec"), variables)
        return shell.attempt(f"PATH={Path(sys.executable).parent}:$PATH\n{script}")

    def run(self, script: str) -> str:
        done = self.attempt(script)
        assert done.exit_code == 0, done
        return done.out

    def create_database(self, name: str) -> str:
        """Return the owner's URL of a new database, quoted for the shell."""
        self.postgresql.as_superuser(f"create database {name} owner kilolock", "postgres")
        return shlex.quote(self.postgresql.url(database=name))

    def allow_other_databases(self) -> None:
        self.postgresql.as_superuser(
            "create extension postgres_fdw;"
            " grant usage on foreign data wrapper postgres_fdw to kl_owner",
            self.database,
        )

    @contextmanager
    def server(self) -> Iterator[str]:
        """Run kld with its limited role. Yield the start of the states' addresses."""
        with serving("--database-url", self.postgresql.url("kld", self.database)) as (_, url):
            self.pipeline.use(f"{url}/v1/states/{self.prefix}app")
            yield f"{url}/v1/states/{self.prefix}"

    def fire_pipeline(self) -> Done:
        return kl(self.pipeline).attempt("apply", "-changed", "-auto-approve")

    def cloud(self) -> list[str]:
        return sorted(path.name for path in (self.pipeline.folder / "cloud").iterdir())


@pytest.fixture
def installation(folder):
    with own_postgresql() as postgresql:
        installed = Installation(postgresql, folder())
        installed.run("kld migrate")
        postgresql.as_superuser("grant kl_server to kld")
        yield installed


@contextmanager
def _backup_is_taken(installation):
    """Run the block after a first apply and during a second lock, and then apply again."""
    with installation.server() as states:
        installation.pipeline.write(WEB)
        assert installation.fire_pipeline().exit_code == 0
        httpx.request("LOCK", f"{states}app", json=lock_info("running")).raise_for_status()
        yield
        httpx.request("UNLOCK", f"{states}app", json=lock_info("running")).raise_for_status()
        installation.pipeline.write(WEB + WORKER)
        assert installation.fire_pipeline().exit_code == 0


def _lock_all(installation):
    """Lock the states after a restore with another tool than kld restore."""
    _, lock_all = _recipes(BACKUP, "lock-the-states")
    refused = installation.attempt(lock_all)
    assert refused.exit_code == 1, refused
    (release,) = re.findall(r"run: (kl unlock .*)", refused.err)
    installation.run(release)
    installation.run(lock_all)


def _lock_and_catch_up(installation):
    pipeline, before = installation.pipeline, installation.cloud()
    lock_new, _ = _recipes(BACKUP, "lock-the-states")
    installation.run(lock_new.replace("team/new", f"{installation.prefix}new"))

    with installation.server() as states:
        fired = installation.fire_pipeline()
        assert fired.exit_code == 1, fired
        assert f"kl lock: {REASON}" in fired.err
        assert "was killed" not in fired.err
        assert httpx.request("LOCK", f"{states}new", json=lock_info("first")).status_code == 423
        assert installation.cloud() == before

        assert "1 to add, 0 to change, 0 to destroy" in pipeline("plan", "-lock=false")
        installation.run(f"kl unlock {installation.prefix}app")
        pipeline("import", "terraform_data.worker", before[1].removeprefix("worker."))
        (released,) = installation.run("kl unlock -all").splitlines()
        assert released.startswith(f"{installation.prefix}new: unlocked")
        assert installation.fire_pipeline().exit_code == 0
        assert installation.cloud() == before


def _restore(installation, file):
    """Restore a file into a new database, and return its URL."""
    (recipe,) = _recipes(BACKUP, "restore")
    url = installation.create_database("restored")
    command = recipe.splitlines()[1].replace("kilolock.dump", file)
    installation.run(re.sub(r"postgresql://\S+", lambda _: url, command))
    return url


def test_a_restore_from_a_file(installation):
    with _backup_is_taken(installation):
        installation.run("kld backup night.dump")
    _restore(installation, "night.dump")
    installation.database = "restored"
    _lock_and_catch_up(installation)


def test_a_point_in_time_recovery(installation):
    postgresql = installation.postgresql
    enable, base_backup, recover = _recipes(BACKUP, "point-in-time-recovery")
    postgresql.shell(enable)
    with _backup_is_taken(installation):
        postgresql.shell(base_backup)
        ((too_early,),) = postgresql.as_superuser("select clock_timestamp()::text")
        postgresql.as_superuser("create schema marker")
        ((moment,),) = postgresql.as_superuser("select clock_timestamp()::text")
    postgresql.as_superuser("select pg_switch_wal()")
    markers = "select oid from pg_namespace where nspname = 'marker'"
    for target, count in ((too_early, 0), (moment, 1)):
        *commands, verify = re.sub(r"(?<=target_time = ').*(?=')", target, recover).splitlines()
        postgresql.shell("\n".join(commands))
        assert installation.run(verify) == "app: no corruption\n"
        assert len(postgresql.as_superuser(markers)) == count
    assert postgresql.as_superuser("select count(*) from kl.events where kind = 'backup'") == [(1,)]
    _lock_all(installation)
    _lock_and_catch_up(installation)


@pytest.mark.parametrize("lost", ["other", "main"])
def test_one_of_two_databases_is_lost(installation, lost):
    installation.allow_other_databases()
    installation.run("kld workspace create acme")
    prefix = installation.run("kld environment create acme production").strip() + "/"
    other = installation.create_database("other")
    installation.run(f"kld environment place acme/production --database-url {other}")
    if lost == "other":
        installation.prefix = prefix
    with _backup_is_taken(installation):
        installation.run(f"kld backup main.dump; kld backup other.dump --database-url {other}")

    name = "other" if lost == "other" else "kilolock"
    installation.postgresql.as_superuser(f"drop database {name} with (force)", "postgres")
    restored = _restore(installation, f"{lost}.dump")
    replace_other, reconnect, *_ = _recipes(SCALING, "disaster-recovery")
    if lost == "other":
        installation.run(re.sub(r"postgresql://\S+", lambda _: restored, replace_other))
    else:
        installation.database = "restored"
        installation.allow_other_databases()
        assert "not connected" in installation.attempt("kl list").err
        installation.run(re.sub(r"postgresql://\S+", lambda _: other, reconnect))
    _lock_and_catch_up(installation)


def test_an_environment_moves_only_where_the_server_can_follow(installation):
    installation.allow_other_databases()
    installation.run("kld workspace create acme")
    environment = installation.run("kld environment create acme production").strip()
    installation.prefix = f"{environment}/"
    with own_postgresql() as second:
        place = f"kld environment place acme/production --database-url {shlex.quote(second.url())}"
        assert "grant kl_server to kld" in installation.attempt(place).err  # no server runs
        with installation.server():
            installation.pipeline.apply(WEB)
            refused = installation.attempt(place)
            assert refused.exit_code == 1, refused
            installation.pipeline("plan", "-detailed-exitcode")

            second.as_superuser(refused.err.rpartition("try again: ")[2])
            assert "states moved: 1" in installation.run(place)
            installation.pipeline("plan", "-detailed-exitcode")

        (mapping,) = _recipes("docs/operate/security.md", "several-databases")
        mapping = re.sub(r"env_\w+", environment.partition("/")[2], mapping)
        installation.run(f"kld psql -c {shlex.quote(mapping.replace('...', 'secret'))}")
        assert len(json.loads(installation.run("kl list -json"))) == 1


def test_recover_lists_the_objects_of_a_run_that_the_restore_has_lost(terraform, backend):
    job = """
        resource "terraform_data" "job" {
          provisioner "local-exec" { command = "touch begun; until [ -e go ]; do sleep 0.1; done" }
        }
    """
    terraform.apply(WEB)
    terraform.write(WEB + job)
    client = kl(terraform)
    with client.running("apply", "-target", "terraform_data.job", "-auto-approve") as running:
        wait_for((terraform.folder / "begun").exists)
        for table in ("reservations", "slices", "apply_runs"):  # all that is newer than the backup
            query = f"delete from kl_internal.{table} where state_id = kl.state_id(%s)"
            backend.server.superuser.execute(query, (backend.name,))
        terraform.write("", "go")
        assert running.finish().exit_code == 1

    refused = client.attempt("recover")
    assert refused.exit_code == 1
    assert "no record of the run" in refused.err
    assert "addresses: terraform_data.job. Import" in refused.err

    (terraform.folder / "errored.tfstate").unlink()
    ended = client.attempt("recover")
    assert ended.exit_code == 1
    assert "the state may lack objects" in ended.err
    assert "nothing to recover" in client.attempt("recover").err
    terraform("import", "terraform_data.job", "any")
    client.apply()
