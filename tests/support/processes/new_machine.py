"""Run kl and kld where Kilolock has never run."""

import os
import signal
import subprocess
import sys
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path

from pyengine.embedded import programs, system_user
from tests.support.modules.terraform import environment
from tests.support.project.pages import ROOT
from tests.support.servers.clusters import short_folder

PUSH = ("state", "push", str(ROOT / "examples/demo/sample.tfstate"), "-state")
# Root's directories do not follow HOME.
_SCRIPT = """
import os, pathlib, signal, sys
from pyengine.embedded import programs
from pyengine import settings
signal.signal(signal.SIGINT, signal.default_int_handler)  # a background job ignores it
settings.default_data_dir = lambda: pathlib.Path.home() / "share/kilolock"
{patch}
from {module} import main
main()
"""


@dataclass(frozen=True)
class Started:
    process: subprocess.Popen
    log: Path

    @property
    def output(self):
        return self.log.read_text()

    def finish(self, code=0):
        """Wait for the exit status, and return the output."""
        assert self.process.wait(timeout=120) == code, self.output
        assert "Traceback" not in self.output
        return self.output

    def signal_all(self, number=signal.SIGKILL):
        """Send a signal to the process and its children."""
        with suppress(ProcessLookupError):
            os.killpg(self.process.pid, number)


class NewMachine:
    def __init__(self, home):
        self.home = home
        self.data = home / "share/kilolock"
        self.downloads = home / "share/kilolock-postgresql"
        self.variables = {"HOME": str(home), "KL_DOWNLOADS": "never"}
        self.patch = ""  # Python code that runs before each command
        self.wrapper = []  # a command that runs each command
        self.started = []

    def start(self, *words, module="cli.main", patch="", **variables):
        script = _SCRIPT.format(patch=f"{self.patch}\n{patch}", module=module)
        log = self.home / f"{len(self.started)}.log"
        with log.open("w") as output:
            process = subprocess.Popen(
                [*self.wrapper, sys.executable, "-c", script, *words],
                stdin=subprocess.DEVNULL,
                stdout=output,
                stderr=output,
                cwd=self.home,
                env=environment(**self.variables | variables),
                umask=0o077,
                start_new_session=True,
            )
        self.started.append(Started(process, log))
        return self.started[-1]

    def kl(self, *words, code=0, **options):
        return self.start(*words, **options).finish(code)

    def write_script(self, name, text):
        path = self.home / "bin" / name
        path.parent.mkdir(exist_ok=True)
        path.write_text(f"#!/bin/sh\n{text}\n")
        path.chmod(0o755)
        return path


@contextmanager
def new_machine():
    with short_folder() as home:
        # Scripts stand in for the real binaries, so Kilolock does not open the path to those.
        run_as = system_user.find(home / "none")
        system_user.allow_traversal(programs.find_server()[1].parent, run_as)
        machine = NewMachine(home)
        try:
            yield machine
        finally:
            for started in machine.started:
                started.signal_all()
                started.process.wait()
