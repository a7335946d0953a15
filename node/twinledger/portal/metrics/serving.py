"""Serves /metrics to those who may ask a node's status, and counts the mirror's requests."""

import time
from collections.abc import Callable
from typing import Final

from fastapi import FastAPI, Request, Response
from prometheus_client import (
    CollectorRegistry,
    Counter,
    Histogram,
    ProcessCollector,
    disable_created_metrics,
)
from prometheus_client.exposition import choose_encoder
from starlette.types import ASGIApp, Message, Receive, Scope, Send

from twinledger.core.ledger.catalogue import CATALOGUE
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.roles import LEDGER_READERS, STAFF
from twinledger.mirror.following.progress import OutputReport, TriggerReport
from twinledger.mirror.proofs.comparing import DIFFERENCES
from twinledger.mirror.reading.mirror import Mirror
from twinledger.portal.metrics.gauges import ProgressCollector, WithWriters
from twinledger.portal.web.principals import identity_of

_PARTS: Final = {
    "api": "api",
    "tiles": "tiles",
    "metrics": "monitoring",
    "healthz": "monitoring",
    "readyz": "monitoring",
}
"""The label for a path's first segment; all other paths are the explorer's."""
_BUCKETS_S: Final = (0.005, 0.025, 0.1, 0.25, 1.0, 2.5, 10.0)


def mount(
    app: FastAPI,
    mirror: Mirror,
    triggers: Callable[[], TriggerReport | None],
    outputs: Callable[[], OutputReport] = OutputReport,
) -> None:
    """Adds /metrics to an application, and counts its requests, also those that are refused."""
    disable_created_metrics()  # type: ignore[no-untyped-call]
    registry = CollectorRegistry()
    registry.register(ProgressCollector(lambda: mirror.follower.progress, triggers, outputs))
    registry.register(DIFFERENCES)
    ProcessCollector(registry=registry)
    app.add_middleware(_RequestCounter, requests=_Requests(registry))
    scrapers = _Scrapers(mirror)

    @app.get("/metrics", include_in_schema=False)
    async def metrics(request: Request) -> Response:
        reads_all = await scrapers.require(identity_of(request))
        source = WithWriters(registry, mirror.follower.progress) if reads_all else registry
        encode, media_type = choose_encoder(request.headers.get("accept", ""))
        return Response(encode(source), media_type=media_type)


class _Scrapers:
    """Decides who may scrape. Metrics matter most while the database cannot say who that is."""

    def __init__(self, mirror: Mirror) -> None:
        self._mirror = mirror
        self._admitted: set[str] = set()

    async def require(self, identity: str) -> bool:
        """Returns whether the identity is known to read all blocks.

        Raises:
            LedgerError: ACCESS_DENIED for a device; without a database the last decision holds.
        """
        if identity == self._mirror.follower.identity:
            return True
        try:
            role = await self._mirror.ask(identity, lambda view: view.reader.role)
        except LedgerError as error:
            if not CATALOGUE[error.code].waiting_helps:
                self._admitted.discard(identity)
            if identity in self._admitted:
                return False
            raise
        if role not in STAFF:
            self._admitted.discard(identity)
            raise LedgerError(Code.ACCESS_DENIED, "metrics are for admins, operators and auditors")
        self._admitted.add(identity)  # at most the ledger's staff
        return role in LEDGER_READERS


class _Requests:
    def __init__(self, registry: CollectorRegistry) -> None:
        self.answered = Counter(
            "twinledger_mirror_requests",
            "HTTP requests that were answered.",
            ["part", "status"],
            registry=registry,
        )
        self.durations = Histogram(
            "twinledger_mirror_request_seconds",
            "The time until an answer began.",
            ["part"],
            buckets=_BUCKETS_S,
            registry=registry,
        )


class _RequestCounter:
    """Counts a request when its answer begins, since a stream may never end."""

    def __init__(self, app: ASGIApp, requests: _Requests) -> None:
        self.app, self._requests = app, requests

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        if scope["type"] != "http":
            await self.app(scope, receive, send)
            return
        started = time.monotonic()

        async def send_and_count(message: Message) -> None:
            if message["type"] == "http.response.start":  # now the path has no prefix
                part = _PARTS.get(scope["path"].lstrip("/").partition("/")[0], "explorer")
                self._requests.answered.labels(part, message["status"]).inc()
                self._requests.durations.labels(part).observe(time.monotonic() - started)
            await send(message)

        await self.app(scope, receive, send_and_count)
