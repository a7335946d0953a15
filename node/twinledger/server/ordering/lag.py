"""What a node knows about its own lag, without asking anybody.

Asking the leader before every write would cost each a round trip. So a node asks only when it has
a sign that a path may have turned private in a block that it has not executed: such a block is in
its log, or it may have missed blocks.
"""

import math
from collections import deque
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from typing import Final

from twinledger.consensus import Entry
from twinledger.core.execution.results import Block
from twinledger.core.ledger.names import Section
from twinledger.v1.operation_pb2 import Operation
from twinledger.v1.private_series_pb2 import SetPrivateModel

_SECTIONS: Final = tuple(f"{section}/".encode() for section in (*Section, "file"))
"""The path of a private property or a file begins with one of these. A plain change has none."""
READERS: Final = (b"member:", b"identity:")
"""An operation that makes a series or a model private has one of these."""
MODEL_TAG: Final = Operation(set_private_model=SetPrivateModel()).SerializeToString()[:-1]
_BLOCKS_MAX: Final = 64
_BYTES_MAX: Final = 32 << 10
"""The most blocks and bytes that are searched. Beyond that, any path may be turning private."""


@dataclass(slots=True)
class UnexecutedPuts:
    """The transactions in the log that are not executed yet, and may put content.

    They are searched as bytes, which is cheap. A text that is there by chance only costs a wait.
    """

    marks: tuple[bytes, ...] = _SECTIONS
    """The texts by which it knows them."""
    _blocks: deque[tuple[int, bytes]] = field(default_factory=deque)
    """The height and those transactions of each block. A replaced block stays until its height."""
    _unsearched_height: int = 0
    """The greatest height that did not fit; 0 once that is executed."""
    _joined: bytes = b""

    def logged(self, entries: Sequence[Entry], decode: Callable[[Entry], Block]) -> None:
        """Notes entries that were added to the log."""
        for entry in entries:
            if self._has_mark(entry.payload):
                raws = decode(entry).body.transactions
                puts = b"".join(raw for raw in raws if self._has_mark(raw))
                if len(self._blocks) < _BLOCKS_MAX and len(self._joined) + len(puts) <= _BYTES_MAX:
                    self._blocks.append((entry.index, puts))
                    self._joined += puts
                else:
                    self._unsearched_height = max(self._unsearched_height, entry.index)

    def executed(self, height: int) -> None:
        """Forgets the blocks up to a height."""
        if self._unsearched_height <= height:
            self._unsearched_height = 0
        if self._blocks:
            self._blocks = deque(block for block in self._blocks if block[0] > height)
            self._joined = b"".join(puts for _, puts in self._blocks)

    @property
    def text(self) -> bytes | None:
        """Their bytes, which have the twin's id and the path of each put; None if too many."""
        return None if self._unsearched_height else self._joined

    def _has_mark(self, content: bytes) -> bool:
        return any(mark in content for mark in self.marks)


@dataclass(slots=True)
class LeaderContact:
    """Notices that a follower may have missed blocks. The caller passes monotonic seconds.

    Attributes:
        silence_s: A leader that was not heard for longer may have gone on without this node.
    """

    silence_s: float
    _heard_s: float = -math.inf
    _was_broken: bool = False

    def heard(self, now_s: float, *, is_ahead: bool) -> None:
        """Notes a message of the leader; `is_ahead` if it commits more than this node's log has."""
        self._was_broken = is_ahead or self.is_broken(now_s)
        self._heard_s = now_s

    def is_broken(self, now_s: float) -> bool:
        """Returns whether blocks may have been missed since `restore`."""
        return self._was_broken or now_s - self._heard_s > self.silence_s

    def quiet_s(self, now_s: float) -> float:
        """Returns how long ago the leader was heard."""
        return now_s - self._heard_s

    def restore(self) -> None:
        """Notes that this node has caught up with the leader."""
        self._was_broken = False
