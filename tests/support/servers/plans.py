"""The calls with which kl plans and applies over a temporary slice, without Terraform."""

from typing import Any
from uuid import uuid4

from tests.support.servers.service import Backend
from tests.support.states.documents import lock_info


def call(plan: Backend, function: str, **arguments: Any) -> Any:  # noqa: ANN401 - any JSON
    """Call a function that takes a state and a slice."""
    return plan.server.call(function, state=plan.name, slice=plan.slice_name, **arguments)


def create_plan(backend: Backend, name: str, *writes: str, **members: Any) -> Backend:  # noqa: ANN401
    """Create a temporary slice whose apply needs no turn, and return its client."""
    plan = backend.slice(name)
    call(plan, "create_slice", writes=writes, permanent=False, root_slice="rest", **members)
    need_no_turn(plan)
    return plan


def need_no_turn(plan: Backend) -> None:
    """Say that a plan rewrites no parent. Otherwise its apply takes all turns."""
    call(plan, "request_turns", types=[], names=[], updates=[])


def begin_apply(plan: Backend, **details: Any) -> str:  # noqa: ANN401 - any JSON
    """Begin the run of kl apply, and return its ID."""
    run_id = str(uuid4())
    run = {"apply_id": run_id, "lane": "native-slice", "actor": "ann", "who": "ann"}
    call(plan, "begin_scoped_apply", **run | details)
    return run_id


def apply_is_stale(plan: Backend) -> bool:
    """Lock the slice as an apply does, and return whether its serial has ever risen."""
    plan.lock(lock_info(plan.slice_name)).raise_for_status()
    return bool(plan.get().json()["serial"] > 1)
