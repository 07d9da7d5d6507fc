"""A streaming replica of a cluster."""

import asyncio
import shutil
import subprocess
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from pyengine.embedded import EmbeddedServer, programs
from tests.support.servers.clusters import Database


@contextmanager
def following(primary: Database) -> Iterator[EmbeddedServer]:
    """Run a copy that follows the primary inside the block."""
    with tempfile.TemporaryDirectory(prefix="kl-", dir="/tmp") as folder:
        data = Path(folder, "pgdata")
        source = ["-d", primary.conninfo("postgres"), "-R", "-c", "fast"]
        subprocess.run([programs.find_client("pg_basebackup"), "-D", data, *source], check=True)
        with primary.connect("postgres") as conn:
            ((original,),) = conn.execute("show data_directory").fetchall()
        for path in (data, *data.rglob("*")):
            shutil.chown(path, Path(original).stat().st_uid)
        server = EmbeddedServer(Path(folder), version=primary.cluster.version)
        asyncio.run(server.start())
        try:
            yield server
        finally:
            asyncio.run(server.stop())
