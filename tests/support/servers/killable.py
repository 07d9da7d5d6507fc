"""A `kld` with its embedded PostgreSQL, for threads that keep working while either is killed."""

import os
import signal
import tempfile
import threading
from contextlib import ExitStack, contextmanager
from pathlib import Path

import httpx
import psycopg

from pyengine.embedded import EmbeddedServer
from tests.support.processes.waiting import wait_for
from tests.support.servers.service import serving

_STARTED = "select pg_postmaster_start_time()"


@contextmanager
def killable_server():
    with ExitStack() as stack:
        directory = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="kl-", dir="/tmp")))
        directory.chmod(0o755)
        yield KillableServer(directory / "data", stack)


class KillableServer:
    def __init__(self, data, stack):
        self._data = data
        self._stack = stack
        self._client = stack.enter_context(httpx.Client(timeout=120))
        # Held while kld restarts, so that no request goes to the port that it has given up.
        self._restarting = threading.Lock()
        self._start()

    def _start(self):
        self._kld, self._url = self._stack.enter_context(serving(KL_DATA_DIR=str(self._data)))

    def kill_kld(self):
        """Send SIGKILL, and start another server."""
        with self._restarting:
            self._kld.kill()
            assert self._kld.wait() == -signal.SIGKILL
            self._start()

    def kill_postgresql(self):
        """Send SIGKILL to the postmaster, and wait until kld has started another."""
        started = self.rows(_STARTED)
        pid = (self._data / "pgdata" / "postmaster.pid").read_text("ascii").split()[0]
        os.kill(int(pid), signal.SIGKILL)
        wait_for(lambda: self.rows(_STARTED) != started)

    def send(self, method, path, body=None, **parameters):
        """Repeat a request until the server is available. So it may take effect more than once."""

        def attempt():
            with self._restarting:
                url = self._url + path
            try:
                response = self._client.request(method, url, json=body, params=parameters)
            except httpx.TransportError:
                return None
            return None if response.status_code == 503 else response

        response = wait_for(attempt, seconds=120)
        assert not response.is_server_error, response.text
        return response

    def in_session(self, work):
        """Return `work(conn)` for a new superuser session. Repeat it if the session is lost."""
        conninfo = EmbeddedServer(self._data).conninfo("postgres")

        def attempt():
            conn = None
            try:
                conn = psycopg.connect(conninfo, autocommit=True)
                return [work(conn)]  # a list is true, whatever the result
            except psycopg.OperationalError:
                if conn and not conn.broken:
                    raise
                return None
            finally:
                if conn:
                    conn.close()

        return wait_for(attempt, seconds=120)[0]

    def rows(self, query):
        """Return the rows of a query as superuser."""
        return self.in_session(lambda conn: conn.execute(query).fetchall())
