"""The tests cannot reach the database, settings or credentials of the user who runs them."""

import json
import os
import subprocess
import sys
from pathlib import Path

import pytest

from tests.support.processes.client import start
from tests.support.project.pages import ROOT

pytestmark = pytest.mark.variant

REPORT = """
import json, os, sys
os.geteuid = lambda: int(sys.argv[1])
import tests.conftest
from pyengine import settings
from tests.support.processes import forking
paths = [settings.default_data_dir(), settings.approved_servers(), os.path.expanduser("~")]
print(json.dumps([list(map(str, paths)), dict(os.environ), forking._ENVIRONMENT]))
"""
OF_THE_USER = (
    *("HOME", "XDG_DATA_HOME", "XDG_CONFIG_HOME", "KL_DATA_DIR", "KL_DATABASE_URL", "KL_TOKEN"),
    *("TF_CLI_CONFIG_FILE", "PGPASSFILE", "AWS_PROFILE", "GOOGLE_APPLICATION_CREDENTIALS"),
    *("ARM_CLIENT_SECRET", "GITHUB_TOKEN", "GIT_DIR", "KUBECONFIG"),
)


@pytest.mark.parametrize("user_id", [0, 1000])
def test_nothing_of_the_user_is_inherited(user_id):
    given = os.environ | dict.fromkeys(OF_THE_USER, "/of-the-user") | {"KL_TEST_SEED": "7"}
    del given["_KILOLOCK_SYSTEM_DATA"]
    command = [sys.executable, "-c", REPORT, str(user_id)]
    printed = subprocess.run(command, cwd=ROOT, env=given, check=True, capture_output=True).stdout

    paths, variables, _ = json.loads(printed)
    assert b"of-the-user" not in printed
    assert [path for path in paths if not path.startswith("/tmp/kl-home-")] == []
    assert variables["KL_TEST_SEED"] == "7"


def test_a_command_without_settings_finds_no_database():
    with start("list", env={}, stderr=subprocess.PIPE) as process:
        _, errors = process.communicate()
    assert f"there is no database in {Path.home()}/" in errors.decode()
