"""Run the policies of an environment. sql/functions/policies/run_policy.sql lists the steps."""

import asyncio
import re
import time
from typing import Any, Final, Literal

import msgspec
import psycopg
from msgspec.structs import replace

from pyengine import db
from pyengine.db.cache_progress import describe_rebuild
from pyengine.errors import KilolockError
from pyengine.policies.messages import (
    CheckRequest,
    CheckResponse,
    EncodedPlan,
    Policy,
    PolicyResult,
    UncheckedValue,
    Violation,
)
from pyengine.policies.reading import find_reading
from pyengine.policies.statements import (
    PLANNED_VIEWS,
    TYPED_OBJECTS,
    find_views_read,
    reads_only_planned_views,
    require_policy,
)
from pyengine.queries import user_sql
from pyengine.queries.query import QueryDoor
from pyengine.settings.state_url import environment_prefix
from pyengine.store.places import Places
from pyengine.text.wording import count, listed

_MOST_UNCHECKED: Final = 100
_PAUSE_SECONDS: Final = 0.05
_WAL_POSITION: Final = """
    select case
        when pg_is_in_recovery() then pg_last_wal_replay_lsn() else pg_current_wal_flush_lsn()
    end::text
"""
_HAS_REPLAYED: Final = "select pg_last_wal_replay_lsn() >= %s::text::pg_lsn"
# The other states that the views lack, or have outdated. kl.unchecked_values reports masked values.
_UNREAD_STATES: Final = """
    select
        gap.cause,
        array_agg(gap.short_name order by gap.short_name) filter (where access.is_visible),
        count(*) filter (where not access.is_visible)
    from kl.incomplete_states as gap
    cross join lateral (
        -- The end mark is that of kl_internal.ended_name, which this role cannot call.
        select (gap.state_name || chr(3)) ^@ any (%s::text[])
    ) as access (is_visible)
    where gap.env_public_id = (select current_setting('kl.environment'))
        and gap.affects_present and gap.cause not in ('encrypted', 'no schema', 'old Terraform')
    group by gap.cause
    order by gap.cause
"""
# How kl_internal.as_stored wraps a planned object or list of dynamic type.
_WRAPPED_OBJECT: Final = '"type": "dynamic"'
_HIDDEN_ERROR: Final = "it is invalid or slow; a token that may view all states gets the message"
_SELECTS_DATA_SOURCES: Final = re.compile(r"\bmode\s*(=|in\s*\()\s*'data'", re.IGNORECASE)


class _Scope(msgspec.Struct, frozen=True):
    """The result of kl.check_scope."""

    environment: str
    state_prefix: str
    visible: list[str]
    views_all_states: bool


async def check(
    places: Places, caller: db.Caller, door: QueryDoor, request: CheckRequest
) -> CheckResponse:
    """Return the outcome of each policy. Raises KilolockError if none can run.

    A server must first call kl.require_query if the request brings its own policies.
    """
    async with places.main.transaction(caller, read_only=True) as conn:
        scope = await _find_scope(conn, request)
        policies = request.policies
        if not policies:
            rows = await db.call_rows(conn, "policies_to_run", environment=scope.environment)
            policies = [
                Policy(row.name, row.statement, row.is_advisory, row.is_enforced) for row in rows
            ]
    masked = await _mask(places, caller, request.plans) if request.plans else ""
    if not policies:
        return CheckResponse()
    async with door.session() as conn:
        with db.translated():
            notices = await _wait_for_replica(conn, places.main, door.limits.patience)
            await _send(conn, "kl.plan", masked)
            notices += await _begin(conn, scope)
            results = [await _run(conn, policy, scope, door.limits.rows) for policy in policies]
            if not any(plan.is_applied for plan in request.plans):  # else it is too late to stop
                results = list(map(_with_stops, results))
            # The author of a plan cannot correct a stored policy, so a plan's check is silent,
            # unless a policy has missed a value of this very plan inside its wrapper.
            is_silent = bool(request.plans) and not request.policies
            if not is_silent or _WRAPPED_OBJECT in masked:
                for policy, result in zip(policies, results, strict=True):
                    # A warning quotes the policy.
                    if result.error is None and "" in scope.visible:
                        notices += await _check_names(conn, policy, scope, only_wrappers=is_silent)
    return CheckResponse(results, notices)


