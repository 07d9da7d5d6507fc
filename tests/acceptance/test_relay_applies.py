"""The relay of an apply lives as long as Terraform, and no longer."""

import os
import signal
import tempfile
import threading
from contextlib import contextmanager
from dataclasses import replace
from pathlib import Path

import psutil
import pytest

from tests.support.clouds.relay import relaying, was_relayed
from tests.support.clouds.rest_cloud import PROVIDER, running_rest_cloud
from tests.support.modules.scoped_plans import install_providers
from tests.support.processes.leftovers import is_alive
from tests.support.processes.waiting import wait_for
from tests.support.states import policies

pytestmark = pytest.mark.slow

APPLY = ("apply", "-changed", "-auto-approve")
RELAYED = "restapi in the apply"
OBJECT = """
resource "restapi_object" "{name}" {{
  path = "/items"
  data = jsonencode({{ id = "{name}" }})
  {more}
}}
"""
CHAIN = OBJECT.format(name="a", more="") + OBJECT.format(
    name="b", more="depends_on = [restapi_object.a]"
)
READS_IN_THE_APPLY = """
data "external" "environment" {
  program    = ["jq", "-n", "{relay: (env.TF_REATTACH_PROVIDERS // \\"none\\")}"]
  depends_on = [restapi_object.a]
}
output "seen" { value = data.external.environment.result.relay }
"""


class SlowObjects(dict):
    """The objects of a cloud whose creations wait."""

    def __init__(self):
        super().__init__()
        self.has_begun, self.may_end = threading.Event(), threading.Event()

    def __setitem__(self, path, value):
        self.has_begun.set()
        self.may_end.wait(300)
        super().__setitem__(path, value)


@pytest.fixture
def cloud(terraform):
    install_providers(terraform, "restapi")
    with running_rest_cloud() as running:
        terraform.write(PROVIDER % running.url + CHAIN)
        terraform("init")
        yield running


@contextmanager
def creating(terraform, cloud):
    """Lend a `kl apply` during its first creation. Afterwards, nothing of it may be left."""
    cloud.objects = SlowObjects()
    with (
        tempfile.TemporaryDirectory(prefix="kl-", dir="/tmp") as temporary,
        relaying(terraform, TMPDIR=temporary).running(*APPLY) as run,
    ):
        try:
            wait_for(cloud.objects.has_begun.is_set)
            processes = psutil.Process(run.process.pid).children(recursive=True)
            assert any("relay.host" in " ".join(each.cmdline()) for each in processes)
            yield run
        finally:
            cloud.objects.may_end.set()
        wait_for(lambda: not any(map(is_alive, processes)))
        wait_for(lambda: not list(Path(temporary).glob("kl-*/0")))  # the relay's socket


def stored(backend):
    return [each["name"] for each in backend.get().json()["resources"]]


@pytest.mark.opentofu
def test_an_apply_is_relayed(terraform, cloud):
    done = relaying(terraform).attempt(*APPLY)
    assert (done.exit_code, RELAYED in done.err) == (0, True), done
    assert sorted(cloud.objects) == ["/items/a", "/items/b"]
    terraform("plan", "-detailed-exitcode")


@pytest.mark.costly
@pytest.mark.opentofu
def test_terraform_finishes_after_kl_is_killed(terraform, cloud, backend):
    with creating(terraform, cloud) as run:
        run.process.kill()
        run.process.wait()
    assert stored(backend) == ["a", "b"]
    assert backend.lock({"ID": "probe"}).is_success


@pytest.mark.costly
def test_ctrl_c_lets_a_creation_finish(terraform, cloud, backend):
    with creating(terraform, cloud) as run:
        os.killpg(run.process.pid, signal.SIGINT)
        wait_for(lambda: "Interrupt received" in run.log.read_text())
    assert run.finish().exit_code != 0
    assert stored(backend) == ["a"]


