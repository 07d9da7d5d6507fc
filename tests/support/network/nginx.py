"""nginx and other programs that listen on loopback."""

import os
import socket
import subprocess
from contextlib import contextmanager

from tests.support.processes.waiting import wait_for
from tests.support.servers.daemons import require


@contextmanager
def listening(command, port, **options):
    """Run a program inside the block, which begins once it accepts connections."""

    def accepts():
        assert process.poll() is None, f"{command[0]} exited"
        with socket.socket() as probe:
            return probe.connect_ex(("127.0.0.1", port)) == 0

    with subprocess.Popen(command, **options) as process:
        try:
            wait_for(accepts)
            yield
        finally:
            process.kill()


def running_nginx(directory, servers, port):
    """Return a context that runs nginx with some server blocks."""
    kinds = ("client_body", "proxy", "fastcgi", "uwsgi", "scgi")
    paths = "".join(f"{kind}_temp_path {kind};" for kind in kinds)
    user = "user root;" if os.geteuid() == 0 else ""  # the default group may not exist
    (directory / "nginx.conf").write_text(
        f"{user} daemon off; master_process off; pid nginx.pid; events {{}}\n"
        f"http {{ access_log off; {paths}\n{servers}\n}}"
    )
    words = ["-p", directory, "-c", directory / "nginx.conf", "-e", "stderr"]
    return listening([require("nginx"), *words], port)
