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
def test_the_sample_state_goes_to_the_embedded_database_and_not_to_a_server(tmp_path):
    kl = Path(sys.executable).with_name("kl")
    # The real server would never end, so this one only lists the states that it would serve.
    write_script(tmp_path / "kld", "KL_STATE_URL= ./kl list")
    (tmp_path / "examples").symlink_to(ROOT / "examples")
    with tempfile.TemporaryDirectory() as parent, socket.socket() as stopped_server:
        Path(parent).chmod(0o755)  # PostgreSQL does not run as root
        # This replaces the default directory, which also counts only if no server is named.
        default = f'[ -n "$KL_STATE_URL" ] || export KL_DATA_DIR="{parent}/data"'
        write_script(tmp_path / "kl", f'{default}\nexec "{kl}" "$@"')
        stopped_server.bind(("127.0.0.1", 0))
        url = f"http://127.0.0.1:{stopped_server.getsockname()[1]}"
        done = make(tmp_path, "serve", "BIN=.", "PROGRAMS=", KL_STATE_URL=url, KL_DATA_DIR="")
    assert done.returncode == 0, done.stderr
    assert done.stdout.splitlines()[-1].startswith("demo ")


def test_a_failed_virtual_environment_is_created_again(tmp_path):
    # Without the package python3-venv, Debian's Python fails after it has linked the interpreter.
    python = tmp_path / "python"
    write_script(python, f'[ "$1" = -c ] && exit; "{sys.executable}" "$@" --without-pip; exit 1')
    for _ in range(2):
        assert make(tmp_path, ".venv/bin/python", f"PYTHON={python}").returncode != 0
