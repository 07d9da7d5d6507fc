"""On a terminal, a provider's credential program can prompt, and ends with the provider."""

import os
import subprocess
import sys
from pathlib import Path

import psutil
import pytest

from tests.support.processes.leftovers import is_alive
from tests.support.processes.waiting import wait_for

PLUGIN = """#!/bin/sh
read -r code </dev/tty
(tail -f /dev/null & echo "$code $!" >noted.tmp; mv noted.tmp noted; wait) &
wait
"""
CLIENT = """
import asyncio, os, signal, sys
from pathlib import Path
from pyengine.provider.process import ProviderProcess

async def main():
    process = await ProviderProcess.start(Path("plugin").absolute())
    await asyncio.to_thread(input)
    await process.kill()

os.login_tty(os.open(sys.argv[1], os.O_RDWR))
signal.signal(signal.SIGHUP, signal.SIG_IGN)  # the end of the session kills nothing
os.dup2(int(sys.argv[2]), 0)
asyncio.run(main())
"""


@pytest.mark.parametrize("is_killed", [False, True])
def test_a_prompt_leaves_no_orphan(tmp_path: Path, is_killed: bool) -> None:
    (tmp_path / "plugin").write_text(PLUGIN)
    (tmp_path / "plugin").chmod(0o755)
    ours, theirs = os.openpty()
    orders, order = os.pipe()
    command = [sys.executable, "-c", CLIENT, os.ttyname(theirs), str(orders)]
    with subprocess.Popen(command, cwd=tmp_path, pass_fds=[orders]) as client:
        try:
            os.write(ours, b"123456\n")
            wait_for((tmp_path / "noted").exists)
            code, pid = (tmp_path / "noted").read_text().split()
            grandchild = psutil.Process(int(pid))
            if is_killed:
                client.kill()
        finally:
            os.write(order, b"\n")
    assert code == "123456"
    wait_for(lambda: not is_alive(grandchild))
    for descriptor in (ours, theirs, orders, order):
        os.close(descriptor)
