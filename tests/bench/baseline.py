"""The only release that benchmarks compare with: `LATEST` in tests/support/releases.py."""

import asyncio
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Final

import httpx

from pyengine import install
from tests.support.clusters import Database
from tests.support.releases import LATEST, Checkout
from tests.support.service import Server

# The usual limit of a ratio to the baseline. It allows for noise.
MOST_SLOWDOWN: Final = 1.15


@contextmanager
def running_baseline(database: Database) -> Iterator[Server]:
    """Install the baseline in an empty database, and run its server inside the block."""
    with TemporaryDirectory() as name:
        directory = Path(name)
        release = Checkout(LATEST, directory)
        release.run("kld migrate", directory, KL_DATABASE_URL=database.conninfo("postgres"))
        with (
            release.serving(database) as url,
            httpx.Client(base_url=url, timeout=600) as client,
            database.connect("postgres") as superuser,
            database.connect() as conn,
        ):
            yield Server(url, database, client, superuser, conn)


@contextmanager
def upgraded_copy(database: Database) -> Iterator[Database]:
    """Lend a copy of a database of the baseline, upgraded to this checkout."""
    with database.cluster.clone(database) as copy:
        asyncio.run(install.migrate(copy.conninfo("postgres")))
        yield copy