@pytest.mark.costly
@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGUSR1], ids=["SIGINT", "SIGUSR1"])
def test_a_signal_for_each_process_lets_a_creation_finish(terraform, cloud, backend, number):
    with creating(terraform, cloud) as run:
        for process in psutil.Process(run.process.pid).children(recursive=True):
            process.send_signal(number)
    run.finish()
    assert "a" in stored(backend)


@pytest.mark.costly
def test_nothing_remains_of_a_killed_job(terraform, cloud):
    with creating(terraform, cloud) as run:
        os.killpg(run.process.pid, signal.SIGKILL)


@pytest.mark.costly
def test_terraform_finishes_after_its_wrapper_is_killed(terraform, cloud, backend):
    terraform.write(f'#!/bin/sh\n{terraform.program[0]} "$@"\nexit $?\n', "wrapper")
    wrapper = terraform.folder / "wrapper"
    wrapper.chmod(0o755)
    with creating(replace(terraform, program=(str(wrapper),)), cloud) as run:
        children = psutil.Process(run.process.pid).children()
        [script] = [each for each in children if str(wrapper) in each.cmdline()]
        script.kill()
        wait_for(lambda: not script.is_running())
    assert stored(backend) == ["a", "b"]


@pytest.mark.costly
@pytest.mark.opentofu
def test_an_alias_and_a_utility_provider_are_relayed(terraform, cloud):
    west = f'provider "restapi" {{\nalias = "west"\nuri = "{cloud.url}"\n}}\n'
    key = 'resource "tls_private_key" "k" { algorithm = "ED25519" }\n'
    terraform.write(west + key + OBJECT.format(name="c", more="provider = restapi.west"), "more.tf")
    install_providers(terraform, "tls")
    terraform("init")
    done = relaying(terraform).attempt(*APPLY)
    assert (done.exit_code, RELAYED in done.err) == (0, True), done
    assert sorted(cloud.objects) == ["/items/a", "/items/b", "/items/c"]


@pytest.mark.costly
@pytest.mark.opentofu
@pytest.mark.parametrize("scope", [["-changed"], []])
def test_a_saved_plan_is_relayed(terraform, cloud, scope):
    kl = relaying(terraform)
    kl("plan", *scope, "-out=saved")
    done = kl.attempt("apply", "saved")
    assert (done.exit_code, RELAYED in done.err) == (0, True), done
    assert sorted(cloud.objects) == ["/items/a", "/items/b"]


@pytest.mark.costly
@pytest.mark.usefixtures("cloud")
@pytest.mark.parametrize(("in_plan", "in_apply"), [("off", "on"), ("on", "off")])
def test_a_saved_plan_needs_the_relay_in_both_commands(terraform, in_plan, in_apply):
    relaying(terraform, KL_RELAY=in_plan)("plan", "-changed", "-out=saved")
    done = relaying(terraform, KL_RELAY=in_apply).attempt("apply", "saved")
    assert (done.exit_code, RELAYED in done.err) == (0, False), done


@pytest.mark.costly
@pytest.mark.usefixtures("cloud")
def test_the_check_of_terraforms_own_plan_does_not_make_its_apply_relayed(terraform, service):
    terraform("plan", "-out=saved")
    no_violations = "select state_name, address, '' as message from planned_changes where false"
    with policies.stored(service, "lenient", no_violations):
        done = relaying(terraform).attempt("apply", "saved")
    assert was_relayed(done, "restapi")
    assert (done.exit_code, RELAYED in done.err) == (0, False), done


@pytest.mark.costly
@pytest.mark.usefixtures("cloud")
def test_a_program_in_the_apply_does_not_get_the_relay(terraform):
    terraform.write(READS_IN_THE_APPLY, "more.tf")
    install_providers(terraform, "external")
    terraform("init")
    relaying(terraform)(*APPLY)
    assert terraform("output", "-raw", "seen") == "none"
