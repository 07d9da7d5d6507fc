"""Give a new embedded database the sample company, and introduce it (`make serve`)."""

import asyncio
import os
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Final

from examples.sample.recording import BUCKET, replay
from pyengine import db, embedded, install, settings
from pyengine.errors import KilolockError
from pyengine.install.typed_views import renew_views

_INTRODUCTION: Final = """
The states named sample/* are a sample: an invented company with two AWS accounts.
Open the web UI, or try these commands in another terminal:

    .venv/bin/kl drift
    .venv/bin/kl query 'select account, region, count(*) from inventory group by 1, 2'

Remove the sample before real use. The webhook and kl drift -detailed-exitcode would
count it, and kl refresh -all cannot read it:

    make remove-sample
"""
_HAS_SAMPLE: Final = "select exists (select from kl.state_sources where starts_with(origin, %s))"


def main() -> None:
    """Leave an existing database as it is, and any that is not the embedded one."""
    try:
        chosen = settings.load()
        if chosen.embedded and asyncio.run(_prepare(chosen.data_dir)):
            print(_INTRODUCTION)
    except KilolockError as exc:
        sys.exit(exc.message)
    except KeyboardInterrupt:
        sys.exit(130)


async def _prepare(data_dir: Path) -> bool:
    """Create the database if it is missing. Return whether it has the sample."""
    is_new = not embedded.exists(data_dir)
    if is_new:
        print(f"Creating a database in {data_dir}", flush=True)
    async with install.installed(data_dir) as postgresql:
        if is_new:
            # After Ctrl-C, asyncio only stops at the next await. So no state is left half loaded.
            with _private_server(data_dir) as url:
                replay(url)
            await renew_views(postgresql.conninfo(embedded.SUPERUSER))
        async with await db.connect(postgresql.conninfo("kl_server")) as conn:
            return bool(await db.fetch_value(conn, _HAS_SAMPLE, [f"{BUCKET}/"]))


@contextmanager
def _private_server(data_dir: Path) -> Iterator[str]:
    """Run a server on a free port, without the user's settings such as KL_AUTH. Yield its URL."""
    kld = Path(sys.executable).with_name("kld")
    with (
        tempfile.TemporaryFile("w+") as log,
        subprocess.Popen(
            [kld, "serve", "--listen", "127.0.0.1:0", "--data-dir", data_dir],
            env={name: value for name, value in os.environ.items() if not name.startswith("KL_")},
            stdout=subprocess.PIPE,
            stderr=log,
            text=True,
            start_new_session=True,  # Ctrl-C must not reach it
        ) as server,
    ):
        try:
            assert server.stdout is not None
            _, is_listening, url = server.stdout.readline().partition("listening on ")
            if not is_listening:
                log.seek(0)
                sys.exit(f"cannot load the sample: {log.read()}")
            yield url.strip()
        finally:
            server.terminate()


if __name__ == "__main__":
    main()
