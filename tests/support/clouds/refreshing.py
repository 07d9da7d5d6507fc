"""Refresh states of stub providers, as `kl refresh` does it."""

import asyncio
import json
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import msgspec
from psycopg.rows import dict_row

from pyengine import db
from pyengine.client.connections.sql_client import SqlClient
from pyengine.provider.discovery import SearchPath
from pyengine.refresh.providers import Session
from pyengine.refresh.result import Options, Progress, Result
from pyengine.refresh.run import refresh
from pyengine.store import states
from pyengine.store.places import Places
from tests.provider_stub.install import install_stub
from tests.support.servers.clusters import Database
from tests.support.servers.writing import put
from tests.support.states.documents import Json, instance, state

SOURCE = "registry.terraform.io/acme/widget"
PROVIDER = f'provider["{SOURCE}"]'
SCHEMA: Json = {
    "version": 1,
    "block": {
        "attributes": [
            {"name": "id", "type": "string", "computed": True},
            {"name": "size", "type": "number", "optional": True},
            {"name": "tags", "type": ["set", "string"], "optional": True},
            {"name": "secret", "type": "string", "optional": True, "sensitive": True},
        ],
        "block_types": [],
    },
}

SECRET_PATH = [{"type": "get_attr", "value": "secret"}]
# The fields beside the attributes of an instance that matches SCHEMA.
PLAIN: dict[str, Any] = {"schema_version": 1, "sensitive_attributes": [SECRET_PATH]}


def thing(name: str, **members: Any) -> Json:  # noqa: ANN401 - any JSON
    """Return the attributes of a `widget_thing`."""
    return {"id": name, "secret": None, "size": 1, "tags": ["a"]} | members


def widget(name: str, *instances: Json, **members: Any) -> Json:  # noqa: ANN401 - any JSON
    """Return a resource of the stub provider. Without instances it gets one."""
    plain = instance(
        thing(name),
        schema_version=1,
        sensitive_attributes=[[{"type": "get_attr", "value": "secret"}]],
    )
    return {
        "mode": "managed",
        "type": "widget_thing",
        "name": name,
        "provider": PROVIDER,
        **members,
        "instances": list(instances) or [plain],
    }


def error(summary: str, severity: str = "ERROR", **members: Any) -> Json:  # noqa: ANN401 - any JSON
    """Return an answer of the stub that is one diagnostic."""
    return {"diagnostics": [{"severity": severity, "summary": summary, **members}]}


@dataclass
class Refreshing:
    """A database, a folder of provider programs, and a state that no other test has."""

    database: Database
    mirror: Path
    name: str
    version: str = "1.0.0"
    _seen: int = 0

    def provider(self, source: str = SOURCE, version: str = "", **scenario: Any) -> None:  # noqa: ANN401
        """Install the stub as a provider. Its calls are in `calls`."""
        scenario = {"schema": SCHEMA, "log": str(self._log), **scenario}
        install_stub(self.mirror, scenario, source=source, version=version or self.version)

    def put(
        self, *resources: Json, serial: int = 1, source: str = "import", checks_forms: bool = True
    ) -> None:
        """Write the next version of the state."""
        document = state(serial, *resources)
        put(self.database, self.name, document, source=source, checks_forms=checks_forms)

    def configure(self, provider: str, config: Json) -> None:
        """Store the configuration of a provider."""
        with self.database.warm_connection() as conn:
            conn.execute(
                "select kl.configure_provider(%s, %s, %s)",
                (self.name, provider, json.dumps(config)),
            )

    def refresh(self, environ: dict[str, str] | None = None, **options: Any) -> Result:  # noqa: ANN401
        """Refresh the state."""
        return asyncio.run(self.refreshing(environ, **options))

    async def refreshing(
        self,
        environ: dict[str, str] | None = None,
        progress: Progress = lambda _done, _total: None,
        on_stall=lambda _message: None,
        **options: Any,  # noqa: ANN401
    ) -> Result:
        """Refresh the state, as a coroutine."""
        search = SearchPath.from_environment([self.mirror], environ={"HOME": "/nonexistent"})
        chosen = Options(**{"concurrency": 2, "lock_timeout": 0} | options)
        async with db.Database(self.database.conninfo(), max_size=4) as pool:
            session = Session(SqlClient(Places(pool), db.Caller(actor="ann@ci")))
            return await refresh(
                session, self.name, chosen, search, environ or {}, progress, on_stall=on_stall
            )

    @property
    def _log(self) -> Path:
        return self.mirror / "calls.log"

    def calls(self, *names: str) -> list[Json]:
        """Return the calls since this was asked last; only those with these names, if any."""
        text = self._log.read_bytes() if self._log.exists() else b""
        whole = text[self._seen : text.rfind(b"\n") + 1]
        self._seen += len(whole)
        calls = [json.loads(line) for line in whole.splitlines()]
        return [call for call in calls if not names or call["call"] in names]

    def rows(self, query: str) -> list[dict[str, Any]]:
        """Return the rows of a query. `%(name)s` is the name of the state."""
        with self.database.warm_connection() as conn, conn.cursor(row_factory=dict_row) as cursor:
            return cursor.execute(query.encode(), {"name": self.name}).fetchall()

    def document(self) -> Json:
        """Return the current document."""

        async def read() -> bytes:
            async with db.Database(self.database.conninfo()) as pool:
                return b"".join(
                    [part async for part in states.read_state(Places(pool), db.Caller(), self.name)]
                )

        document: Json = msgspec.json.decode(asyncio.run(read()))
        return document

    def instances(self) -> dict[str, Json]:
        """Return the instances of the current document by resource name."""
        return {
            block["name"]: item
            for block in self.document()["resources"]
            for item in block["instances"]
        }

    def versions(self) -> list[tuple[int, str]]:
        """Return the serials and sources of all versions."""
        rows = self.rows(
            "select v.serial::int, v.source from kl.state_versions as v"
            " where v.state_name = %(name)s order by v.version_no"
        )
        return [(row["serial"], row["source"]) for row in rows]

    def last_run(self) -> dict[str, Any]:
        """Return the row of the last refresh."""
        return self.rows(
            "select r.* from kl.refresh_runs as r where r.state_name = %(name)s"
            " order by r.started_at desc limit 1"
        )[0]

    def drift(self) -> dict[str, Any]:
        """Return what `kl drift` lists: the paths that changed by address, or "deleted"."""
        rows = self.rows("select d.* from kl.list_drift(%(name)s) as d")
        return {
            row["address"]: "deleted"
            if row["drift_kind"] == "deleted"
            else [change["path"] for change in row["changes"]]
            for row in rows
        }


def changes(result: Result) -> dict[str, str]:
    """Return the kinds of change in a result by address."""
    return {
        change.address + (f" {change.deposed}" if change.deposed else ""): change.kind
        for change in result.changes
    }
