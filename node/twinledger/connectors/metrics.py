"""Serves a connector's metrics to Prometheus. They name no twin, topic or value."""

import asyncio
from collections import Counter
from collections.abc import AsyncIterator, Callable, Iterable, Iterator
from contextlib import asynccontextmanager, suppress
from typing import Final

from prometheus_client import CONTENT_TYPE_LATEST, generate_latest
from prometheus_client.core import CounterMetricFamily, GaugeMetricFamily, Metric
from prometheus_client.registry import Collector

from twinledger.connectors.outbox import Outbox
from twinledger.ledger.errors import Code, LedgerError

_REQUEST_SECONDS: Final = 5.0
_REQUEST_BYTES_MAX: Final = 8192
_CONNECTIONS_MAX: Final = 8
_PREFIX: Final = "twinledger_outbox_"
_GAUGES: Final = {
    "waiting": "Readings on disk that are not on the ledger yet.",
    "waiting_bytes": "The size of the waiting readings.",
    "max_bytes": "The size at which the connector takes no more.",
    "rejected": "Readings that are set aside, and can be retried.",
}
_COUNTERS: Final = {
    "accepted": "Readings that were stored.",
    "recorded": "Readings that reached the ledger.",
    "repeats": "Readings that were dropped because they came twice.",
    "discarded": "Rejected readings that are no longer kept.",
}


class _Metrics(Collector):
    def __init__(self, outbox: Outbox, further: Callable[[], Iterable[Metric]]) -> None:
        self._outbox, self._further = outbox, further

    def collect(self) -> Iterator[Metric]:
        status = self._outbox.status()
        for family, texts in ((GaugeMetricFamily, _GAUGES), (CounterMetricFamily, _COUNTERS)):
            for name, text in texts.items():
                yield family(_PREFIX + name, text, getattr(status, name))
        problems = GaugeMetricFamily(f"{_PREFIX}problems", "Open problems.", labels=["code"])
        for code, count in Counter(each.code for each in status.problems).items():
            problems.add_metric([str(code)], count)
        yield problems
        yield from self._further()


@asynccontextmanager
async def serving_metrics(
    host: str, port: int, outbox: Outbox, further: Callable[[], Iterable[Metric]]
) -> AsyncIterator[None]:
    """Answers every HTTP request with the metrics of an outbox, and `further` ones.

    Prometheus' own server would read them from other threads, one for each connection.

    Raises:
        LedgerError: CONFIG_INVALID if it cannot listen there.
    """
    metrics, connections = _Metrics(outbox, further), set[asyncio.StreamWriter]()

    async def answer(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        connections.add(writer)
        with suppress(OSError, EOFError, asyncio.LimitOverrunError):  # TimeoutError is an OSError
            if len(connections) <= _CONNECTIONS_MAX:
                await asyncio.wait_for(reader.readuntil(b"\r\n\r\n"), _REQUEST_SECONDS)
                head = f"HTTP/1.0 200 OK\r\nContent-Type: {CONTENT_TYPE_LATEST}\r\n\r\n"
                writer.write(head.encode() + generate_latest(metrics))
        connections.remove(writer)
        writer.close()

    try:
        server = await asyncio.start_server(answer, host, port, limit=_REQUEST_BYTES_MAX)
    except OSError as error:
        raise LedgerError(Code.CONFIG_INVALID, f"metrics.listen: {error.strerror}") from error
    try:
        yield
    finally:
        server.close()
        for each in connections:
            each.close()
