"""One signal reaches Terraform once, whether it is sent to kl or to its process group."""

import os
import shlex
import signal
import sys
from dataclasses import replace

import pytest

from pyengine.client.terraform.binary import TerraformBinary
from tests.support.modules.scoped_plans import kl
from tests.support.modules.terraform import Terraform
from tests.support.processes.waiting import wait_for

WAITING = """
resource "terraform_data" "slow" {
  provisioner "local-exec" { command = "touch started; exec tail -f /dev/null" }
}
"""
# Stands in for Terraform. It logs each signal, and ends when the file `go` exists.
COUNTING = """
import os, signal, time
for number in (signal.SIGINT, signal.SIGTERM):
    signal.signal(number, lambda *_: os.write(1, b"signal\\n"))
open("started", "w").close()
while not os.path.exists("go"):
    time.sleep(0.01)
os.write(1, b"saved\\n")
"""
RUN = """
import sys
from pathlib import Path
from pyengine.client.terraform import signals
from pyengine.client.terraform.binary import TerraformBinary

must_forward = signals.Witness.must_forward
def logged(witness):
    result = must_forward(witness)
    print("forward" if result else "keep", flush=True)
    return result
signals.Witness.must_forward = logged

wait = signals.TerraformProcess.wait
def announced(*args, **options):
    Path("waiting").touch()
    return wait(*args, **options)
signals.TerraformProcess.wait = announced
TerraformBinary(sys.argv[1], Path.cwd(), Path.cwd()).run(["-c", sys.argv[2]])
print("returned")
"""


def to_kl(pid, number=signal.SIGINT):
    os.kill(pid, number)


def to_group(pid):
    os.killpg(pid, signal.SIGTERM)


def as_timeout_does(pid):
    to_kl(pid, signal.SIGTERM)
    to_group(pid)


def _wrapper(directory, program):
    """Return a script that does not replace itself with the program."""
    script = directory / "wrapper"
    script.write_text(f'#!/bin/sh\n{shlex.join(program)} "$@"\nexit $?\n')
    script.chmod(0o755)
    return str(script)


@pytest.fixture(params=["binary", pytest.param("wrapper", marks=pytest.mark.slow)])
def counting(request, tmp_path):
    """Lend a running `TerraformBinary.run` whose binary counts signals."""
    binary = tmp_path / "terraform"
    binary.symlink_to(os.path.realpath(sys.executable))
    path = _wrapper(tmp_path, [str(binary)]) if request.param == "wrapper" else str(binary)
    with Terraform(tmp_path, (sys.executable, "-c", RUN)).running(path, COUNTING) as run:
        try:
            wait_for((tmp_path / "started").exists)
            wait_for((tmp_path / "waiting").exists)  # until then, kl only terminates the binary
            yield run
        finally:
            (tmp_path / "go").touch()


def _lines(run, *wanted):
    return [line for line in run.log.read_text().splitlines() if line in wanted]


def test_a_second_signal_for_kl_is_terraforms_second(counting):
    to_kl(counting.process.pid)
    wait_for(lambda: len(_lines(counting, "signal")) == 1)
    to_kl(counting.process.pid, signal.SIGTERM)
    wait_for(lambda: len(_lines(counting, "signal")) == 2)


@pytest.mark.parametrize("send", [to_group, as_timeout_does])
def test_a_signal_for_the_group_is_not_forwarded(counting, send):
    send(counting.process.pid)
    wait_for(lambda: _lines(counting, "keep") and _lines(counting, "signal"))
    (counting.log.parent / "go").touch()
    counting.finish()
    lines = _lines(counting, "signal", "forward", "saved", "returned")
    assert lines == ["signal", "saved", "returned"]


@pytest.mark.parametrize("command", ["plan", "apply"])
def test_nothing_starts_after_a_signal_that_a_run_has_outlived(tmp_path, command):
    binary = TerraformBinary("/bin/sh", tmp_path, tmp_path)
    assert binary.run(["-c", "kill -TERM $PPID"]) == 0
    with pytest.raises(KeyboardInterrupt):
        binary.run([command])


@pytest.mark.slow
@pytest.mark.parametrize(
    ("flags", "send", "is_wrapped"),
    [
        ([], to_group, False),
        (["-f", "main.tf"], to_kl, True),
        (["-f", "main.tf"], as_timeout_does, True),
        (["-recursive"], to_kl, False),
        (["-recursive"], as_timeout_does, False),
    ],
)
def test_an_apply_saves_and_unlocks(terraform, backend, flags, send, is_wrapped):
    lines = "".join(f'{kind}address = "{backend.address}"\n' for kind in ("", "lock_", "unlock_"))
    terraform.write(f'terraform {{\nbackend "http" {{\n{lines}}}\n}}\n', "backend.tf")
    terraform.write(WAITING)
    terraform("init", "-reconfigure")
    program = kl(terraform)
    if is_wrapped:
        wrapper = _wrapper(terraform.folder, terraform.program)
        program = replace(program, variables=program.variables | {"KL_IAC_BIN": wrapper})
    with program.running("apply", "-auto-approve", *flags) as run:
        wait_for((terraform.folder / "started").exists)
        send(run.process.pid)
        done = run.finish()
    assert done.exit_code != 0
    assert "Interrupt received" in done.out
    assert "Two interrupts" not in done.out
    assert "tainted" in backend.get().text
    assert backend.server.call("state_status", state=backend.name)["locks"] == []
