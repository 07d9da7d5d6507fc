"""A client of the state engine protocol."""

import re
from dataclasses import dataclass
from typing import Any

from tests.support.servers.service import Backend
from tests.support.states.documents import LINEAGE, Json, instance, resource

PREFIX = "/v1/state-engine"


def ask(backend: Backend, path: str, expected: int = 200, **members: Any) -> Json:  # noqa: ANN401
    """Send a request about a state, and check the status of its answer."""
    answer = backend.request("POST", f"{PREFIX}/{path}", json={"state": backend.name} | members)
    assert answer.status_code == expected, answer.text
    found: Json = answer.json()
    return found


@dataclass(frozen=True)
class Run:
    """An apply run."""

    backend: Backend
    id: str

    def ask(self, path: str, expected: int = 200, **members: Any) -> Json:  # noqa: ANN401
        """Send a request of this run."""
        return ask(self.backend, path, expected, apply_id=self.id, **members)

    def acquire(self, *scopes: str, expected: int = 200, **members: Any) -> Json:  # noqa: ANN401
        """Reserve addresses for writing; those that begin with "read " only for reading."""
        want = [
            {
                "address_glob": s.removeprefix("read "),
                "mode": "read" if s[:5] == "read " else "write",
            }
            for s in scopes
        ]
        return self.ask("reservations/acquire", expected, want=want, **members)

    def expire(self) -> None:
        """Let the lease end now."""
        self.backend.server.call("renew_reservations", apply_id=self.id, lease_seconds=0.000001)

    def commit(self, delta: Json, base: int = 1, expected: int = 200) -> Json:
        """Commit a delta."""
        return self.ask("state/commit", expected, base_serial=base, delta=delta)

    def end(self, status: str = "committed") -> Json:
        """Finish the run. All that it reserved is free."""
        return self.ask(f"apply-runs/{self.id}/finish", status=status)


def begin(backend: Backend, *scopes: str, actor: str = "ann@kl") -> Run:
    """Begin a run that has reserved these scopes."""
    run = Run(backend, ask(backend, "apply-runs/begin", actor=actor)["id"])
    if scopes:
        run.acquire(*scopes)
    return run


def delta(*resources: Json, write: list[str] | None = None, **members: Any) -> Json:  # noqa: ANN401
    """Return a delta that writes resources.

    Its write_set is their addresses, unless `write` gives another one.
    """
    names = [".".join(filter(None, (r.get("module"), r["type"], r["name"]))) for r in resources]
    written = {"write_set": names if write is None else write, "resources": list(resources)}
    return {"lineage": LINEAGE} | written | members


def block(address: str, *keys: int | str, needs: list[str] | None = None) -> Json:
    """Return a resource by its address. With keys, it has one instance for each."""
    found = re.fullmatch(r"(?:(module\..*)\.)?((?:data\.)?[^.]+)\.([^.]+)", address)
    assert found is not None
    module, type_, name = found.groups()
    members = {"dependencies": needs} if needs else {}
    instances = [instance({"id": name}, index_key=key, **members) for key in keys]
    place = {"module": module} if module else {}
    mode = "data" if type_.startswith("data.") else "managed"
    return resource(
        name,
        *(instances or [instance({"id": name}, **members)]),
        mode=mode,
        type=type_.removeprefix("data."),
        **place,
    )


def node(address: str, *needs: str) -> Json:
    """Return a block of a client's configuration."""
    return {"address": address, "dependencies": list(needs)}
