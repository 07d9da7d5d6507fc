"""The first commands in a checkout also work at the second attempt."""

import os
import shutil
import socket
import subprocess
import sys
import tempfile
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[2]


def make(directory, *arguments, **variables):
    command = [shutil.which("make"), "--no-print-directory", "-f", ROOT / "Makefile", *arguments]
    env = os.environ | variables
    return subprocess.run(
        command, cwd=directory, env=env, text=True, capture_output=True, check=False
    )


def write_script(path, text):
    path.write_text(f"#!/bin/sh\n{text}\n")
    path.chmod(0o755)


@pytest.mark.costly
def test_only_a_new_embedded_database_gets_the_sample(tmp_path):
    for name in ("kl", "python"):
        write_script(tmp_path / name, f'exec "{Path(sys.executable).with_name(name)}" "$@"')
    # The real server would never end, so this one only lists the states that it would serve.
    write_script(tmp_path / "kld", "./kl query 'select count(*) from states'")
    (tmp_path / "examples").symlink_to(ROOT / "examples")
    with tempfile.TemporaryDirectory() as parent, socket.socket() as stopped_server:
        Path(parent).chmod(0o755)  # PostgreSQL does not run as root
        stopped_server.bind(("127.0.0.1", 0))
        variables = {
            "KL_DATA_DIR": f"{parent}/data",
            "KL_STATE_URL": f"http://127.0.0.1:{stopped_server.getsockname()[1]}",
            "KL_AUTH": "database",
        }
        first, second, removal, third = (
            make(tmp_path, target, "BIN=.", "PROGRAMS=", **variables)
            for target in ("serve", "serve", "remove-sample", "serve")
        )
    for done in (first, second, removal, third):
        assert (done.returncode, done.stderr) == (0, "")
    assert [done.stdout.split()[-1] for done in (first, second, third)] == ["5", "5", "0"]
    assert "make remove-sample" in first.stdout
    assert "make remove-sample" in second.stdout
    assert "sample" not in third.stdout


def test_a_failed_virtual_environment_is_created_again(tmp_path):
    # Without the package python3-venv, Debian's Python fails after it has linked the interpreter.
    python = tmp_path / "python"
    write_script(python, f'[ "$1" = -c ] && exit; "{sys.executable}" "$@" --without-pip; exit 1')
    for _ in range(2):
        assert make(tmp_path, ".venv/bin/python", f"PYTHON={python}").returncode != 0


@pytest.mark.variant
@pytest.mark.parametrize("target", ["bench", "bench-record", "figures"])
@pytest.mark.parametrize(("status", "is_shown"), [(4, True), (1, False)])
def test_measurements_show_a_usage_error_but_no_log(tmp_path, target, status, is_shown):
    (tmp_path / ".venv").mkdir()
    write_script(tmp_path / "python", f"echo 'the message' >&2; exit {status}")
    done = make(tmp_path, "--assume-old=setup", target, "BIN=.")
    assert f"Error {status}" in done.stderr
    assert ("the message" in done.stderr) == is_shown
