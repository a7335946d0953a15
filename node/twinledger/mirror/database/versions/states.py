"""The whole state of a covered height: its rows, and the passing versions on top of them."""

from collections.abc import Callable, Iterator
from heapq import merge
from typing import Final

from cachetools import FIFOCache
from sqlalchemy import Connection

from twinledger.core.ledger.names import TwinId
from twinledger.core.twins.state_keys import TWINS
from twinledger.mirror.database.versions.derivation import Derivation
from twinledger.mirror.database.versions.lookups import RowState
from twinledger.mirror.database.versions.passing import last_passing
from twinledger.mirror.database.versions.summaries import PASSING

_TWINS_KEPT: Final = 64


class Derivations:
    """Derives from one snapshot, and keeps the last results."""

    def __init__(self, connection: Connection) -> None:
        self._connection = connection
        self._whole: Derivation | None = None
        self._of_twins: FIFOCache[tuple[TwinId, int], Derivation] = FIFOCache(_TWINS_KEPT)

    def of_all(
        self, covered: range, height: int, progress: Callable[[int, int], None] = lambda *_: None
    ) -> Derivation:
        """Returns the passing versions of a height. The next call may change the result."""
        start = last_passing(self._connection, covered, height)
        whole, self._whole = self._whole, None  # an error must not leave half a block
        if whole is None or whole.checkpoint != start.height or whole.height > height:
            whole = Derivation(self._connection, covered, start)
        whole.advance(height, lambda at: progress(at - start.height, height - start.height))
        self._whole = whole
        return whole

    def of_twin(self, covered: range, height: int, twin_id: TwinId) -> Derivation:
        """Returns at least those of one twin."""
        if self._whole is not None and self._whole.height == height:
            return self._whole
        if (twin_id, height) not in self._of_twins:
            start = last_passing(self._connection, covered, height)
            derivation = Derivation(self._connection, covered, start, twin_id)
            derivation.advance(height)
            self._of_twins[twin_id, height] = derivation
        return self._of_twins[twin_id, height]


class PastState:
    """A `SortedState` at a covered height. Nothing has verified what it returns.

    It raises DATA_DAMAGED if stored samples do not fit their rows.
    """

    def __init__(
        self,
        connection: Connection,
        covered: range,
        height: int,
        derivations: Derivations | None = None,
    ) -> None:
        """`covered` is the range that has the height."""
        self._covered, self._height = covered, height
        self._rows = RowState(connection, covered, height)
        self._derivations = derivations or Derivations(connection)

    def get(self, key: bytes) -> bytes | None:
        """Returns the value at a key, or None when there is none."""
        if key.startswith(PASSING) and key in (derivation := self._of_twin(key)).written:
            return derivation.value(key)
        return self._rows.get(key)

    def scan(self, prefix: bytes) -> Iterator[tuple[bytes, bytes]]:
        """Yields every key that begins with the prefix, with its value, ascending by bytes."""
        if not any(
            passing_prefix.startswith(prefix[: len(passing_prefix)]) for passing_prefix in PASSING
        ):
            return self._rows.scan(prefix)
        if prefix.count(b"/") > 1 and not prefix.startswith(TWINS):
            derivation = self._of_twin(prefix)
        else:
            derivation = self._derivations.of_all(self._covered, self._height)
        keys = sorted([key for key in derivation.written if key.startswith(prefix)])
        derived = {key: derivation.value(key) for key in keys}
        rows = (entry for entry in self._rows.scan(prefix) if entry[0] not in derived)
        return iter(merge(rows, derived.items()))

    def _of_twin(self, key: bytes) -> Derivation:
        twin_id = TwinId(key.split(b"/", 2)[1].decode(errors="replace"))
        return self._derivations.of_twin(self._covered, self._height, twin_id)
