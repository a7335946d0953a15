"""Reads of earlier heights: which are kept, the block of a time, and twins' leaves back then."""

from bisect import bisect_right
from collections.abc import Iterator
from dataclasses import dataclass

from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.proofs.wording.phrases import time_text
from twinledger.core.twins.state_kinds import record_origin
from twinledger.server.storage.chain.reader import ChainReader


def check_kept(chain: ChainReader, height: int) -> None:
    """Raises HEIGHT_NOT_REACHED or PRUNED unless the chain has the state after a block."""
    newest = chain.applied_height
    if newest is None or height > newest:
        raise LedgerError(Code.HEIGHT_NOT_REACHED, f"height {height} of {newest}")
    oldest = chain.trees.oldest_height
    if height < oldest:
        time = time_text(chain.header(oldest).time_us)
        detail = f"the oldest height it keeps is {oldest}, of {time} (its setting kept_heights)"
        raise LedgerError(Code.PRUNED, detail)


def height_at(chain: ChainReader, time_us: int) -> int:
    """Returns the height of the last block at or before a time. Block times never decrease.

    Raises:
        LedgerError: OUTSIDE_LEDGER if the time lies before genesis.
    """
    heights = range((chain.applied_height or 0) + 1)
    count = bisect_right(heights, time_us, key=lambda height: chain.header(height).time_us)
    if not count:
        began = time_text(chain.header(0).time_us)
        detail = f"{time_text(time_us)} is before the ledger began, at {began}"
        raise LedgerError(Code.OUTSIDE_LEDGER, detail)
    return count - 1


@dataclass(frozen=True, slots=True)
class PastLeaves:
    """The records of twins' leaves after a kept height; a SortedState for those kinds only."""

    chain: ChainReader
    height: int

    def get(self, key: bytes) -> bytes | None:
        """Returns the record at a key."""
        raw = self.chain.trees.value_at(key, self.height)
        return raw if raw is not None and self._existed(key, raw) else None

    def scan(self, prefix: bytes) -> Iterator[tuple[bytes, bytes]]:
        """Yields every key that begins with the prefix, with its record, ascending by bytes."""
        records = sorted(self.chain.trees.values_at(prefix, self.height).items())
        return ((key, raw) for key, raw in records if self._existed(key, raw))

    def _existed(self, key: bytes, raw: bytes) -> bool:
        """Returns False for a leaf that a later block created: only its origin reveals that."""
        return record_origin(key, raw).height <= self.height
