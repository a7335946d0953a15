"""The threads, the view of the state and the limits that all work on private data shares.

Private data has threads of its own, so hashing and syncing a file never delay a block or a read of
the chain. A party uses one thread at a time, for one chunk. A stream holds one chunk in memory.
"""

import os
from collections import Counter
from collections.abc import Callable, Hashable, Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field
from typing import Any, Final

from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.names import MemberName
from twinledger.server.calls.admission_control import CallSender
from twinledger.server.calls.readers import ReaderThreads
from twinledger.server.clock import Clock
from twinledger.server.ordering.commit_notifier import CommitNotifier
from twinledger.server.ordering.reads import ReadHeights
from twinledger.server.replication.alarms import ContentAlarms
from twinledger.server.storage.chain.reader import ChainReader
from twinledger.server.storage.chain.store import ChainStore
from twinledger.server.storage.content.store import ContentStore

STREAMS_EACH: Final = 24
"""The open streams of content of one identity or one peer."""
STREAMS_OF_PARTY: Final = 48
"""The open streams of a member's admins together, and separately of its other identities."""
FRESH_S: Final = 5.0
"""How long a stream to a peer goes on before this node confirms again that its state is fresh."""
_CATCH_UP_S: Final = 10.0
RETRY_AFTER_US: Final = 500_000


@dataclass(slots=True, kw_only=True)
class Holdings:
    """The private data of this node. Used by the event loop only, unless a method says otherwise.

    A `party` is a client's `CallSender`, a peer's member, or any name for the node's own work.
    """

    chain: ChainStore
    chain_id: bytes
    member: MemberName
    """The member that runs this node."""
    store: ContentStore
    notifier: CommitNotifier[Any]
    reads: ReadHeights
    clock: Clock
    threads: ReaderThreads
    takes_private_writes: bool = True
    alarms: ContentAlarms = field(default_factory=ContentAlarms)
    _streams: Counter[Hashable] = field(default_factory=Counter)
    is_restored: bool = field(init=False)
    """Whether content has come from a backup, and this node has not caught up since. Its state may
    still allow what was erased, so nothing may be read. Any thread may ask.
    """

    def __post_init__(self) -> None:
        self.is_restored = os.path.lexists(self.store.folders.restored)

    async def run[**Arguments, Result](
        self,
        party: Hashable,
        work: Callable[Arguments, Result],
        *args: Arguments.args,
        **kwargs: Arguments.kwargs,
    ) -> Result:
        """Runs blocking work in the party's turn. If cancelled, it waits for the work to end."""
        if self.is_restored:
            await self.fresh()
        try:
            return await self.threads.run(_sender(party), work, *args, **kwargs)
        except LedgerError as error:
            if error.code is not Code.CONTENT_MISMATCH:  # a client's wrong bytes are no alarm
                self.alarms.refused(error)
            raise

    async def check[Result](
        self, party: Hashable, permit: Callable[[ChainReader], Result]
    ) -> Result:
        """Calls a function with a snapshot of the newest state, in the party's turn."""
        return await self.run(party, self.on_state, permit)

    def check_private_write(self) -> None:
        """Raises PRIVACY_NEEDS_TLS if this node takes no new content."""
        if not self.takes_private_writes:
            raise LedgerError(Code.PRIVACY_NEEDS_TLS)

    async def fresh(self, min_height: int = 0) -> int:
        """Waits until this node has executed all that was acknowledged before; returns its height.

        Raises:
            LedgerError: NO_LEADER, OVERLOADED, HEIGHT_NOT_REACHED or STOPPING.
        """
        await self.notifier.reached_within(max(min_height, await self.reads.height()), _CATCH_UP_S)
        if self.is_restored:
            self.is_restored = False
            with suppress(OSError):  # then it catches up after its next start too
                self.store.folders.restored.unlink()
        return self.notifier.height

    @contextmanager
    def stream(self, party: Hashable) -> Iterator[None]:
        """Counts a stream of content while it is open, or raises OVERLOADED."""
        sender = _sender(party)
        limits = {
            ("caller", sender.caller): STREAMS_EACH,
            ("party", sender.party): STREAMS_OF_PARTY,
        }
        for account, most in limits.items():
            if self._streams[account] >= most:
                detail = f"{most} transfers of this {account[0]} are open"
                raise LedgerError(Code.OVERLOADED, detail, RETRY_AFTER_US)
        self._streams.update(limits.keys())
        try:
            yield
        finally:
            self._streams -= Counter(limits.keys())

    def on_state[Result](self, work: Callable[[ChainReader], Result]) -> Result:
        """Calls a function with a snapshot of the newest state. Call it in a thread."""
        with self.chain.snapshot() as state:
            return work(state)


def _sender(party: Hashable) -> CallSender:
    return party if isinstance(party, CallSender) else CallSender(party, party, lambda: None)
