"""The follower: keeps the database at the newest certified block of its node, whatever fails.

There are two loops. The outer one keeps a client of the node and asks for its status. The inner one
runs a `BlockIntake` on that client again and again. So while the database is down, the mirror
still reports on its node and fetches proofs, and while the node is down it serves what it has.
"""

import asyncio
from contextlib import AsyncExitStack, suppress
from pathlib import Path
from statistics import median_low
from typing import Final, NoReturn

from twinledger.client import Ledger, proofs
from twinledger.core.ledger.catalogue import CATALOGUE
from twinledger.core.ledger.errors import Code, LedgerError, as_ledger_error
from twinledger.core.ledger.limits import SECOND_US
from twinledger.core.ledger.names import IdentityName
from twinledger.mirror.clock import LedgerClock
from twinledger.mirror.database.connecting import Database
from twinledger.mirror.following.catching_up import CatchUp
from twinledger.mirror.following.intake import BlockIntake
from twinledger.mirror.following.link import Link, Source
from twinledger.mirror.following.progress import Progress, Tracker
from twinledger.mirror.following.storing import Store
from twinledger.mirror.lake.snapshot import Lake
from twinledger.system.credentials.profile import Profile
from twinledger.system.rpc import cancel_and_wait

_STATUS_SECONDS: Final = 2.0
_TIME_SECONDS: Final = 30.0
_PAUSE_SECONDS_MIN: Final = 0.1
_PAUSE_SECONDS_MAX: Final = 3.0
_LASTING_PAUSE_SECONDS_MAX: Final = 60.0
"""For errors that do not pass by themselves, such as a forged state, which is costly to fetch."""
_LINGER_SECONDS: Final = 30.0
"""How long a client stays open after its node fell silent. Closing it would cancel the calls that
principals are making with it, instead of letting them fail with an error."""


