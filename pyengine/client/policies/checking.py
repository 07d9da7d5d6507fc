"""Run policies on plans: through the server, or directly if `kl` is connected to the database.

The plans come from plans.py, and the result is a `Report`. The queries themselves run in
pyengine/policies. Each Kilolock environment (a namespace of states) has its own policies, so one
request covers the plans of one environment.

`run_check` makes one request, and raises if that fails. Plans and applies call `check_plans`, which
turns such a failure into a result.
"""

from collections import defaultdict
from collections.abc import Collection, Iterable, Sequence
from contextlib import AsyncExitStack, aclosing
from typing import Any

import msgspec
from msgspec.structs import replace

from pyengine.client.connections.opening import run
from pyengine.client.connections.sql_client import embedded_conninfo, open_database
from pyengine.client.invocation import Invocation
from pyengine.client.policies.plans import StatePlan
from pyengine.client.policies.report import OVERRIDE, Report
from pyengine.client.terraform.masking import without_secrets
from pyengine.errors import KilolockError
from pyengine.policies.messages import (
    MAX_REQUEST_BYTES,
    CheckRequest,
    CheckResponse,
    EncodedPlan,
    Policy,
    PolicyResult,
)
from pyengine.settings import Settings
from pyengine.settings.state_url import StateUrl, environment_prefix
from pyengine.text.wording import count, listed


def stored_policies(
    invocation: Invocation, settings: Settings, *, only_mandatory: bool = False
) -> list[str]:
    """Return the names of the policies for the state of the state URL."""
    state = StateUrl.read(settings.state_url or "").state
    policies = _list_policies(invocation, settings, environment_of(state))
    return [policy["name"] for policy in policies if not (only_mandatory and policy["is_advisory"])]


def enforced_policies(invocation: Invocation, settings: Settings) -> list[str]:
    """Return those of `stored_policies` that must admit every apply."""
    state = StateUrl.read(settings.state_url or "").state
    policies = _list_policies(invocation, settings, environment_of(state))
    return [policy["name"] for policy in policies if policy["is_enforced"]]


def require_known(ignored: Iterable[str], names: Iterable[str]) -> None:
    """Raise `invalid_request` if an ignored policy does not exist."""
    known = sorted(set(names))
    if unknown := sorted(set(ignored) - set(known)):
        others = f"the policies are {listed(known, 20)}" if known else "none is stored"
        raise KilolockError(
            "invalid_request", f"{OVERRIDE} {unknown[0]} matches no policy; {others}"
        )


def check_plans(
    invocation: Invocation,
    settings: Settings,
    plans: Iterable[StatePlan],
    ignored: Collection[str] = (),
) -> Report:
    """Run the stored policies on plans of one server.

    If a check fails as a whole, each policy gets the error. So an advisory or ignored policy never
    stops an apply, and a mandatory one never passes without having run.
    """
    report = Report()
    for environment, group in by_environment(plans).items():
        stored = _list_policies(invocation, settings, environment)
        if not stored:
            continue
        try:
            report += run_check(invocation, settings, environment, group)
        except KilolockError as exc:
            failed = [
                PolicyResult(
                    policy["name"],
                    policy["environment"],
                    policy["is_advisory"],
                    is_enforced=policy["is_enforced"],
                    error=exc.message,
                )
                for policy in stored
            ]
            report += Report(failed)
    return report.ignoring(ignored)


def environment_of(state: str) -> str:
    """Return the environment in the name of a state, or "" for the default one."""
    return environment_prefix(state).rstrip("/")


def by_environment(plans: Iterable[StatePlan]) -> dict[str, list[StatePlan]]:
    """Group plans, because each environment has its own policies."""
    groups = defaultdict(list)
    for plan in plans:
        groups[environment_of(plan.state)].append(plan)
    return groups


