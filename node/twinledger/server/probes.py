"""The plain HTTP port of a node: `/livez`, `/readyz` and `/metrics`.

A thread of its own serves it, so it answers while the node opens or migrates its stores. That
thread asks the node's event loop for a report only when a caller waits, and only a few times a
second. Nothing here needs a login, so it shows nothing of twins, identities or transactions.
"""

import asyncio
import logging
import math
import threading
import time
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import Future
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field, replace
from http import HTTPStatus
from typing import Final, NamedTuple

from prometheus_client import CONTENT_TYPE_LATEST, ProcessCollector, generate_latest
from prometheus_client.core import Metric
from prometheus_client.registry import Collector

from twinledger.core.ledger.names import host_and_port
from twinledger.server.serving import Ports
from twinledger.server.storage.content.copying import Folders, last_backup_us
from twinledger.system.metrics.gauges import gauge
from twinledger.system.metrics.node_gauges import node_gauges
from twinledger.system.metrics.plain_http import Answer, listening_socket, serve
from twinledger.system.node_status import NodeStatus

FRESH_S: Final = 0.25
"""How long a report and its metrics are used again."""
HUNG_S: Final = 30.0
"""An event loop that takes longer for a report is hung."""
_WAIT_S: Final = 0.8
"""How long a caller waits for a report: less than the default timeout of a Kubernetes probe."""
_OK: Final = Answer(HTTPStatus.OK, b"ok\n")

logger = logging.getLogger(__name__)


class Report(NamedTuple):
    """The reasons why a node is not ready, and its status if it gave one."""

    reasons: Sequence[str]
    status: NodeStatus | None = None
    content: Folders | None = None
    """The node's content folders. Only metrics read them, so no slow disk delays a probe."""


_STARTING: Final = Report(["The node is starting or stopping."])
_BUSY: Final = Report(["The node does not answer."])


class _Request(NamedTuple):
    """A request for a report: the function that was called, its answer, and when it was made."""

    ask: Callable[[], Future[Report]]
    answer: asyncio.Future[Report]
    made_s: float


@dataclass(slots=True)
class Probes:
    """Answers the three paths. `follow` is for the node's thread, and all else for the port's."""

    _ask: Callable[[], Future[Report]] | None = None
    _request: _Request | None = None
    """The latest request for a report."""
    _rendered: tuple[float, bytes] = field(default=(-math.inf, b""))

    def follow(self, ports: Ports | None) -> None:
        """Reports on the node of these ports, which runs on the caller's event loop."""
        if ports is None:
            self._ask = None
            return
        loop = asyncio.get_running_loop()

        def report(answer: Future[Report]) -> None:
            try:
                is_running = self._ask is ask
                answer.set_result(_report_of(ports) if is_running else _STARTING)
            except Exception as error:  # noqa: BLE001 - the port logs it
                answer.set_exception(error)

        def ask() -> Future[Report]:
            answer = Future[Report]()
            answer.set_running_or_notify_cancel()
            loop.call_soon_threadsafe(report, answer)
            return answer

        self._ask = ask

    async def answer(self, path: str) -> Answer:
        """Returns the answer for a path."""
        match path:
            case "/livez":
                is_hung = await self._report() is _BUSY and self._waited_s() > HUNG_S
                return _unavailable(_BUSY) if is_hung else _OK
            case "/readyz":
                report = await self._report()
                return _unavailable(report) if report.reasons else _OK
            case "/metrics":
                return Answer(HTTPStatus.OK, await self._metrics(), CONTENT_TYPE_LATEST)
        return Answer(HTTPStatus.NOT_FOUND, b"There are /livez, /readyz and /metrics.\n")

    async def _report(self) -> Report:
        """Returns a fresh report. The node has at most one request to answer at a time."""
        ask = self._ask
        request = self._request
        if ask is None:
            return _STARTING
        if (
            request is None
            or request.ask is not ask
            or (request.answer.done() and self._waited_s() > FRESH_S)
        ):
            request = self._request = _Request(ask, asyncio.wrap_future(ask()), time.monotonic())
        await asyncio.wait([request.answer], timeout=_WAIT_S)
        return request.answer.result() if request.answer.done() else _BUSY

    def _waited_s(self) -> float:
        return time.monotonic() - self._request.made_s if self._request else 0.0

    async def _metrics(self) -> bytes:
        report = await self._report()
        rendered_s, _ = self._rendered
        if time.monotonic() - rendered_s > FRESH_S:
            status = report.status
            if status and report.content:
                backed_up_at_us = await asyncio.to_thread(last_backup_us, report.content)
                status = replace(status, content_backed_up_at_us=backed_up_at_us)
            self._rendered = time.monotonic(), generate_latest(_Metrics(status))
        _, body = self._rendered
        return body


def _report_of(ports: Ports) -> Report:
    status = NodeStatus.from_message(ports.operator.status())
    return Report(ports.health.reasons(), status, ports.operator.content_folders)


def _unavailable(report: Report) -> Answer:
    text = "".join(f"{reason}\n" for reason in report.reasons)
    return Answer(HTTPStatus.SERVICE_UNAVAILABLE, text.encode())


@dataclass(frozen=True)
class _Metrics(Collector):
    status: NodeStatus | None

    def collect(self) -> Iterator[Metric]:
        yield gauge("node_up", "Whether the node gives its status.", self.status is not None)
        if self.status is not None:
            yield from node_gauges(self.status)
        yield from ProcessCollector(registry=None).collect()


@contextmanager
def serving_probes(address: str) -> Iterator[Callable[[Ports | None], None]]:
    """Serves the port while the context is open, and yields `Probes.follow`.

    Raises:
        LedgerError: CONFIG_INVALID if it cannot listen there.
    """
    probes = Probes()
    with listening_socket(*host_and_port(address), "listen.http") as listener:
        loop = asyncio.new_event_loop()
        serving = loop.create_task(serve(listener, probes.answer))

        def run() -> None:
            with suppress(asyncio.CancelledError):
                loop.run_until_complete(serving)

        thread = threading.Thread(target=run, name="probes", daemon=True)
        thread.start()
        logger.info("probes and metrics are served", extra={"http": address})
        try:
            yield probes.follow
        finally:
            loop.call_soon_threadsafe(serving.cancel)
            thread.join()
            loop.close()