class Follower:
    """Follows one node. All its methods belong to the event loop that serves the mirror.

    Attributes:
        chain_id: The chain, 32 bytes.
        identity: The name of the mirror's own identity.
        store: The database's one writer, which also takes replayed blocks.
        lake: The private samples that its member holds.
        clock: The ledger's time.
        tracker: Keeps its progress, to which the replay adds its own.
    """

    def __init__(
        self, database: Database, source: Source, folder: Path, database_url: str | None = None
    ) -> None:
        """`folder` takes temporary files. Raises CONFIG_INVALID or NO_SUCH_NODE.

        `database_url` is for the child that executes missed blocks. Without it the state is copied.
        """
        self._catch_up = None if database_url is None else CatchUp(database_url)
        self._link = Link(source)
        self.chain_id: bytes = self._link.profile.chain_id
        self.identity: IdentityName = IdentityName(source.identity.name)
        self._folder = folder
        self.tracker: Tracker = Tracker()
        self.store: Store = Store(database, self.chain_id, self.tracker.note_position)
        self.lake: Lake = Lake(database, folder)
        self.clock: LedgerClock = LedgerClock(folder)
        self._ledger: Ledger | None = None
        self._has_tried = asyncio.Event()
        self._is_stopping = False

    @property
    def progress(self) -> Progress:
        """Its state now; any thread may read it."""
        return self.tracker.progress

    @property
    def profile(self) -> Profile:
        """The nodes that it trusts now."""
        return self._link.profile

    async def ledger(self) -> Ledger:
        """Returns the SDK's client, connected to the node as the mirror's identity.

        A mirror serves from its start, so this waits for the first attempt to connect, whose calls
        have a time limit. It waits for no later attempt.

        Raises:
            LedgerError: CONNECTION_LOST while the node is unreachable.
        """
        await self._has_tried.wait()
        if self._ledger is None:
            if self._is_stopping:
                raise LedgerError(Code.CONNECTION_LOST, "the mirror is stopping")
            raise LedgerError(Code.CONNECTION_LOST, "the mirror's node does not answer")
        return self._ledger

    async def catch_up(self, timeout_seconds: float) -> None:
        """Waits until the mirror has the blocks that were certified while it was stopped.

        Raises:
            LedgerError: CONNECTION_LOST if the node has not answered, else MIRROR_NOT_READY.
        """
        try:
            async with asyncio.timeout(timeout_seconds):
                await self.ledger()
                await self.tracker.wait_until_caught_up()
        except TimeoutError:
            detail = "the mirror is starting"
            if self._ledger is None:
                raise LedgerError(Code.CONNECTION_LOST, detail) from None
            raise self.progress.not_ready(detail) from None

    async def wait_beyond(self, height: int) -> int:
        """Waits until the mirror serves a greater height, and returns that height."""
        return await self.tracker.wait_beyond(height)

    async def open(self) -> None:
        """Opens the database. If it is down or full, `run` tries again.

        Raises:
            LedgerError: waiting cannot help, as with the database of another ledger or version.
        """
        try:
            await self.store.position()
        except LedgerError as error:
            if not CATALOGUE[error.code].waiting_helps:
                raise
            self.tracker.note_failure(error)

    async def close(self) -> None:
        """Lets the running write end, and releases the database."""
        if self._catch_up is not None:
            await self._catch_up.stop()
        await self.store.close()
        self.lake.close()

    async def run(self) -> NoReturn:
        """Follows until it is cancelled.

        Raises:
            LedgerError: MIRROR_NOT_ALLOWED if the node refuses the identity from the start.
        """
        following = asyncio.create_task(self._follow())
        try:
            await asyncio.shield(following)
        finally:
            self._is_stopping = True
            await cancel_and_wait(following)

    def _end_if_stopping(self) -> None:
        """Raises the cancellation that gRPC or a task group swallows if a call fails just then."""
        if self._is_stopping:
            raise asyncio.CancelledError

    async def _follow(self) -> NoReturn:
        try:
            async with asyncio.TaskGroup() as lingering:
                lingering.create_task(self._keep_saving_time())
                while True:
                    self._end_if_stopping()
                    await self._use_node(lingering)
                    await self._pause()
                    with suppress(LedgerError):  # `BlockIntake` reports it when the node is back
                        await self.store.position()
                    if self.tracker.failures > 1:  # not for a node that merely restarts
                        await self._link.ask_others()
        except ExceptionGroup as group:
            raise _first_error(group) from None

    async def _use_node(self, lingering: asyncio.TaskGroup) -> None:
        """Connects and follows, until the node does not answer."""
        async with AsyncExitStack() as stack:
            try:
                ledger = await stack.enter_async_context(self._link.open())
                self.tracker.note_node(await ledger.status())
                self._ledger = ledger
                self._has_tried.set()
                async with asyncio.TaskGroup() as tasks:
                    tasks.create_task(self._keep_asking_status(ledger))
                    tasks.create_task(self._keep_taking_blocks(ledger))
                    tasks.create_task(self._keep_reading_time(ledger))
            except (LedgerError, ExceptionGroup) as error:
                self._note_failure(error)
            finally:
                was_shared = self._ledger is not None
                self._ledger = None
                self._has_tried.set()
                self.tracker.note_node(None)
            if was_shared:
                lingering.create_task(_close_later(stack.pop_all()))

    async def _keep_asking_status(self, ledger: Ledger) -> NoReturn:
        while True:
            await self._link.learn(ledger)
            await asyncio.sleep(_STATUS_SECONDS)
            self.tracker.note_node(await ledger.status())

    async def _keep_reading_time(self, ledger: Ledger) -> NoReturn:
        """Notes when the members have last signed the head, which they do without blocks too."""
        while True:
            with suppress(LedgerError):  # `BlockIntake` reports a node that proves no head
                signers = (await ledger.prove(proofs.head())).proven.signers
                was_behind = self.clock.is_behind_own_clock
                # Half of the signers cannot push the lower median into the future.
                self.clock.note(median_low(seconds for _, seconds in signers) * SECOND_US)
                if was_behind and not self.clock.is_behind_own_clock:
                    self._save_time()
            await asyncio.sleep(
                _STATUS_SECONDS if self.clock.is_behind_own_clock else _TIME_SECONDS
            )
            self._end_if_stopping()

    async def _keep_saving_time(self) -> NoReturn:
        while True:
            await asyncio.sleep(_TIME_SECONDS)
            self._save_time()

    def _save_time(self) -> None:
        with suppress(OSError):  # the time runs on in each process, and the disk has its own alarm
            self.clock.save()

    async def _keep_taking_blocks(self, ledger: Ledger) -> NoReturn:
        while True:
            try:
                intake = BlockIntake(
                    ledger, self._link, self.store, self.tracker, self._folder, self._catch_up
                )
                await intake.run()
            except ExceptionGroup as group:
                if _first_error(group).code in (Code.CONNECTION_LOST, Code.STOPPING):
                    raise  # the node may return with another certificate
                self._note_failure(group)
                await self._pause()

    def _note_failure(self, raised: Exception) -> None:
        """Records a failure; raises it if the mirror must not go on."""
        self._end_if_stopping()
        error = _first_error(raised)
        if error.code is Code.ACCESS_DENIED:
            error = LedgerError(Code.MIRROR_NOT_ALLOWED, self.identity)
        if error.code is Code.MIRROR_NOT_ALLOWED and not self.tracker.has_succeeded:
            raise error
        self.tracker.note_failure(error)

    async def _pause(self) -> None:
        error = self.progress.error
        is_lasting = error is not None and not CATALOGUE[error.code].waiting_helps
        longest_s = _LASTING_PAUSE_SECONDS_MAX if is_lasting else _PAUSE_SECONDS_MAX
        doublings = min(max(self.tracker.failures - 1, 0), 16)
        await asyncio.sleep(min(longest_s, _PAUSE_SECONDS_MIN * 2**doublings))


async def _close_later(client: AsyncExitStack) -> None:
    async with client:
        await asyncio.sleep(_LINGER_SECONDS)


def _first_error(error: Exception) -> LedgerError:
    """Returns the error that began a failure. A node's records can provoke any exception."""
    while isinstance(error, ExceptionGroup):
        error = error.exceptions[0]
    return as_ledger_error(error)