def run_check(
    invocation: Invocation,
    settings: Settings,
    environment: str,
    plans: Sequence[StatePlan],
    policies: Sequence[Policy] = (),
) -> Report:
    """Check the plans of one environment. Without plans, check its states as they are stored.

    If `policies` are given, they run instead of the stored policies.
    """
    decoded = [msgspec.json.decode(plan.encoded, type=EncodedPlan) for plan in plans]
    request = CheckRequest(decoded, environment, list(policies))
    body = msgspec.json.encode(request)
    if len(body) > MAX_REQUEST_BYTES:
        raise KilolockError(
            "payload_too_large",
            f"the changed objects take more than {MAX_REQUEST_BYTES >> 20} MiB, the limit of one"
            " check; plan fewer changes at a time",
        )

    if settings.transport == "http":
        encoded = invocation.connections.use_server(settings, lambda server: server.check(body))
        response = msgspec.json.decode(encoded, type=CheckResponse)
    else:
        response = run(lambda: _check_in_database(invocation, settings, request))

    limits = _describe_limits(response, plans)
    secrets: list[object] = []
    for plan in plans:
        secrets += plan.secrets
    results = [_mask_keys(result, secrets) for result in response.policies]
    if encrypted := [plan.state for plan in plans if plan.is_encrypted]:
        error = f"it cannot read the plan of {listed(encrypted, 3)}, which is encrypted"
        results = [replace(result, error=result.error or error) for result in results]
    has_unknown = any(result.has_unknown_values for result in results)
    return Report(results, limits, plans if has_unknown else ())


def _describe_limits(response: CheckResponse, plans: Sequence[StatePlan]) -> list[str]:
    """Return the notices about states, changes and values that no policy could see."""
    limits = list(response.notices)
    for plan in plans:
        if plan.deferred_count:
            deferred = count(plan.deferred_count, "deferred change")
            limits.append(f"policies cannot read {deferred} of {plan.state}")
    return limits


async def _check_in_database(
    invocation: Invocation, settings: Settings, request: CheckRequest
) -> CheckResponse:
    """Run the server's code for a check in this process. Only this path needs these imports."""
    from pyengine.policies.evaluation import check
    from pyengine.queries.query import Limits, QueryDoor
    from pyengine.store.places import Places

    reporter, known = invocation.reporter, invocation.connections.known
    async with AsyncExitStack() as stack:
        opening = open_database(reporter, known, settings, admin=False, create=False, pool=False)
        database, caller = await stack.enter_async_context(opening)
        databases = await stack.enter_async_context(aclosing(Places(database)))
        if settings.embedded:
            url: str | None = await embedded_conninfo(reporter, settings, stack, "kl_query")
        else:
            url = settings.query_conninfo
        query_endpoint = QueryDoor(url, Limits(seconds=settings.query_seconds))
        return await check(databases, caller, query_endpoint, request)


def _list_policies(
    invocation: Invocation, settings: Settings, environment: str
) -> list[dict[str, Any]]:
    """Return the rows of kl.list_policies. A command requests them once for each environment."""
    cache = invocation.policies
    key = (StateUrl.read(settings.state_url or "").server, environment)
    if key not in cache:
        cache[key] = invocation.connections.call_server(
            settings, "list_policies", environment=environment
        )
    return list(cache[key])


def _mask_keys(result: PolicyResult, secrets: Sequence[object]) -> PolicyResult:
    """Mask secrets in the addresses and messages of a result.

    A plan may use a sensitive output of another state as a `for_each` key. The views that policies
    query mask attribute values, but no addresses.
    """
    if not secrets:
        return result

    def mask(text: str) -> str:
        return without_secrets(text.encode(), secrets).decode()

    return replace(
        result,
        error=result.error and mask(result.error),
        violations=[
            replace(violation, address=mask(violation.address), message=mask(violation.message))
            for violation in result.violations
        ],
        unchecked=[
            replace(value, address=mask(value.address), path=mask(value.path))
            for value in result.unchecked
        ],
    )
