"""Derives passing versions, by adding the recorded samples to those of a checkpoint."""

from collections import defaultdict
from collections.abc import Callable, Iterable
from functools import lru_cache
from heapq import heappop, heappush
from itertools import chain, filterfalse, repeat
from typing import Final

from sqlalchemy import Connection

from twinledger.core.ledger.names import TwinId
from twinledger.core.twins.models import CompiledModel
from twinledger.core.twins.models.records import load_model
from twinledger.core.twins.records import TwinRecord
from twinledger.core.twins.series.recordings import Records, record_of
from twinledger.core.twins.state_keys import twin_key
from twinledger.mirror.database.versions.lookups import RowState, first_rows, pages_of, versions_at
from twinledger.mirror.database.versions.passing import Passing
from twinledger.mirror.database.versions.recordings import (
    reading_block,
    recordings,
    summaries_of_twin,
)
from twinledger.mirror.database.versions.summaries import Summary, summaries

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
        self, connection: Connection, covered: range, start: Passing, twin_id: TwinId | None = None
    ) -> None:
        """Raises DATA_DAMAGED if the packed versions cannot be read."""
        self.checkpoint = self.height = start.height
        self.written: dict[bytes, int] = {}
        self.settled: set[bytes] = set()
        self._connection = connection
        self._covered = covered
        self._twin_id = twin_id
        self._values: Records = {}
        self._replaced = defaultdict[int, list[bytes]](list)
        """The keys of `_values`, by the height of their next row."""
        self._replacing_heights: list[int] = []
        self._model = lru_cache(_MODELS_KEPT)(self._load_model)
        versions = start.versions()
        if twin_id is not None:
            name = [twin_id.encode()]
            versions = (version for version in versions if version[0].split(b"/", 2)[1:2] == name)
        for page in pages_of(versions):
            self._take_packed(page)

    def value(self, key: bytes) -> bytes:
        """Returns the value of a key of `written`."""
        return record_of(self._values, key)

    def advance(self, height: int, on_height: Callable[[int], None] = lambda _: None) -> None:
        """Goes on to a height, or raises DATA_DAMAGED."""
        for summary in self._summaries(range(self.height + 1, height + 1)):
            if summary.twins:
                on_height(summary.height)
                self.add_block(summary)
        self.reach(height)

    def add_block(self, summary: Summary) -> list[bytes]:
        """Adds the samples of the next block that has any, and returns the keys that they write.

        Until `reach`, their values are the derived ones even if this height has rows for them.
        """
        self.reach(summary.height - 1)
        with reading_block(summary.height):
            of_block = recordings(self._connection, summary, self._twin_id)
            keys = list(chain.from_iterable([recording.keys for recording in of_block]))
            self._load(chain(keys, [recording.twin_key for recording in of_block]))
            for recording in of_block:
                twin = recording.twin(self._values)
                recording.write(self._values, twin, self._model(twin.model))
        self.written.update(zip(keys, repeat(summary.height)))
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
            return summaries(self._connection, heights, only_passing=True)
        self._load([key := twin_key(self._twin_id)])
        exists = self._values[key] is not None
        version = TwinRecord.decode(self._twin_id, self.value(key)).version if exists else 0
        return summaries_of_twin(self._connection, self._twin_id, version, heights)

    def _take_packed(self, versions: list[tuple[bytes, int, bytes]]) -> None:
        """Keeps the checkpoint's versions that no row has replaced by its height."""
        heights = range(min([height for _, height, _ in versions]), self._covered.stop)
        next_rows = first_rows(self._connection, [key for key, _, _ in versions], heights)
        newest_rows = self._load([key for key, row in next_rows.items() if row <= self.height])
        for key, height, raw in versions:
            if key not in self._values:
                self._expire(key, next_rows[key])
            if newest_rows.get(key, 0) < height:
                self._values[key], self.written[key] = raw, height

    def _load(self, keys: Iterable[bytes]) -> dict[bytes, int]:
        """Reads the rows of those keys that it lacks, and returns their heights."""
        heights = {}
        values = self._values
        for page in pages_of(sorted(set(filterfalse(values.__contains__, keys)))):
            rows = versions_at(self._connection, page, self._covered, self.height)
            for key, value, since, until in rows:
                values[key], heights[key] = value, since
                self._expire(key, until)
        return heights

    def _expire(self, key: bytes, height: int) -> None:
        if height not in self._replaced:
            heappush(self._replacing_heights, height)
        self._replaced[height].append(key)

    def _load_model(self, name: str) -> CompiledModel | None:
        return load_model(RowState(self._connection, self._covered, self.height), name)
