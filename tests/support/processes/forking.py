"""Run kl and kld as children of a process that has imported them. Most of a short run is imports.

A child has its own environment, directory and streams. But it is no descendant of the test, has no
terminal, and shares its hash seed with the other children. So tests that are marked
`real_executables` start the installed programs.
"""

import atexit
import os
import shutil
import socket
import subprocess
import sys
import tempfile
import threading
from functools import cache
from pathlib import Path

from tests.support.processes import shortcuts

KL = str(Path(sys.executable).with_name("kl"))
KLD = str(Path(sys.executable).with_name("kld"))

is_enabled = True  # tests/conftest.py sets this for each test

_HERE = Path(__file__).parent
_MAIN = {
    KL: "from cli.main import main; main()",
    KLD: "from server.commands import main; main()",
}
# Tests of how kl starts and ends a plugin use the other providers, which stay real processes.
_PROVIDERS = [f"tests.provider_stub.{name}" for name in ("disk", "google", "local", "okta", "safe")]
_ENVIRONMENT = dict(os.environ)  # before any test has changed it
_STARTING = threading.Lock()


class Forkable(str):
    """Code for `python -c` that also works after Kilolock has been imported.

    Code that replaces a function may not: other modules have already imported the original.
    """

    __slots__ = ()


def forked(command, environment):
    """Return a command that does the same in a child of the fork server, or else `command`."""
    if not is_enabled or _read_at_start(environment) != _read_at_start(_ENVIRONMENT):
        return list(command)
    match command:
        case [program, *arguments] if program in _MAIN:
            code = _MAIN[program]
        case [sys.executable, "-c", Forkable() as code, *arguments]:
            pass
        case _:
            return list(command)
    return _client_command("kilolock", code, *arguments)


def forked_provider(command):
    """Like `forked`, for a provider that is written in Python. One plan starts it several times."""
    match command:
        case [sys.executable, "-m", module] if shortcuts.are_allowed and module in _PROVIDERS:
            code = f"import runpy; runpy.run_module({module!r}, run_name='__main__')"
            return _client_command("providers", code)
    return list(command)


def _client_command(programs, code, *arguments):
    with _STARTING:
        path = _start_server(programs)
    return [sys.executable, "-I", "-S", str(_HERE / "fork_client.py"), path, code, *arguments]


def _read_at_start(environment):
    """Return the variables that take effect only in a new interpreter."""
    prefixes = ("PYTHON", "LANG", "LC_")
    return {name: value for name, value in environment.items() if name.startswith(prefixes)}


@cache
def _start_server(programs):
    """Return the path of its socket. Clients can connect at once, and wait for the imports."""
    directory = tempfile.mkdtemp(prefix="kl-", dir="/tmp")
    atexit.register(shutil.rmtree, directory, ignore_errors=True)
    path = f"{directory}/socket"
    with socket.create_server(path, family=socket.AF_UNIX) as listener:
        server = subprocess.Popen(
            [sys.executable, "-P", _HERE / "fork_server.py", programs, str(listener.fileno())],
            stdin=subprocess.PIPE,
            stdout=subprocess.DEVNULL,
            env=_ENVIRONMENT,
            cwd="/",
            pass_fds=[listener.fileno()],
            start_new_session=True,
        )
    atexit.register(server.communicate)
    return path
