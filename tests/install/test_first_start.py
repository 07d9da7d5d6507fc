"""Each step of a first start is safe if several processes take it, and if one is killed in it."""

import os
import shutil
import signal
import subprocess
from pathlib import Path

import pytest

from pyengine.embedded import programs
from tests.support.processes.new_machine import PUSH, new_machine
from tests.support.processes.waiting import wait_for
from tests.support.servers.clusters import NEWEST

pytestmark = pytest.mark.slow

DIE = "lambda *_, **__: os.kill(os.getpid(), 9)"


@pytest.fixture
def machine():
    with new_machine() as new:
        yield new


@pytest.fixture
def without_system_user(machine):
    """Give the commands a private /etc, and a useradd that waits for the file `go`."""
    unshare = ["unshare", "--mount"]
    can_try = os.geteuid() == 0 and shutil.which("unshare")
    if not can_try or subprocess.run([*unshare, "true"], check=False).returncode:
        pytest.skip("this user cannot create a mount namespace")
    etc = machine.home / "etc"
    subprocess.run(["/bin/cp", "-a", "/etc", etc], check=True)
    for name in ("passwd", "shadow", "group", "gshadow"):
        lines = (etc / name).read_text().splitlines(keepends=True)
        (etc / name).write_text("".join(each for each in lines if not each.startswith("kilolock:")))
    machine.wrapper = [*unshare, "sh", "-c", f'mount --bind {etc} /etc && exec "$@"', "sh"]
    useradd = machine.write_script("useradd", paused(machine.home, shutil.which("useradd")))
    machine.variables["PATH"] = f"{useradd.parent}:{os.environ['PATH']}"
    machine.patch = (
        "from pyengine.embedded import system_user\n"
        f'system_user._USERADD_LOCK = "{machine.home}/useradd.lock"'
    )
    return machine


def paused(directory, program):
    """Return a script that records its start, and runs `program` once the file `go` exists."""
    return (
        f"echo >>{directory}/calls\n"
        f"until [ -e {directory}/go ]; do sleep 0.02; done\n"
        f'exec "{program}" "$@"'
    )


def calls(directory):
    return len((directory / "calls").read_text()) if (directory / "calls").exists() else 0


def waiting_for_a_lock(starts):
    lines = [line.split() for line in Path("/proc/locks").read_text().splitlines()]
    blocked = {int(words[5]) for words in lines if words[1] == "->"}
    return sum(start.process.pid in blocked for start in starts)


def assert_installed(machine):
    query = "select lo_create(0)"
    assert "permission denied for function lo_create" in machine.kl("query", query, code=1)


@pytest.mark.costly
def test_concurrent_starts_create_one_system_user(without_system_user):
    machine = without_system_user
    directories = [str(machine.home / "private" / name) for name in "aab"]
    starts = [
        machine.start(*PUSH, f"app{number}", KL_DATA_DIR=directory)
        for number, directory in enumerate(directories)
    ]
    wait_for(lambda: calls(machine.home) + waiting_for_a_lock(starts) == 3)
    assert calls(machine.home) == 1
    (machine.home / "go").touch()
    for start in starts:
        start.finish()


@pytest.mark.costly
def test_a_start_waits_for_the_useradd_of_a_killed_one(without_system_user):
    machine = without_system_user
    first = machine.start(*PUSH, "app")
    wait_for(lambda: calls(machine.home))
    first.process.kill()
    second = machine.start(*PUSH, "app")
    wait_for(lambda: calls(machine.home) + waiting_for_a_lock([second]) == 2)
    assert calls(machine.home) == 1
    (machine.home / "go").touch()
    second.finish()


@pytest.mark.costly
def test_a_group_without_its_user_is_used(without_system_user):
    machine = without_system_user
    with (machine.home / "etc/group").open("a") as groups:
        groups.write("kilolock:x:54321:\n")
    (machine.home / "go").touch()
    machine.kl(*PUSH, "app")
    assert (machine.data / "pgdata").stat().st_gid == 54321


def test_concurrent_starts_install_the_schema_once(machine):
    announce = (
        "from pyengine import install; migrate = install.migrate\n"
        "install.migrate = lambda conninfo: print('migrating') or migrate(conninfo)"
    )
    starts = [machine.start(*PUSH, name, patch=announce) for name in "abcd"]
    assert sum("migrating" in start.finish() for start in starts) == 1
    assert_installed(machine)


@pytest.mark.costly
def test_a_start_waits_for_the_initdb_of_a_killed_one(machine):
    real = programs.find_server()[1]
    gate = machine.home / "gate"
    gate.mkdir()
    gate.chmod(0o777)  # under root, initdb runs as another user
    machine.write_script("initdb", paused(gate, real.with_name("initdb")))
    postgres = machine.write_script("postgres", f'exec "{real}" "$@"')
    machine.patch = f'programs.installed = lambda: {{{NEWEST}: pathlib.Path("{postgres}")}}'
    first = machine.start(*PUSH, "app")
    wait_for(lambda: calls(gate))
    first.process.kill()
    first.finish(-signal.SIGKILL)
    impatient = "from pyengine.embedded import server; server._WAIT_SECONDS = 0"
    second = machine.start(*PUSH, "app", patch=impatient)
    wait_for(lambda: second.process.poll() is not None or calls(gate) > 1)
    assert calls(gate) == 1
    (gate / "go").touch()
    machine.kl(*PUSH, "app")


@pytest.mark.costly
def test_a_start_finishes_what_killed_ones_have_left(machine):
    modules = (
        "from pyengine import install; from pyengine.embedded import server\n"
        "from pyengine.install import provider_catalog\n"
        f"async def migrate_and_die(url, migrate=install.migrate): ({DIE})(await migrate(url))\n"
    )
    deaths = [
        f"os.fchown = os.fchmod = {DIE}",  # after it has created a directory
        f"server.EmbeddedServer._make_cluster = {DIE}",  # after the access lists
        f"pathlib.Path.rename = {DIE}",  # after initdb
        f"server._make_database = {DIE}",
        f"provider_catalog.install = {DIE}",  # in the schema's transaction
        "install.migrate = migrate_and_die",  # after its commit
    ]
    for death in deaths:
        machine.kl(*PUSH, "app", patch=modules + death, code=-signal.SIGKILL)
    machine.kl(*PUSH, "app")
    assert_installed(machine)
