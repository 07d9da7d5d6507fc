"""Operating systems and PostgreSQL versions that this machine does not have."""

import subprocess
import sys
from pathlib import Path

import pytest

from pyengine.embedded import programs
from pyengine.errors import KilolockError
from tests.support.processes.client import ROOT


@pytest.mark.parametrize("module", ["cli.main", "server.commands"])
def test_windows_gets_a_message(module):
    script = (
        "import sys; sys.platform = 'win32'; sys.modules.update(fcntl=None, pwd=None);"
        f"from {module} import main; main()"
    )
    done = subprocess.run(
        [sys.executable, "-c", script], check=False, capture_output=True, text=True, cwd=ROOT
    )
    assert done.returncode == 1, done.stderr
    assert done.stderr.count("\n") == 1
    assert "use WSL 2" in done.stderr


def test_a_later_postgresql_is_accepted(monkeypatch, tmp_path):
    monkeypatch.setattr(programs, "_download_directories", lambda _: [tmp_path])

    def chosen(*versions, wanted=None):
        monkeypatch.setattr(programs, "installed", lambda: dict.fromkeys(versions, Path()))
        return programs.find_server(wanted)[0]

    assert (chosen(19, 14), chosen(19, 18, 15), chosen(19, 18, wanted=19)) == (19, 18, 19)
    with pytest.raises(KilolockError, match="15 or later is not installed"):
        chosen(14)
