"""The segments and seals that this node holds, as its readers see them."""

from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from typing import NamedTuple

from twinledger.ledger.errors import Code, LedgerError
from twinledger.node.content.holdings import Holdings
from twinledger.segments.files import SegmentFile
from twinledger.storage.chain.reader import ChainReader
from twinledger.twins.private.collections import Collection, first_kept_day
from twinledger.twins.private.days import Seal, SegmentEntry


class OpenFile(NamedTuple):
    """A file, and whether it has the hash that its author committed to."""

    file: SegmentFile
    is_original: bool


@dataclass(slots=True)
class HeldSegments:
    """Thread-safe, and every method may block. The caller decides who may read which binding."""

    holdings: Holdings
    listeners: list[Callable[[str, int], None]] = field(default_factory=list)
    """Called on the event loop with a collection and a day of which more can be read now."""

    def entries(self, state: ChainReader, collection: str, day: int) -> Sequence[SegmentEntry]:
        """Returns exactly the entries of a state's day, or raises CONTENT_UNAVAILABLE."""
        raise LedgerError(Code.CONTENT_UNAVAILABLE)

    def seal(self, state: ChainReader, collection: str, day: int) -> Seal | None:
        """Returns the seal to answer from, together with the later segments."""
        return None

    def open(self, collection: str, day: int, source: SegmentEntry | Seal) -> OpenFile:
        """Opens a committed file. It may still have leaves that were erased a moment ago.

        Raises:
            LedgerError: BAD_SEGMENT, the author's fault; CONTENT_UNAVAILABLE, also from its pages.
        """
        raise LedgerError(Code.CONTENT_UNAVAILABLE)

    def first_kept_day(self, collection: Collection) -> int:
        """Returns the first day that has not expired."""
        return first_kept_day(collection.keep_days, self.holdings.clock.now_us())
