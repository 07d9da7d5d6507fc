"""Each command runs once as the installed program, and the fork server behaves like that one."""

import json
import re
import signal
import subprocess
import sys
from dataclasses import replace

import psutil
import pytest

from cli.main import TASKS
from server.commands import kld
from tests.support.modules.terraform import Terraform, environment
from tests.support.processes.forking import KL, Forkable, forked
from tests.support.processes.leftovers import is_alive
from tests.support.processes.waiting import wait_for
from tests.support.project.pages import PAGES, blocks
from tests.support.states.documents import resource, state

# The manual's tests run all other commands. Each has its exit code, and a part of its output.
NOT_IN_THE_MANUAL = {
    "abort": ("abort 00000000-0000-4000-8000-000000000000", 1, "not found"),
    "find": ("find vpc-0a1b2c3d", 1, "no resource matches"),
    "graph": ("graph", 0, ".a"),
    "logout": ("logout http://127.0.0.1:1", 2, "you are not signed in"),
    "tag": ("tag set good v1", 0, "good"),
    "verify": ("verify", 0, "no corruption"),
    "version": ("version", 0, "kl"),
}
_REPORT = """
import json, os, sys
print(json.dumps([os.getcwd(), dict(os.environ), sys.argv[1:], "cli.main" in sys.modules]))
print("to standard error", file=sys.stderr)
sys.exit(3)
"""
_WAIT = """
import os, signal
signal.signal(signal.SIGTERM, signal.SIG_DFL)
print(os.getpid(), flush=True)
signal.pause()
"""


def test_the_manual_or_this_file_runs_each_command():
    parts = (block for page in PAGES.values() for block in blocks(page))
    manual = "\n".join(block.text for block in parts if block.kind in ("sh", "transcript"))
    commands = {f"kl {name}" for task in TASKS.values() for name in task}
    commands |= {f"kld {name}" for name in kld.commands}
    in_manual = {f"{program} {name}" for program, name in re.findall(r"\b(kld?) (\w+)", manual)}
    commands.remove("kl recover")  # tests/acceptance/test_apply.py has it
    assert commands - in_manual <= {f"kl {name}" for name in NOT_IN_THE_MANUAL}


@pytest.mark.slow
@pytest.mark.real_executables
@pytest.mark.parametrize("command", NOT_IN_THE_MANUAL)
def test_a_command_outside_the_manual(backend, tmp_path, command):
    line, exit_code, expected = NOT_IN_THE_MANUAL[command]
    backend.post(state(1, resource("a"))).raise_for_status()
    kl = Terraform(tmp_path, (KL,))
    kl.point_at(backend.address)
    done = kl.attempt(*line.split())
    assert expected in done.out + done.err
    assert done.exit_code == exit_code


def test_a_child_has_its_own_environment_directory_and_streams(tmp_path):
    real = Terraform(tmp_path, (sys.executable, "-c", _REPORT), {"ONLY_HERE": "é"})
    child = replace(real, program=(sys.executable, "-c", Forkable(_REPORT)))
    expected, done = real.attempt("a b", ""), child.attempt("a b", "")
    *surroundings, is_preloaded = json.loads(done.out)
    assert is_preloaded
    assert surroundings == json.loads(expected.out)[:-1]
    assert done.err == "to standard error\n"
    assert done.exit_code == 3


@pytest.mark.parametrize("number", [signal.SIGTERM, signal.SIGKILL])
def test_a_signal_ends_the_child(number):
    command = forked([sys.executable, "-c", Forkable(_WAIT)], environment())
    with subprocess.Popen(command, stdout=subprocess.PIPE) as client:
        child = psutil.Process(int(client.stdout.readline()))
        assert child.pid != client.pid
        client.send_signal(number)
        assert client.wait(60) == -number
    wait_for(lambda: not is_alive(child))


def test_variables_of_the_interpreter_need_the_real_program():
    assert forked([KL, "version"], environment(PYTHONUTF8="0")) == [KL, "version"]
