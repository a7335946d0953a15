"""A mirrored chain under protocol 2 that keeps a plain list of its samples, to compare with."""

from collections import defaultdict
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Any

from tests.support.execution.chain import START_US, Chain
from tests.support.execution.protocol_2 import correcting, upgraded
from tests.support.mirror.mirrored import Mirrored
from twinledger.client import Samples, operations
from twinledger.core.ledger.limits import HOUR_US
from twinledger.core.twins.series.corrections import Corrector, SampleChange
from twinledger.mirror.reading.view import View
from twinledger.v1.operation_pb2 import Operation

FIRST_US = START_US // HOUR_US * HOUR_US - 24 * HOUR_US
"""The start of an hour a day before the chain's first block."""


class _StoringChain(Chain):
    after_block: Callable[[], None] = staticmethod(lambda: None)

    def append(self, *args: Any, **kwargs: Any) -> Any:
        results = super().append(*args, **kwargs)
        self.after_block()
        return results


class Correcting(Mirrored):
    """Every block of its `chain` is stored, however it was made.

    Attributes:
        samples: By twin and series, in the order of recording.
        states: The records after each block.
    """

    def __init__(self, url: str | Path) -> None:
        self.samples = defaultdict[tuple[str, str], list[tuple[int, Any]]](list)
        self.states: list[list[tuple[bytes, bytes]]] = []
        chain = _StoringChain()
        super().__init__(url, chain)
        chain.after_block = self.store_newest
        upgraded(chain)

    @property
    def height(self) -> int:
        return len(self.blocks) - 1

    def store_newest(self) -> None:
        if self.chain.newest.header.height > self.height:
            super().store_newest()
            self.states.append(list(self.chain.state.scan(b"")))

    def record(self, twin_id: str, series: str, samples: Sequence[tuple[int, Any]]) -> None:
        samples = sorted(samples, key=lambda each: each[0])
        self.run(operations.record(twin_id, {series: samples}))
        self.samples[twin_id, series] += samples

    def correct(self, twin_id: str, series: str, *changes: SampleChange) -> None:
        self.run(*self.correction(twin_id, series, *changes))

    def correction(self, twin_id: str, series: str, *changes: SampleChange) -> list[Operation]:
        """Changes the list, and returns the recounts of all hours and then the correction."""
        before, hours = self.samples[twin_id, series], defaultdict[int, list[Any]](list)
        for sample in before:
            hours[sample[0] // HOUR_US].append(sample)
        after = Corrector(changes).apply(*map(list, zip(*before, strict=True)))
        self.samples[twin_id, series] = list(zip(*after, strict=True))
        own = correcting(twin_id, series, hours.pop(changes[0].time_us // HOUR_US), *changes)
        others = (Samples(*zip(*each, strict=True)) for each in hours.values())
        return [*(operations.recount_samples(twin_id, series, each, ()) for each in others), *own]

    def ask(
        self,
        question: Callable[..., Any],
        *args: Any,
        by: str = "utility/admin",
        at: int | None = None,
        **kwargs: Any,
    ) -> Any:
        with self.database.reading(None) as connection:
            view = View.open(connection, by, START_US)
            return question(view if at is None else view.at(at), *args, **kwargs)