async def find_gaps(door: QueryDoor, statement: str, environment: str) -> list[str]:
    """Return warnings if a valid policy cannot see a plan, or cannot fully see some states."""
    async with door.session() as conn:
        # This locks the policy's views, but reads no row, and needs no other database.
        with db.translated():
            await conn.execute(
                f"prepare policy as {user_sql.cut_end(statement)}".encode(), prepare=True
            )
            views = await find_views_read(conn)
        warnings = await user_sql.find_gaps(conn, statement, environment)
    if TYPED_OBJECTS in views:
        warnings.append(
            "a typed view lacks the objects that a plan creates, and has the old values of the"
            " others; read the values that this policy judges from planned_resources"
        )
    if PLANNED_VIEWS.isdisjoint(views):
        warnings.append(
            "this policy cannot stop any plan, because it reads neither planned_resources nor"
            " planned_changes; kl check lists its violations only once they are stored"
        )
    elif _SELECTS_DATA_SOURCES.search(statement):
        warnings.append(
            "a data source cannot stop a plan, because planned_resources and planned_changes have"
            " only managed objects"
        )
    return warnings


async def _find_scope(conn: db.Connection, request: CheckRequest) -> _Scope:
    names = {environment_prefix(plan.state).rstrip("/") for plan in request.plans}
    query = "select * from kl.check_scope(%s, %s)"
    first, *others = [
        await db.fetch_row(conn, _Scope, query, (name, bool(request.plans)))
        for name in names or {request.environment}
    ]
    if any(other != first for other in others):  # the default environment has two names
        raise KilolockError("invalid_request", "the plans of a check must be in one environment")
    return first


async def _mask(places: Places, caller: db.Caller, plans: list[EncodedPlan]) -> str:
    """Check the caller's permission for the planned states, and return the masked objects."""
    encoded = msgspec.json.encode(plans).decode(errors="replace")
    return await call_with_plans(places, caller, plans[0].state, "mask_plans", encoded)


async def call_with_plans(
    places: Places,
    caller: db.Caller,
    state: str,
    function: Literal["mask_plans", "plan_values"],
    encoded: str,
) -> str:
    """Give unmasked plans to a function in a state's database, and keep them out of its log."""

    async def work(conn: db.Connection) -> str:
        await _send(conn, "kl.unmasked_plans", encoded)
        query = f"select kl.{function}(current_setting('kl.unmasked_plans'))"
        return str(await db.fetch_value(conn, query))

    return await places.run(
        state, caller, lambda database, there: database.run(work, there, read_only=True)
    )


async def _send(conn: db.Connection, setting: str, plan: str) -> None:
    """Set a setting for the transaction.

    PostgreSQL may log the parameters of a statement that is slow or fails, so a plan is never a
    parameter of the statements that do the work.
    """
    await conn.execute("set local log_parameter_max_length_on_error = 0")
    await conn.execute("select pg_catalog.set_config(%s, %s, true) is null", (setting, plan))


async def _wait_for_replica(conn: db.Connection, primary: db.Database, seconds: int) -> list[str]:
    """Wait until the query role sees all earlier applies. Return a notice if that is uncertain."""
    if not await db.fetch_value(conn, "select pg_is_in_recovery()"):
        return []
    deadline = time.monotonic() + seconds
    try:
        async with primary.connection() as other:
            position = await db.fetch_value(other, _WAL_POSITION)
        with db.translated():
            async with conn.transaction():
                while time.monotonic() < deadline:
                    if await db.fetch_value(conn, _HAS_REPLAYED, (position,)):
                        return []
                    await asyncio.sleep(_PAUSE_SECONDS)
    except KilolockError as exc:
        if exc.code == "database_unavailable":
            raise
        # Some managed services have no WAL positions.
        return ["the policies ran on a replica whose lag cannot be measured"]
    raise KilolockError(
        "database_unavailable",
        f"the replica in KL_QUERY_URL lags by more than {seconds} s; try again",
    )


