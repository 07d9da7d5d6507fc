import os
from contextlib import ExitStack
from functools import cache

import pytest

from tests.support.processes.client import Kl
from tests.support.project import releases


@pytest.fixture(scope="session")
def old_database():
    """Return the database that a release has filled. Tests work on a clone of it."""
    with ExitStack() as stack:

        @cache
        def loaded(cluster, commit):
            assert cluster.shared_database  # creates the roles
            database = stack.enter_context(cluster.empty_database())
            releases.load(commit, database.conninfo("postgres"))
            return database

        yield loaded


@pytest.fixture
def kl(monkeypatch, tmp_path, capfdbinary):
    """kl without settings, in a directory with the files that recorded commands name."""
    for name in [name for name in os.environ if name.startswith(("KL_", "TF_"))]:
        monkeypatch.delenv(name)
    monkeypatch.chdir(tmp_path)
    releases.write_inputs(tmp_path)
    return Kl(capfdbinary)
