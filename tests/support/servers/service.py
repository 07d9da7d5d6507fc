"""A real server on a database of its own, and a client that speaks as Terraform does."""

import itertools
import json
import os
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from typing import Any
from urllib.parse import quote

import httpx

from tests.support.processes.forking import KLD, forked
from tests.support.servers.clusters import Connection, Database
from tests.support.states.documents import Json, encoded

_SERVE = "from server.commands import main; main()"


@dataclass(frozen=True)
class Server:
    """A running `kld serve`."""

    url: str
    database: Database
    client: httpx.Client
    superuser: Connection
    kl_server: Connection
    _numbers: Iterator[int] = field(default_factory=lambda: itertools.count(1))

    def backend(self, name: str | None = None) -> "Backend":
        """Return a client for one state. Without a name, it is a new one."""
        return Backend(self, f"s{next(self._numbers)}" if name is None else name)

    def call(self, function: str, **arguments: Any) -> Any:  # noqa: ANN401 - any JSON
        """Return the result of /v1/call/FUNCTION."""
        answer = self.client.post(f"/v1/call/{function}", json=arguments)
        assert answer.status_code == 200, answer.text
        return answer.json()

    def as_kl_server(self, query: str, **parameters: Any) -> list[tuple[Any, ...]]:  # noqa: ANN401
        """Return the rows of a query with the login of a server."""
        return self.kl_server.execute(query.encode(), parameters).fetchall()

    def rows(self, query: str, **parameters: Any) -> list[tuple[Any, ...]]:  # noqa: ANN401
        """Return the rows of a query as superuser."""
        return self.superuser.execute(query.encode(), parameters).fetchall()


@contextmanager
def serving(
    *words: str, prelude: str = "", **env: str
) -> Iterator[tuple[subprocess.Popen[str], str]]:
    """Run `kld serve` inside the block; lend the process and its URL. It first runs `prelude`."""
    program = [sys.executable, "-c", f"{prelude}\n{_SERVE}"] if prelude else [KLD]
    clean = {k: v for k, v in os.environ.items() if not k.startswith(("KL_", "TF_", "PG"))}
    command = forked([*program, "serve", "--listen", "127.0.0.1:0", *words], clean | env)
    with subprocess.Popen(command, env=clean | env, stdout=subprocess.PIPE, text=True) as process:
        try:
            assert process.stdout is not None
            line = process.stdout.readline()
            assert "listening on" in line
            yield process, line.split()[-1]
        finally:
            process.terminate()


@contextmanager
def running_server(database: Database, **env: str) -> Iterator[Server]:
    """Run `kld serve` on a database inside the block."""
    urls = {"KL_DATABASE_URL": database.conninfo(), "KL_QUERY_URL": database.conninfo("kl_query")}
    with (
        serving(**urls | env) as (_, url),
        httpx.Client(base_url=url, timeout=60) as client,
        database.connect("postgres") as superuser,
        database.connect("kl_server") as kl_server,
    ):
        yield Server(url, database, client, superuser, kl_server)


@dataclass(frozen=True)
class Backend:
    """Requests for one state, or a slice of it, as Terraform sends them."""

    server: Server
    name: str
    slice_name: str = ""

    def slice(self, name: str, *addresses: str) -> "Backend":
        """Return a client for a slice. With addresses, create it first."""
        if addresses:
            self.server.call("create_slice", state=self.name, slice=name, writes=addresses)
        return Backend(self.server, self.name, name)

    @property
    def address(self) -> str:
        """Return the address for a backend block."""
        return f"{self.server.url}{self.path}" + (
            f"?slice={self.slice_name}" if self.slice_name else ""
        )

    @property
    def path(self) -> str:
        """Return the path of the state."""
        return f"/v1/states/{quote(self.name)}"

    def request(
        self,
        method: str,
        path: str | None = None,
        params: Json | None = None,
        **options: Any,  # noqa: ANN401
    ) -> httpx.Response:
        """Send one request."""
        if self.slice_name:
            params = {"slice": self.slice_name} | (params or {})
        return self.server.client.request(method, path or self.path, params=params, **options)

    def get(self, version: str | None = None) -> httpx.Response:
        """Read the document."""
        return self.request("GET", params=None if version is None else {"version": version})

    def post(
        self, document: Json | bytes, lock_id: str | None = None, **params: str
    ) -> httpx.Response:
        """Write a document."""
        body = document if isinstance(document, bytes) else encoded(document)
        return self.request(
            "POST",
            content=body,
            params=params | ({} if lock_id is None else {"ID": lock_id}),
            headers={"Content-Type": "application/json"},
        )

    def delete(self) -> httpx.Response:
        """Delete the state."""
        return self.request("DELETE")

    def lock(self, info: Json) -> httpx.Response:
        """Lock the state."""
        return self.request("LOCK", content=json.dumps(info))

    def unlock(self, info: Json | None) -> httpx.Response:
        """Unlock it. None: the empty, chunked body of force-unlock."""
        return self.request("UNLOCK", content=iter([]) if info is None else json.dumps(info))

    def rows(self, query: str) -> list[tuple[Any, ...]]:
        """Return the rows of a query with the login of a server. `%(name)s` is the state."""
        return self.server.as_kl_server(query, name=self.name)

    def versions(self) -> int:
        """Return the number of versions."""
        query = (
            "select count(*) from kl.state_versions as v"
            " where v.state_name = %(name)s and v.state_deleted_at is null"
        )
        return int(self.rows(query)[0][0])

    def events(self) -> list[tuple[str, Json]]:
        """Return the audit trail of the state: kind and detail."""
        query = (
            "select e.kind, e.detail from kl.events as e"
            " where e.state_name = %(name)s order by e.event_id"
        )
        return self.rows(query)  # type: ignore[return-value]
