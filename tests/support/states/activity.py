"""Write the changes that kl.activity lists."""

import uuid

from tests.support.servers.service import Backend, Server
from tests.support.states.documents import lock_info, resource, state


def save(backend: Backend, *names: str, lock_id: str | None = None) -> None:
    """Write the next version, with one resource for each name."""
    current = backend.get()
    serial = current.json()["serial"] + 1 if current.status_code == 200 else 1
    backend.post(state(serial, *map(resource, names)), lock_id).raise_for_status()


def apply(backend: Backend, who: str, *saves: str) -> None:
    """Save under one lock, as Terraform does. Each save lists its resources, such as "a b"."""
    lock = lock_info(str(uuid.uuid4()), Who=who)
    backend.lock(lock).raise_for_status()
    for names in saves:
        save(backend, *names.split(), lock_id=lock["ID"])
    backend.unlock(lock).raise_for_status()


def refresh(backend: Backend, *changed: object) -> None:
    """Commit a refresh that has found these resources changed."""
    begun = backend.server.call("begin_refresh", state=backend.name)
    run_id = (begun[0] if isinstance(begun, list) else begun)["run_id"]
    backend.server.call(
        "commit_refresh",
        state=backend.name,
        run_id=run_id,
        resources=changed,
        gone=[],
        upgraded=[],
        checked=1,
    )


def set_time(server: Server, prefix: str, time: str) -> None:
    """Give the same date to all versions of the states with a prefix."""
    server.rows(
        """
        update kl_internal.state_versions set created_at = %(time)s
        where state_id in (select id from kl_internal.states where name ^@ %(prefix)s)
        returning true
        """,
        time=time,
        prefix=prefix,
    )
