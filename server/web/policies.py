"""The current violations of the stored policies."""

from typing import Any, Final, NamedTuple

from pyengine.errors import KilolockError
from pyengine.policies.evaluation import check
from pyengine.policies.messages import CheckRequest, CheckResponse
from server.web.reader import Reader
from server.web.routing import Arguments, DeferredPage, Page
from server.web.text import read_number

_SHOWN_VIOLATIONS: Final = 100
_ENVIRONMENT: Final = "select distinct p.environment from kl.list_policies(%(environment)s) as p"


class Audit(NamedTuple):
    """The outcome of one environment's policies."""

    environment: str
    results: list[Any]
    notices: list[str]
    # Why none of the policies could run.
    error: KilolockError | None


async def show_policies(reader: Reader, arguments: Arguments) -> Page | DeferredPage:
    """Run the policies of the chosen environment, or of all environments."""
    stored = await reader.rows("select p.* from kl.list_policies() as p")
    environments = sorted({policy.environment for policy in stored})
    chosen = arguments.get("environment", "")
    audited = environments
    if chosen:  # this raises an error for an environment that is unknown, or hidden from the caller
        rows = await reader.rows(_ENVIRONMENT, environment=chosen)
        audited = [row.environment for row in rows]

    async def run() -> Page:
        audits = [await _audit(reader, name) for name in audited]
        return "policies.html", {
            "environments": environments,
            "chosen": chosen,
            "audits": audits,
            "results": [result for audit in audits for result in audit.results],
            "statements": {(each.environment, each.name): each.statement for each in stored},
            "most": _SHOWN_VIOLATIONS,
            "paged_policy": arguments.get("policy"),
            "skipped": read_number(arguments.get("skip")),
        }

    return run


async def _audit(reader: Reader, environment: str) -> Audit:
    request = CheckRequest(environment=environment)
    response, error = CheckResponse(), None
    try:
        response = await check(reader.places, reader.caller, reader.query_runner, request)
    except KilolockError as exc:
        error = exc
    results = sorted(response.policies, key=lambda result: (result.has_passed, result.is_advisory))
    return Audit(environment, results, list(response.notices), error)