async def _begin(conn: db.Connection, scope: _Scope) -> list[str]:
    """Prepare the two views. Return notices about the states that they lack."""
    ((names, hidden_count),) = await db.call_rows(
        conn, "begin_check", environment=scope.environment, visible=scope.visible
    )
    notices = []
    # kl.begin_check turns this setting on if another database is missing.
    if await db.fetch_value(conn, "select current_setting('kl.local', true)") == "on":
        notices.append(
            "a database cannot be reached, so policies see only the environments of this one"
        )
    if names or hidden_count:
        notices.append(
            f"policies cannot read encrypted states: {_list_states(names, hidden_count)}"
        )
    cursor = await conn.execute(_UNREAD_STATES, (scope.visible,))
    for cause, names, hidden_count in await cursor.fetchall():
        notices.append(f"policies cannot fully see {_list_states(names, hidden_count)} ({cause})")
    return notices


def _list_states(names: list[str] | None, hidden_count: int) -> str:
    parts = [listed(names, 10)] if names else []
    if hidden_count:
        parts.append(f"{count(hidden_count, 'state')} that this token cannot view")
    return "; ".join(parts)


async def _run(conn: db.Connection, policy: Policy, scope: _Scope, rows: int) -> PolicyResult:
    """Run a policy in a savepoint, so that neither its failure nor its settings affect the next."""
    result = PolicyResult(
        policy.name, scope.environment, policy.is_advisory, scope.state_prefix, policy.is_enforced
    )
    try:
        async with conn.transaction(force_rollback=True):
            return await _find_violations(conn, policy, result, scope, rows)
    except KilolockError as exc:
        error = exc.message
    except psycopg.Error as exc:
        if conn.broken:
            raise
        error = user_sql.describe_error(exc, policy.statement).message
        if isinstance(exc, psycopg.errors.QueryCanceled):
            error += await describe_rebuild(conn)
    # These errors can quote the policy, but no value: kl.run_policy returns those that can.
    return replace(result, error=error if "" in scope.visible else _HIDDEN_ERROR)


def _with_stops(result: PolicyResult) -> PolicyResult:
    """Add a violation for each value that stops the plan."""
    stops = [
        Violation(value.state_name, value.address, _describe_stop(value))
        for value in result.unchecked
        if value.stops
    ]
    return replace(
        result,
        violations=result.violations + stops,
        violation_count=result.violation_count + result.stop_count,
    )


def _describe_stop(value: UncheckedValue) -> str:
    if value.reason == "masked":
        return (
            f"cannot read {value.path}, which is sensitive. Unless it is a secret, use"
            " nonsensitive(); or let the policy handle '(sensitive value)' and unknown_paths"
        )
    problem = f"cannot read {value.path}, which is unknown until the apply"
    return f"{problem}. {value.advice}" if value.advice else problem


async def _check_names(
    conn: db.Connection, policy: Policy, scope: _Scope, *, only_wrappers: bool
) -> list[str]:
    found = await user_sql.find_unknown_names(
        conn,
        policy.statement,
        scope.environment,
        scope.visible,
        only_planned_wrappers=only_wrappers,
    )
    return [f"warning: policy {policy.name}: {warning}" for warning in found]


async def _find_violations(
    conn: db.Connection, policy: Policy, empty: PolicyResult, scope: _Scope, rows: int
) -> PolicyResult:
    await require_policy(conn, policy.statement)
    statement = user_sql.cut_end(policy.statement)
    shows_text = scope.views_all_states or await reads_only_planned_views(conn, statement)
    await user_sql.avoid_rescans(conn, statement)
    arguments: dict[str, Any] = {"statement": statement, "visible": scope.visible}
    started = time.monotonic()
    found = await db.call(conn, "run_policy", limit=rows, shows_text=shows_text, **arguments)
    found["seconds"] = round(time.monotonic() - started, 4)
    if "error" not in found:
        await conn.execute("set local enable_nestloop = on")
        found |= await db.call(
            conn,
            "unchecked_values",
            limit=_MOST_UNCHECKED,
            is_mandatory=not policy.is_advisory,
            reading=msgspec.json.encode(find_reading(statement)).decode(),
            **arguments,
        )
    return msgspec.convert(msgspec.structs.asdict(empty) | found, PolicyResult)
