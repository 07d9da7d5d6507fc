"""GET /metrics for Prometheus: the requests to this server, its sessions, and kl.metrics()."""

import asyncio
import re
import time
from collections.abc import Iterable, Iterator
from itertools import chain, groupby, starmap
from operator import itemgetter
from typing import Final

from prometheus_client import (
    CollectorRegistry,
    Histogram,
    ProcessCollector,
    disable_created_metrics,
    generate_latest,
)
from prometheus_client.exposition import CONTENT_TYPE_LATEST
from prometheus_client.metrics_core import Metric
from prometheus_client.registry import Collector
from sanic import Blueprint, HTTPResponse, Request

from pyengine import db
from pyengine.db.database_names import database_name
from pyengine.db.session import deadline
from pyengine.errors import KilolockError
from pyengine.store.places import Places
from server.auth import caller_of
from server.monitor import Monitor
from server.replica import following

_BUCKETS: Final = (0.005, 0.02, 0.1, 0.5, 2, 10, 60)
# Prometheus waits 10 seconds by default, and another database must not cost it the whole scrape.
_OTHER_SECONDS: Final = 5
_MAIN_SECONDS: Final = 60
# As in kl.metrics, which has the samples of two more checks.
_CHECK_STATUS: Final = (
    "kilolock_check_status",
    "Result of a check of kld doctor: 0 ok, 1 warning, 2 critical, 3 the check failed",
)

disable_created_metrics()  # type: ignore[no-untyped-call]  # they double the output, and are rarely used

Sample = tuple[str, str, dict[str, str], float]


class Requests:
    """Counts and times the requests to one server."""

    def __init__(self) -> None:
        self.registry = CollectorRegistry()
        ProcessCollector(registry=self.registry)
        self._seconds = Histogram(
            "kilolock_request_seconds",
            "Time until the response to a request begins",
            ("method", "route", "code"),
            buckets=_BUCKETS,
            registry=self.registry,
        )

    def count(self, request: Request, response: HTTPResponse) -> None:
        """Count a request. Without a route, omit method and path: a client can choose any value."""
        route = request.route
        labels = (request.method, _shown(route.path)) if route else ("", "")
        now = time.monotonic()
        took = now - getattr(request.ctx, "began", now)  # unset if it was not valid HTTP
        self._seconds.labels(*labels, response.status).observe(took)


def _shown(path: str) -> str:
    """Format "v1/states/<name:path>" as "/v1/states/{name}"."""
    return "/" + re.sub(r"<(\w+)[^>]*>", r"{\1}", path)


def blueprint() -> Blueprint:
    """Return the route."""
    routes = Blueprint("metrics")
    routes.add_route(metrics, "/metrics", methods=["GET"])
    return routes


async def metrics(request: Request) -> HTTPResponse:
    """Return the metrics in the Prometheus text format."""
    places: Places = request.app.ctx.places
    monitor: Monitor = request.app.ctx.monitor
    unreachable = 0

    async def read(database: db.Database, caller: db.Caller) -> list[Sample]:
        nonlocal unreachable
        seconds = _MAIN_SECONDS if database is places.main else _OTHER_SECONDS
        try:
            async with database.transaction(caller, read_only=True) as conn:
                with deadline(conn, seconds):
                    found = await db.call_rows(conn, "metrics")
        except KilolockError:
            if database is places.main:
                raise
            unreachable += 1
            found, statuses = [], {"database": 1}  # a warning, as in kld doctor
        else:
            statuses = {"database": 0} | monitor.statuses(database)
        found += [(*_CHECK_STATUS, {"check": name}, value) for name, value in statuses.items()]
        if database is places.main:
            return found
        place = {"database": database_name(database.conninfo)}
        return [
            (name, text, labels if "state" in labels else labels | place, value)
            for name, text, labels, value in found
        ]

    # Busy readers must not interrupt monitoring, so scrapes share one of Terraform's connections.
    async with request.app.ctx.scraping:
        reads = starmap(read, await places.find_all(caller_of(request)))
        samples = list(chain.from_iterable(await asyncio.gather(*reads)))
    pool = places.main.statistics()
    samples += [
        (
            "kilolock_databases_unreachable",
            "Environment databases that are unreachable",
            {},
            unreachable,
        ),
        ("kilolock_sessions", "Database sessions of this server", {}, pool["pool_size"]),
        (
            "kilolock_sessions_idle",
            "Idle database sessions of this server",
            {},
            pool["pool_available"],
        ),
        (
            "kilolock_session_wait_seconds_total",
            "How long requests have waited for a session",
            {},
            pool.get("requests_wait_ms", 0) / 1000,
        ),
    ]
    if request.app.ctx.replica:
        samples.append(await _check_replica(request))
    registry = CollectorRegistry()
    registry.register(_Samples(samples))
    body = generate_latest(request.app.ctx.requests.registry) + generate_latest(registry)
    return HTTPResponse(body, content_type=CONTENT_TYPE_LATEST)


async def _check_replica(request: Request) -> Sample:
    main: db.Database = request.app.ctx.places.main
    try:
        async with following(request.app.ctx.replica, main, caller_of(request)):
            is_up = 1
    except KilolockError:
        is_up = 0
    return ("kilolock_replica_up", "Whether KL_READ_URL is reachable and not lagging", {}, is_up)


class _Samples(Collector):
    """A collector for samples that have already been read."""

    def __init__(self, samples: Iterable[Sample]) -> None:
        self._samples = sorted(samples, key=itemgetter(0))

    def collect(self) -> Iterator[Metric]:
        for (name, text), rows in groupby(self._samples, key=itemgetter(0, 1)):
            kind = "counter" if name.endswith("_total") else "gauge"
            metric = Metric(name.removesuffix("_total"), text, kind)
            for _, _, labels, value in rows:
                metric.add_sample(name, labels, value)
            yield metric
