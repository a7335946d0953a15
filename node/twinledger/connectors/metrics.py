"""Serves a connector's metrics to Prometheus. They name no twin, topic or value."""

import asyncio
from collections import Counter
from collections.abc import AsyncIterator, Callable, Iterable, Iterator
from contextlib import asynccontextmanager
from functools import partial
from http import HTTPStatus
from typing import Final

from prometheus_client import CONTENT_TYPE_LATEST, generate_latest
from prometheus_client.core import CounterMetricFamily, GaugeMetricFamily, Metric
from prometheus_client.registry import Collector

from twinledger.connectors.outbox import Outbox
from twinledger.connectors.problems import Problem
from twinledger.core.ledger.names import host_and_port
from twinledger.system.metrics.plain_http import Answer, listening_socket, serve
from twinledger.system.rpc import cancel_and_wait

_PREFIX: Final = "twinledger_outbox_"
_GAUGES: Final = {
    "waiting": "Readings on disk that are not on the ledger yet.",
    "waiting_bytes": "The size of the waiting readings.",
    "max_bytes": "The size at which the connector takes no more.",
    "rejected": "Readings that are set aside.",
    "unusable": "Messages that are set aside, because the connector could not read them.",
    "rejected_bytes": "The size of all that is set aside.",
}
_COUNTERS: Final = {
    "accepted": "Readings that were stored.",
    "recorded": "Readings that reached the ledger.",
    "repeats": "Readings that were dropped because they came twice.",
    "discarded": "Readings that were erased, have expired, or were discarded on purpose.",
}


class _Metrics(Collector):
    def __init__(self, sources: Iterable[Callable[[], Iterable[Metric]]]) -> None:
        self._sources = sources

    def collect(self) -> Iterator[Metric]:
        for source in self._sources:
            yield from source()


def _of_outbox(outbox: Outbox) -> Iterator[Metric]:
    status = outbox.status()
    for family, texts in ((GaugeMetricFamily, _GAUGES), (CounterMetricFamily, _COUNTERS)):
        for name, text in texts.items():
            yield family(_PREFIX + name, text, getattr(status, name))
    yield problems_metric(_PREFIX, status.problems)


def problems_metric(prefix: str, problems: Iterable[Problem]) -> Metric:
    """Counts open problems by their code."""
    metric = GaugeMetricFamily(f"{prefix}problems", "Open problems.", labels=["code"])
    for code, count in Counter(problem.code for problem in problems).items():
        metric.add_metric([str(code)], count)
    return metric


@asynccontextmanager
async def serving_metrics(
    listen: str | None,
    outbox: Outbox | None,
    further: Callable[[], Iterable[Metric]],
    why_not_ready: Callable[[], str],
) -> AsyncIterator[None]:
    """Answers /readyz, and every other path with the metrics of an outbox and `further` ones.

    Without an address it does nothing. `why_not_ready` returns an empty text while all is well.

    Raises:
        LedgerError: CONFIG_INVALID if it cannot listen there.
    """
    if not listen:
        yield
        return
    host, port = host_and_port(listen)
    metrics = _Metrics([partial(_of_outbox, outbox), further] if outbox else [further])

    async def answer(path: str) -> Answer:
        if path == "/readyz":
            status = HTTPStatus.SERVICE_UNAVAILABLE if (cause := why_not_ready()) else HTTPStatus.OK
            return Answer(status, f"{cause or 'ok'}\n".encode())
        return Answer(HTTPStatus.OK, generate_latest(metrics), CONTENT_TYPE_LATEST)

    with listening_socket(host, port, "metrics.listen") as listener:
        serving = asyncio.create_task(serve(listener, answer))
        try:
            yield
        finally:
            await cancel_and_wait(serving)
