"""`kl apply` among colleagues, and when something is killed or away."""

import random
import signal
import sys
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import replace
from pathlib import Path
from urllib.parse import urlsplit

import psutil
import pytest

from tests.support.modules.terraform import Folders, Running, Terraform
from tests.support.processes.waiting import wait_for
from tests.support.servers.clusters import Cluster
from tests.support.servers.service import Backend, serving

KL = (str(Path(sys.executable).with_name("kl")),)
# Creates "first", and then works until there is a file "go".
SLOW = """
resource "terraform_data" "first" {}
resource "terraform_data" "slow" {
  depends_on = [terraform_data.first]
  provisioner "local-exec" {
    command = "touch started; while [ ! -e go ]; do sleep 0.02; done"
  }
}
"""
OTHER = 'resource "terraform_data" "other" {\n  input = "other"\n}\n'
LOCKED = "select l.slice from kl.state_locks as l where l.state_name = %(name)s"


@pytest.fixture
def kl(terraform: Terraform) -> Terraform:
    """`kl` in a folder with two files, one of which works until there is a file "go"."""
    return _with_files(terraform)


@pytest.fixture
def colleague(backend: Backend, folder: Folders) -> Terraform:
    """The same in a folder of somebody else."""
    return _with_files(folder(backend))


def _with_files(terraform: Terraform) -> Terraform:
    terraform.write(SLOW, "slow.tf")
    terraform.write(OTHER, "other.tf")
    return _kl(terraform)


def _kl(terraform: Terraform) -> Terraform:
    terraform.variables["KL_IAC_BIN"] = terraform.program[0]
    return replace(terraform, program=KL)


@contextmanager
def working(kl: Terraform, *words: str) -> Iterator[Running]:
    """Apply the slow file until `go`."""
    with kl.running("apply", "-f", "slow.tf", "-auto-approve", *words) as run:
        started = kl.folder / "started"
        wait_for(lambda: started.exists() or run.process.poll() is not None)
        assert run.process.poll() is None, run.finish().out
        try:
            yield run
        finally:
            go(kl)  # what a killed Terraform has started ends, too


def go(kl: Terraform) -> None:
    """Let the slow resource be finished."""
    (kl.folder / "go").touch()


def terraform_of(run: Running) -> psutil.Process:
    """Return the Terraform that a `kl` has started."""
    children = psutil.Process(run.process.pid).children()
    (process,) = (child for child in children if "apply" in child.cmdline())
    return process


def names(backend: Backend) -> list[str]:
    """Return the names of all resources."""
    query = "select r.name from kl.resources as r where r.state_name = %(name)s order by 1"
    return [name for (name,) in backend.rows(query)]


def locks(backend: Backend) -> int:
    """Return how many locks the state has."""
    return len(backend.rows(LOCKED))


@pytest.mark.opentofu
def test_two_files_are_applied_side_by_side(
    kl: Terraform, colleague: Terraform, backend: Backend
) -> None:
    with working(kl) as slow:
        other = colleague("apply", "-f", "other.tf", "-auto-approve")
        assert "1 added" in other
        assert slow.process.poll() is None
        go(kl)
        assert slow.finish().exit_code == 0
    assert names(backend) == ["first", "other", "slow"]
    assert locks(backend) == 0


@pytest.mark.costly
def test_who_needs_the_same_is_told_who_has_it_or_waits(
    kl: Terraform, folder: Folders, backend: Backend
) -> None:
    plain = folder(backend)
    plain.apply(OTHER)
    with working(kl) as slow:
        command = ("apply", "-f", "slow.tf", "-auto-approve")
        refused = kl.attempt(*command)
        assert refused.exit_code == 1
        assert "Error acquiring the state lock" in refused.out
        assert "locked terraform_data.first, terraform_data.slow " in refused.err
        told = plain.attempt("apply", "-auto-approve").err
        assert "holds terraform_data.first (write)" in " ".join(told.split())
        with kl.running(*command, "-lock-timeout=60s") as waiting:
            asks = "(plan) for terraform_data.first, terraform_data.slow; keeps its queue position"
            wait_for(lambda: asks in kl("status"))
            assert "locked terraform_data.first" in waiting.log.read_text(encoding="utf-8")
            go(kl)
            assert slow.finish().exit_code == 0
            assert waiting.finish().exit_code == 0, waiting.finish().out
    assert names(backend) == ["first", "other", "slow"]


@pytest.mark.slow
def test_terraform_goes_on_if_kl_is_killed(kl: Terraform, backend: Backend) -> None:
    with working(kl) as run:
        terraform = terraform_of(run)
        run.process.kill()
        run.process.wait()
        with kl.running("recover") as recovery:
            wait_for(lambda: "waiting for another kl apply" in recovery.log.read_text("utf-8"))
            assert terraform.is_running()
            go(kl)
            assert recovery.finish().exit_code == 0
    assert names(backend) == ["first", "slow"]
    assert locks(backend) == 0
    assert not list((kl.folder / ".terraform" / "kl").glob("run-*"))


@pytest.mark.slow
def test_kl_frees_the_lock_of_a_killed_terraform(kl: Terraform, backend: Backend) -> None:
    with working(kl) as run:
        terraform_of(run).kill()
        done = run.finish()
    assert done.exit_code == 1
    assert "was killed" in done.out
    assert "terraform_data.slow (was being created)" in done.out
    assert locks(backend) == 0
    assert kl.attempt("recover").exit_code == 1


