"""Derives passing versions, by adding the recorded samples to the rows of a checkpoint."""

from collections import defaultdict
from collections.abc import Callable, Iterable
from dataclasses import replace
from functools import lru_cache
from heapq import heappop, heappush
from typing import Any, Final

from sqlalchemy import Connection

from twinledger.ledger.canonical import Timestamp
from twinledger.ledger.domains import ZERO_HASH
from twinledger.ledger.limits import HOUR_US, WIDEST_LIMITS
from twinledger.ledger.names import TwinId
from twinledger.ledger.values import from_wire
from twinledger.ledger.wire import optional
from twinledger.mirror.database.versions.lookups import RowState, pages_of, versions_at
from twinledger.mirror.database.versions.recordings import (
    Recording,
    keys_of_batch,
    reading_block,
    recordings,
    summaries_of_twin,
)
from twinledger.mirror.database.versions.summaries import Summary, summaries
from twinledger.twins import numbers
from twinledger.twins.history import next_head
from twinledger.twins.models import CompiledModel
from twinledger.twins.models.records import load_model
from twinledger.twins.reading import find_twin
from twinledger.twins.records import SeriesSpan, TwinRecord, encode_origin
from twinledger.twins.series.totals import PeriodRecord, chain_samples
from twinledger.twins.state_keys import twin_key
from twinledger.twins.tree import leaf_salt

_MODELS_KEPT: Final = 64


class Derivation:
    """The passing versions since a checkpoint, of all twins or of one. Nothing verifies them.

    Its memory is bounded by the effort between two checkpoints. After an error it is of no use.

    Attributes:
        checkpoint: The height at which it began.
        height: The height that it has reached.
        written: The keys whose value at that height has no row, each with the height that wrote it.
        settled: The keys that left `written`, because their last version has a row.
    """

    def __init__(
        self, connection: Connection, covered: range, checkpoint: int, twin_id: TwinId | None = None
    ) -> None:
        self.checkpoint = self.height = checkpoint
        self.written: dict[bytes, int] = {}
        self.settled: set[bytes] = set()
        self._connection, self._covered, self._twin_id = connection, covered, twin_id
        self._values: dict[bytes, bytes | None] = {}
        self._replaced = defaultdict[int, list[bytes]](list)
        """The keys of `_values`, by the height of their next row."""
        self._replacing_heights: list[int] = []
        self._model = lru_cache(_MODELS_KEPT)(self._load_model)

    def value(self, key: bytes) -> bytes | None:
        """Returns the value of a key of `written`."""
        return self._values[key]

    def advance(self, height: int, on_height: Callable[[int], None] = lambda _: None) -> None:
        """Goes on to a height, or raises DATA_DAMAGED."""
        for summary in self._summaries(range(self.height + 1, height + 1)):
            if summary.twins:
                on_height(summary.height)
                self.add_block(summary)
        self.reach(height)

    def add_block(self, summary: Summary) -> list[bytes]:
        """Adds the samples of the next block that has some, and returns the keys that they write.

        Until `reach`, their values are the derived ones even if this height has rows for them.
        """
        self.reach(summary.height - 1)
        with reading_block(summary.height):
            of_block = recordings(self._connection, summary, self._twin_id)
            keys = [
                key
                for each in of_block
                for batch in each.operation.batches[:]
                for key in keys_of_batch(each.twin_id, batch.series, batch.times_us[0] // HOUR_US)
            ]
            self._load({*keys, *[twin_key(each.twin_id) for each in of_block]})
            for each in of_block:
                self._add(each, summary.height)
        keys += [twin_key(each.twin_id) for each in of_block if each.root is not None]
        self.written.update(dict.fromkeys(keys, summary.height))
        return keys

    def reach(self, height: int) -> None:
        """Forgets the values that rows up to a height replace. All its blocks must be added."""
        self.height = height
        while self._replacing_heights and self._replacing_heights[0] <= height:
            for key in self._replaced.pop(heappop(self._replacing_heights)):
                del self._values[key]
                if self.written.pop(key, None) is not None:
                    self.settled.add(key)

    def _summaries(self, heights: range) -> Iterable[Summary]:
        if self._twin_id is None:
            return summaries(self._connection, heights)
        twin = find_twin(RowState(self._connection, self._covered, self.height), self._twin_id)
        version = 0 if twin is None else twin.version
        return summaries_of_twin(self._connection, self._twin_id, version, heights)

    def _load(self, keys: set[bytes]) -> None:
        for page in pages_of(keys.difference(self._values)):
            for each in versions_at(self._connection, page, self._covered, self.height):
                self._values[each.key] = each.value
                if each.until not in self._replaced:
                    heappush(self._replacing_heights, each.until)
                self._replaced[each.until].append(each.key)

    def _load_model(self, name: str) -> CompiledModel | None:
        return load_model(RowState(self._connection, self._covered, self.height), name)

    def _add(self, it: Recording, height: int) -> None:
        state = self._values
        twin = TwinRecord.decode(it.twin_id, state[twin_key(it.twin_id)] or b"")
        model = self._model(twin.model)
        origin = encode_origin(
            it.transaction_id,
            [*it.authors.split()],
            optional(it.operation, "observed_at_us"),
            it.block_time_us,
            height,
            it.transaction_index,
        )
        for batch in it.operation.batches[:]:
            times = batch.times_us[:]
            signed: list[Any] = (
                batch.doubles[:]
                or batch.ints[:]
                or [from_wire(each, WIDEST_LIMITS) for each in batch.values]
            )
            key, *periods = keys_of_batch(it.twin_id, batch.series, times[0] // HOUR_US)
            raw = state[key]
            span = None if raw is None else SeriesSpan.decode(raw)
            values = signed
            if model:
                values = list(map(model.series_type(batch.series).conform, signed))
            elif span and span.ends_in_double and type(signed[0]) is int:
                values = [numbers.double_if_equal(each) for each in signed]
            state[key] = SeriesSpan.after(span, times, values[-1]).encode(
                origin, leaf_salt(it.salt, it.operation_index, f"telemetry/{batch.series}".encode())
            )
            for key in periods:
                raw = state[key]
                totals = (
                    PeriodRecord(b"", 0, 0, None, None, 0.0, it.version, it.version, b"")
                    if raw is None
                    else PeriodRecord.decode(raw)
                )
                totals = totals._replace(
                    salt=leaf_salt(it.salt, it.operation_index, key + (raw or b"")),
                    samples=totals.samples + len(values),
                    last_version=it.version,
                    digest=chain_samples(totals.digest or ZERO_HASH, times, signed)
                    if key is periods[-1]
                    else b"",
                )
                state[key] = (
                    totals.with_numbers(values) if type(signed[0]) in (int, float) else totals
                ).encode()
        if it.root is not None:
            head = next_head(
                twin.history_head,
                it.twin_id,
                it.version,
                it.transaction_id,
                it.operation_index,
                height,
                Timestamp(it.block_time_us),
            )
            state[twin_key(it.twin_id)] = (
                replace(twin, version=it.version, history_head=head)
                .with_tree(it.root, height)
                .encode()
            )
