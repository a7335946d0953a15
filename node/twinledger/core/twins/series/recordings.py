"""Repeats the writes of committed samples, for a reader that has the records from before them.

It makes none of execution's checks, and encodes only the last record of a series. Whoever uses the
result compares it with a state root. It must agree with ``operations.telemetry``.
"""

from __future__ import annotations

from functools import lru_cache
from typing import Any, Final, TypeAlias, final

from twinledger.compiled import offer_interpreter_lock
from twinledger.core.ledger.canonical import Timestamp, encode
from twinledger.core.ledger.limits import HOUR_US, WIDEST_LIMITS
from twinledger.core.ledger.names import TwinId
from twinledger.core.ledger.state import decode_leaf
from twinledger.core.ledger.values import from_wire
from twinledger.core.ledger.wire import optional
from twinledger.core.twins import numbers
from twinledger.core.twins.history import next_head
from twinledger.core.twins.models import CompiledModel
from twinledger.core.twins.records import SeriesSpan, TwinRecord, encode_origin
from twinledger.core.twins.series import adding
from twinledger.core.twins.series.totals import TOTALS, periods_of_hour
from twinledger.core.twins.state_keys import TELEMETRY, series_leaf_key, twin_key
from twinledger.core.twins.tree import leaf_salt
from twinledger.v1 import telemetry_pb2

Records: TypeAlias = dict[bytes, Any]
"""Records by key, or None for absent ones. `record_of` returns the bytes of each."""

_HOUR: Final = 3
"""The position of an hour among the keys of a batch."""


@final
class Source:
    """A committed transaction and its position."""

    def __init__(
        self,
        transaction_id: bytes,
        salt: bytes,
        authors: str,
        height: int,
        index: int,
        time_us: int,
    ) -> None:
        """`authors` are separated by spaces."""
        self.transaction_id: Final = transaction_id
        self.salt: Final = salt
        self.authors: Final = authors
        self.height: Final = height
        self.index: Final = index
        self.time: Final = Timestamp(time_us)


@final
class Recording:
    """A signed operation that added samples.

    Attributes:
        twin_key: The key of its twin.
        keys: The keys that it writes: for each batch the series, its month, day and hour, and then
            that of the twin if its root is known.
    """

    def __init__(
        self,
        operation: telemetry_pb2.Record,
        source: Source,
        position: int,
        version: int,
        root: bytes | None,
    ) -> None:
        """`root` is that of the twin's tree after the block. Without it, the twin is left as is."""
        offer_interpreter_lock()
        self._twin_id: Final = TwinId(operation.twin_id)
        self._source: Final = source
        self._position: Final = position
        self._version: Final = version
        self._root: Final = root
        self._observed_at_us: Final[int | None] = optional(operation, "observed_at_us")
        self._batches: Final[list[tuple[str, list[int], Any]]] = []
        self.twin_key: Final = twin_key(self._twin_id)
        self.keys: Final[list[bytes]] = []
        for batch in operation.batches[:]:
            series = batch.series
            times_us = batch.times_us[:]
            self._batches.append((series, times_us, batch))
            name = f"{self._twin_id}/{series}".encode()
            self.keys.append(TELEMETRY + name)
            stem = TOTALS + name
            self.keys.extend([stem + suffix for suffix in _period_suffixes(times_us[0] // HOUR_US)])
        if root is not None:
            self.keys.append(self.twin_key)

    def twin(self, records: Records) -> TwinRecord:
        """Returns its twin, which must be among the records."""
        entry = records[self.twin_key]
        return entry if isinstance(entry, TwinRecord) else TwinRecord.decode(self._twin_id, entry)

    def write(self, records: Records, twin: TwinRecord, model: CompiledModel | None) -> None:
        """Changes the records, which must have all of `keys`."""
        keys = self.keys
        for number, (name, times_us, batch) in enumerate(self._batches):
            offer_interpreter_lock()
            signed: list[Any] = batch.doubles[:] or batch.ints[:]
            signed = signed or [from_wire(value, WIDEST_LIMITS) for value in batch.values]
            entry = records[keys[4 * number]]
            series = entry if isinstance(entry, _Series) else _Series(name, entry)
            values = signed
            if model is not None:
                values = list(map(model.series_type(name).conform, signed))
            elif series.takes_doubles_for(signed[0]):
                values = [numbers.double_if_equal(signed_value) for signed_value in signed]
            series.add(times_us, values[-1], (self._source, self._position, self._observed_at_us))
            records[keys[4 * number]] = series
            for period in range(1, 4):
                key = keys[4 * number + period]
                raw: bytes | None = records[key]
                salt = leaf_salt(self._source.salt, self._position, key + (raw or b""))
                fields = adding.fields_after(raw, salt, self._version, len(values))
                if adding.is_number(signed[0]):
                    adding.add_numbers(fields, values)
                if period == _HOUR:
                    adding.add_to_digest(fields, times_us, signed)
                records[key] = adding.encode_fields(fields)
        if self._root is not None:
            records[self.twin_key] = self._next_version(twin, self._root)

    def _next_version(self, twin: TwinRecord, root: bytes) -> TwinRecord:
        source, version = self._source, self._version
        head = next_head(
            twin.history_head,
            twin.twin_id,
            version,
            source.transaction_id,
            self._position,
            source.height,
            source.time,
        )
        return TwinRecord(
            twin.twin_id,
            twin.model,
            twin.owner,
            version,
            head,
            twin.retired,
            twin.successor_id,
            twin.property_count,
            root,
            source.height,
        )


@final
class _Series:
    """The record of a series, and the source, position and device's time of its last write."""

    writer: tuple[Source, int, int | None]

    def __init__(self, name: str, raw: bytes | None) -> None:
        span = SeriesSpan(0, 0, 0, encode(None)) if raw is None else SeriesSpan.decode(raw)
        self.name: Final = name
        self.samples = span[0]
        self.earliest_us = span[1]
        self.latest_us = span[2]
        self.value: object = decode_leaf(span.value)

    def takes_doubles_for(self, value: object) -> bool:
        kind: object = type(self.value)
        return kind is float and type(value) is int

    def add(
        self, times_us: list[int], last: object, writer: tuple[Source, int, int | None]
    ) -> None:
        if not self.samples or times_us[0] < self.earliest_us:
            self.earliest_us = times_us[0]
        if times_us[-1] >= self.latest_us:
            self.latest_us = times_us[-1]
            self.value = last
        self.samples += len(times_us)
        self.writer = writer

    def encode(self) -> bytes:
        source, position, observed_at_us = self.writer
        authors: list[Any] = source.authors.split()
        time_us = source.time.us
        height = source.height
        index = source.index
        origin = encode_origin(
            source.transaction_id, authors, observed_at_us, time_us, height, index
        )
        span = SeriesSpan(self.samples, self.earliest_us, self.latest_us, encode(self.value))
        salt = leaf_salt(source.salt, position, series_leaf_key(self.name).encode())
        return span.encode(origin, salt)


def record_of(records: Records, key: bytes) -> bytes:
    """Returns the record at a key that was written."""
    entry = records[key]
    raw: bytes = entry if isinstance(entry, bytes) else entry.encode()
    return raw


@lru_cache(maxsize=256)
def _period_suffixes(hours: int) -> list[bytes]:
    return [f"/{period.name}".encode() for period in periods_of_hour(hours)]