@pytest.mark.costly
@pytest.mark.real_executables
def test_recover_frees_the_lock_if_both_were_killed(kl: Terraform, backend: Backend) -> None:
    with working(kl) as run:
        run.kill()
    assert locks(backend) == 1
    assert "did not finish; run: kl recover" in kl.attempt("status").err
    assert "may be in no state" in kl.attempt("recover").err
    assert "did not finish" not in kl.attempt("status").err
    assert locks(backend) == 0
    go(kl)
    assert "2 added" in kl("apply", "-f", "slow.tf", "-auto-approve")


@pytest.mark.variant
@pytest.mark.opentofu
def test_what_could_not_be_saved_is_recovered(kl: Terraform, backend: Backend) -> None:
    with working(kl) as run:
        (lock,) = backend.rows(LOCKED)
        backend.server.call("force_unlock", state=backend.name, slice=lock[0])
        go(kl)
        done = run.finish()
    assert "HTTP error: 409" in done.out
    assert "kl recover" in done.out
    assert names(backend) == []
    kl("recover")
    assert names(backend) == ["first", "slow"]
    assert "No changes" in kl("plan", "-f", "slow.tf")


@pytest.mark.costly
@pytest.mark.parametrize("victims", ["kl", "terraform", "both"])
def test_kills_at_any_moment(kl: Terraform, backend: Backend, victims: str) -> None:
    """As with plain Terraform: what was saved is there, and the next apply completes the rest."""
    for number in range(4):
        kl.write(
            f'resource "terraform_data" "r" {{\n  count = 20\n  triggers_replace = {number}\n}}'
        )
        length = random.Random(f"{victims}{number}").randint(0, 6000)  # what is printed until then
        with kl.running("apply", "-f", "main.tf", "-auto-approve") as run:
            wait_for(
                lambda run=run, n=length: run.log.stat().st_size >= n or run.process.poll() == 0
            )
            run.process.send_signal(signal.SIGSTOP)  # so that it starts no further process
            children = (
                psutil.Process(run.process.pid).children() if run.process.poll() is None else []
            )
            for process in children if victims != "kl" else ():
                with suppress(psutil.NoSuchProcess):
                    process.kill()
            if victims != "terraform":
                run.process.kill()
            run.process.send_signal(signal.SIGCONT)
            run.process.wait()
            psutil.wait_procs(children)
        recovered = kl.attempt("recover")
        assert recovered.exit_code == 0 or "may be in no state" in recovered.err
        assert locks(backend) == 0
        kl("apply", "-f", "main.tf", "-auto-approve")
        assert names(backend) == ["r"] * 20
        assert backend.server.call("verify_state", state=backend.name) == []


@pytest.mark.costly
@pytest.mark.parametrize("outage", ["short", "long"])
def test_the_server_is_away(newest_cluster: Cluster, folder: Folders, outage: str) -> None:
    """Terraform waits for the server, up to a point."""
    with newest_cluster.clone() as database, ExitStack() as stack:
        database_url = database.conninfo()
        with serving(KL_DATABASE_URL=database_url) as (_, url):
            terraform = folder()
            terraform.use(f"{url}/v1/states/prod")
            terraform.write(SLOW, "slow.tf")
            kl = _kl(terraform)
            pause = "0" if outage == "long" else "1"  # seconds between attempts
            kl.variables.update(TF_HTTP_RETRY_WAIT_MIN=pause, TF_HTTP_RETRY_WAIT_MAX=pause)
            run = stack.enter_context(working(kl))
        go(kl)
        if outage == "long":
            done = run.finish()
            assert "when the server is reachable, run: kl recover" in done.out
        with serving("--listen", urlsplit(url).netloc, KL_DATABASE_URL=database_url):
            if outage == "long":
                kl("recover")
            else:
                assert run.finish().exit_code == 0
            assert "No changes" in kl("plan", "-f", "slow.tf")
            assert "locks:" not in kl("status")


@pytest.mark.slow
@pytest.mark.opentofu
def test_the_second_of_two_saved_plans_is_stale(kl: Terraform, backend: Backend) -> None:
    for name in ("a.plan", "b.plan"):
        kl("plan", "-f", "other.tf", f"-out={name}")
    assert (kl.folder / "a.plan").stat().st_mode & 0o777 == 0o600
    kl("apply", "a.plan")
    assert "Saved plan is stale" in kl.attempt("apply", "b.plan").err
    assert "a.plan was applied already" in kl.attempt("apply", "a.plan").err
    assert names(backend) == ["other"]


@pytest.mark.costly
def test_six_people_share_an_output(backend: Backend, folder: Folders) -> None:
    people = [folder(backend) for _ in range(6)]
    resources = "".join(
        f'resource "terraform_data" "r{number}" {{\n  input = var.v{number}\n}}\n'
        f'variable "v{number}" {{\n  default = 0\n}}\n'
        for number in range(6)
    )
    output = ", ".join(f"terraform_data.r{number}.output" for number in range(6))
    for terraform in people:
        terraform.write(f'{resources}output "all" {{\n  value = [{output}]\n}}\n')
    people[0].apply()

    def work(number: int) -> None:
        kl = _kl(people[number])
        for value in (1, 2):
            words = (f"-target=terraform_data.r{number}", f"-var=v{number}={value}")
            kl("apply", "-auto-approve", "-lock-timeout=60s", *words)

    with ThreadPoolExecutor(6) as pool:
        list(pool.map(work, range(6)))
    assert backend.get().json()["outputs"]["all"]["value"] == ["2"] * 6


def test_recover_ends_a_run_that_was_killed_while_it_recorded_its_id(kl):
    run = kl.folder / ".terraform" / "kl" / "run-1"
    run.mkdir(parents=True)
    (run / "apply_id").touch()
    kl("recover")
    assert not run.exists()
