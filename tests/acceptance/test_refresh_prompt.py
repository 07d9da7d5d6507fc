"""During `kl refresh`, a provider's credential program can prompt on the terminal."""

import os
import subprocess
import sys

import pytest

from tests.support.clouds.refreshing import SOURCE, Refreshing, widget
from tests.support.modules.scoped_plans import kl
from tests.support.states.documents import state

pytestmark = pytest.mark.slow

ON_TERMINAL = """
import os, sys
os.login_tty(os.open(sys.argv[1], os.O_RDWR))
os.execv(sys.argv[2], sys.argv[2:])
"""


def test_a_provider_reads_a_code_from_the_terminal(terraform, backend):
    at = Refreshing(backend.server.database, terraform.folder.parent / "mirror", backend.name)
    at.provider()
    (plugin,) = at.mirror.rglob("terraform-provider-*")
    noted = terraform.folder / "code"
    prompt = f"test -s {noted} || head -n 1 </dev/tty >{noted} || exit 1"
    plugin.write_text(plugin.read_text().replace("\n", f"\n{prompt}\n", 1))
    assert backend.post(state(1, widget("a"))).is_success
    terraform.find_providers_in(at.mirror)
    required = f'required_providers {{\nwidget = {{ source = "{SOURCE}" }}\n}}'
    terraform.write(f"terraform {{\n{required}\n}}")
    terraform("init")

    ours, theirs = os.openpty()
    os.write(ours, b"123456\n")
    client = kl(terraform)
    command = [sys.executable, "-c", ON_TERMINAL, os.ttyname(theirs), *client.program, "refresh"]
    code = subprocess.call(command, cwd=client.folder, env=client.environment(), timeout=120)
    os.close(ours)
    os.close(theirs)
    assert code == 0
    assert noted.read_text() == "123456\n"
