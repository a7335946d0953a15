"""`Outbox` keeps a connector's readings on disk until each is on the ledger once.

Three tasks share one thread for the file: one stores what callers put, one sends, and one saves
the open problems for other processes and does what those request. Stopping them at any point is as
safe as a crash.
"""

import asyncio
import time
from collections import deque
from collections.abc import Callable, Iterable, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import AsyncExitStack, suppress
from dataclasses import replace
from pathlib import Path
from typing import Any, Final, NamedTuple, Self

from twinledger.client import Identity, Ledger, Profile, PropertyValue, Value, connect
from twinledger.client.internal.writing import Keep, Privacy, from_message, to_message
from twinledger.connectors.courier import LEDGER
from twinledger.connectors.delivery import Delivery
from twinledger.connectors.private_table import Series
from twinledger.connectors.problems import Problem, Problems, log_problem
from twinledger.connectors.readings import VALUE_BYTES_MAX, Answer, Reading, Row, privacy_of
from twinledger.connectors.set_aside import request_retry
from twinledger.connectors.store import Items, Status, Store
from twinledger.connectors.unusable import Unusable
from twinledger.core.ledger.canonical import decode, encode
from twinledger.core.ledger.content.reference import READERS_MAX
from twinledger.core.ledger.errors import Code, LedgerError, as_ledger_error
from twinledger.core.ledger.escapes import path_name
from twinledger.core.ledger.untrusted import first_few
from twinledger.core.proofs.wording.phrases import plural
from twinledger.system.consent import Consent, consenting, declared_paths
from twinledger.system.rpc import RETRYABLE, cancel_and_wait

MARKS_MAX: Final = 200_000
_MARK_KEY_LENGTH_MAX: Final = 1000
_COMMIT_ROWS_MAX: Final = 20_000
"""From this many rows on, further calls wait for the next commit."""
_TIMEOUT_SECONDS: Final = 10.0
"""How long the ledger may be silent before that is a problem."""
_BEYOND_ERASURE: Final = (
    " Until then no erasure reaches its private readings. If nobody takes over, delete its files."
)
_TICK_SECONDS: Final = 1.0
"""The pause after a failure, and between two looks at what no caller announces."""
_BEHIND_SECONDS: Final = 60.0
"""How long it may send without a break before that is a problem, unless it collects for longer."""
_OUTBOX: Final = "the outbox"
_BACKLOG: Final = "the backlog"
_HOW_TO_STAY_PRIVATE: Final = "Name the readers again, or list that name under public."
_HOW_TO_KEEP_UP: Final = (
    "If the number does not fall, raise max_age_seconds or send fewer readings. They wait in the"
    " outbox, and at their source once it is full."
)


class _Put(NamedTuple):
    items: Items
    marks: dict[str, bytes | None]
    stored: "asyncio.Future[None]"


def _unchanged(message: Unusable) -> list[Unusable]:
    return [message]


class Outbox:
    """A queue on disk in front of the ledger, for use in `async with`.

    It opens and accepts readings while the ledger is down. Leaving the block does not wait for the
    ledger: what is left is sent when the file is opened again. Call `flush` to wait.

    Attributes:
        problems: Its problems, to which a connector adds its own.
    """

    def __init__(
        self,
        path: Path | str,
        *,
        profile: Profile | Path | str,
        identity: Identity,
        inherit_from: str = "",
        addresses: str | Sequence[str] = (),
        max_bytes: int = 2**30,
        max_rejected_bytes: int = 64 * 2**20,
        max_age_seconds: float = 1.0,
        one_by_one: bool = False,
        public: Iterable[str] | bool = False,
        readers: Iterable[str] | None = None,
        keep: Keep | None = None,
        copies: int = 0,
        ignore_rules: bool = False,
        allow_implausible: bool = False,
        on_problem: Callable[[Problem], object] = log_problem,
        reread: Callable[[Unusable], Iterable[Reading | Unusable]] = _unchanged,
    ) -> None:
        """Prepares an outbox; entering it opens the file.

        Args:
            path: Its file, on a local disk. It is created if it is missing.
            profile: The ledger's profile, as for `connect`.
            identity: The identity that signs.
            inherit_from: An earlier identity, such as a revoked one, whose file this one may take
                over. It then signs the readings that wait there.
            addresses: The nodes to try first, as for `connect`.
            max_bytes: The size of waiting readings from which `put` waits.
            max_rejected_bytes: The size of what is set aside from which `put` waits.
            max_age_seconds: How long readings are collected for one transaction.
            one_by_one: Send each sample of a series in a transaction of its own, so that rules of
                the first edition see them all. That is much slower.
            public: The names of the series and properties that every member may see even if they
                are new on a twin with private data, or a private property has or had the name.
                Any other such reading is set aside. For a property that is an object, list each
                field, as in `status/battery`. True is refused.
            readers: Make the series private, as in `Twins.record`. It then takes no properties. A
                reading that was put as private stays so, however the file is opened later.
            keep: As in `Twins.record`.
            copies: As in `Twins.record`.
            ignore_rules: As in `Twins.record`.
            allow_implausible: Record times in 1970, and latitudes and longitudes out of range.
            on_problem: Called when a problem begins and when it ends. By default it is logged.
            reread: Called at a retry for each unusable message. It returns the readings that the
                message has yet to give, and an `Unusable` if the message must stay. It may raise
                `LedgerError` instead. By default every message stays.
        """
        _check_limits(min(max_bytes, max_rejected_bytes), max_age_seconds, copies)
        self._max_rejected_bytes, self._reread = max_rejected_bytes, reread
        self._privacy = privacy if (privacy := Privacy.of(readers, keep)).is_asked else None
        self._copies = copies
        self._declared = declared_paths(public)
        self._consent = Consent(ignore_rules=ignore_rules, allow_implausible=allow_implausible)
        self.problems: Problems = Problems(on_problem)
        self._path = Path(path)
        self._profile = profile
        self._identity = identity
        self._addresses = addresses
        self._one_by_one = one_by_one
        self._inherit_from = inherit_from
        self._max_bytes, self._max_age_seconds = max_bytes, max_age_seconds
        self._puts = deque[_Put]()
        self._due_at = 0.0
        """When all stored rows become due, by the monotonic clock."""
        self._due_id = 0
        """The rows up to this one are sent without a break. Later ones are being collected."""
        self._is_hurried = False
        """Whether the next round begins at once."""
        self._wake_writer = asyncio.Event()
        self._wake_sender = asyncio.Event()
        self._progress = asyncio.Event()
        """Set and replaced after each round, and when the outbox stops."""
        self._stopped: LedgerError | None = _not_open()
        self._stack: AsyncExitStack | None = None

    def _is_untyped(self, _row: Row, /) -> bool:
        """Returns whether the values of a row's subject were read from text that states no type."""
        return False

    def _restated(self, row: Row, /) -> Row:
        """Returns a row with a unit, together with what its source has since said about it."""
        return row

    def _telling_marks(self, _gone: Mapping[Series, Iterable[range]], /) -> Mapping[str, bytes]:
        """Returns the marks that an erasure deletes, since they could tell a reading's value."""
        return {}

    @property
    def has_private_series(self) -> bool:
        """Whether the outbox has private readings. A connector then logs no values."""
        return bool(self._privacy or (self._stack and self._store.private.series))

    async def __aenter__(self) -> Self:
        """Opens the file and starts sending.

        Raises:
            LedgerError: OUTBOX_IN_USE, OUTBOX_FOREIGN, OUTBOX_INVALID, OUTBOX_UNWRITABLE;
                CONFIG_INVALID for a bad profile.
        """
        if self._stack is not None:
            raise LedgerError(Code.BAD_REQUEST, "an outbox is used for one `async with` block only")
        profile = self._profile
        chain_id = (
            profile if isinstance(profile, Profile) else Profile.load(Path(profile))
        ).chain_id
        async with AsyncExitStack() as stack:
            self._thread = stack.enter_context(ThreadPoolExecutor(1, "outbox"))
            opening = self._thread.submit(
                Store,
                self._path,
                chain_id,
                self._identity.name,
                self._max_bytes,
                self._inherit_from,
            )
            # Also if this call is cancelled: the file must not stay locked.
            stack.callback(
                self._thread.submit, lambda: opening.exception() or opening.result().close()
            )
            self._store = await asyncio.wrap_future(opening)
            self._marks = await self._on_disk(self._store.marks)
            await self._make_all_due()
            self._delivery = Delivery(
                self._store,
                self._on_disk,
                self.problems,
                self._one_by_one,
                self._max_age_seconds,
                self._is_untyped,
                self._copies,
                self._telling_marks,
                self._restated,
                self._declared,
            )
            self._stopped = None
            with consenting(*self._consent):
                tasks = [
                    asyncio.create_task(loop()) for loop in (self._write, self._send, self._note)
                ]
            for task in tasks:
                task.add_done_callback(self._stop)
            stack.push_async_callback(cancel_and_wait, *tasks)
            self._tasks, self._stack = tasks, stack.pop_all()
        return self

    async def __aexit__(self, *_: object) -> None:
        if self._stack is not None:
            await self._stack.aclose()

    async def put(
        self,
        readings: Iterable[Reading | Answer | Unusable] = (),
        marks: Mapping[str, Value] | None = None,
    ) -> None:
        """Returns once the readings and the marks are on disk, all or none; waits while it is full.

        Concurrent calls are stored in their order. A reading that the outbox has had is dropped. If
        the call is cancelled or the process dies, the readings may be stored: put them again.

        Args:
            readings: Readings, answers to commands, and messages that are to be set aside.
            marks: Values for `mark` to return, such as a position in the source. None deletes one.

        Raises:
            LedgerError: BAD_REQUEST for too many marks, or a reading that is not in a list; the
                error that has stopped the outbox.
        """
        self._require_running()
        if isinstance(readings, Reading | Answer | Unusable):
            raise LedgerError(Code.BAD_REQUEST, "put takes a list; for one, write put([reading])")
        encoded = {key: _encoded_mark(key, value) for key, value in (marks or {}).items()}
        new = sum(value is not None and key not in self._marks for key, value in encoded.items())
        if new and len(self._marks) + new > MARKS_MAX:
            raise LedgerError(Code.BAD_REQUEST, f"an outbox keeps at most {MARKS_MAX:,} marks")
        items = self._items_of(readings)
        stored = asyncio.get_running_loop().create_future()
        self._puts.append(_Put(items, encoded, stored))
        self._wake_writer.set()
        await stored

    def _items_of(self, given: Iterable[Reading | Answer | Unusable]) -> Items:
        rows = list[Row]()
        readers = list[Privacy | None]()
        messages = list[Unusable]()
        for item in given:
            if not isinstance(item, Unusable):
                readers.append(privacy_of(item, self._privacy))
                rows.append(item.row())
            elif self._privacy:
                messages.append(replace(item, public=()))
            else:
                messages.append(item)
        return Items(rows, readers, messages)

    def mark(self, key: str) -> PropertyValue:
        """Returns the value of a mark that is on disk; None if there is none."""
        self._require_running()
        return decode(self._marks[key]) if key in self._marks else None

    def status(self) -> Status:
        """Returns its counts and its open problems."""
        if self._stack is None:
            raise _not_open()
        return replace(self._store.status, problems=self.problems.open)

    async def flush(self) -> None:
        """Returns once all readings stored so far are on the ledger or set aside as rejected.

        It waits for as long as the ledger is down; `asyncio.timeout` limits that.
        """
        self._require_running()
        last_id = await self._on_disk(self._store.last_id)
        while True:
            progress = self._progress
            self._require_running()
            if await self._on_disk(self._store.is_settled, last_id):
                return
            self._hurry(last_id)
            await progress.wait()

    async def retry(self, *, uncertain: bool = False) -> int:
        """Tries again what is set aside; returns the number of readings. See `request_retry`."""
        self._require_running()
        count = await self._on_disk(lambda: request_retry(self._path, uncertain=uncertain))
        await self._read_messages_again()
        self._hurry(await self._on_disk(self._store.last_id))
        return count

    async def _read_messages_again(self) -> None:
        while messages := await self._on_disk(self._store.due_messages):
            results = {number: self._items_again(message) for number, message in messages.items()}
            await self._on_disk(self._store.replace_messages, results)
            self._note_arrival()

    def _items_again(self, message: Unusable) -> Items:
        """A message gives no reading in public that it would have given in private."""
        try:
            items = self._items_of(self._reread(message))
        except LedgerError as error:
            return Items(unusable=[replace(message, error=error)])
        if message.public is None:
            return items
        for row, privacy in zip(items.rows, items.readers, strict=True):
            if privacy is not None or path_name(row.name) in message.public:
                continue
            if unlisted := [name for name in row.public_names if name not in self._declared]:
                names = first_few(unlisted)
                detail = f"it had readers when it was set aside, and {names} would be public"
                refusal = LedgerError(Code.CONFIG_INVALID, detail, next_step=_HOW_TO_STAY_PRIVATE)
                self.problems.report(message.source, refusal)
                return Items(unusable=[replace(message, error=refusal)])
        return items

    def _require_running(self) -> None:
        if self._stopped is not None:
            raise self._stopped

    async def _on_disk[Result](self, method: Callable[..., Result], /, *arguments: Any) -> Result:
        return await asyncio.wrap_future(self._thread.submit(method, *arguments))

    def _hurry(self, last_id: int) -> None:
        self._delivery.end_pauses()
        self._due_id = max(self._due_id, last_id)
        self._is_hurried = True
        self._wake_sender.set()

    async def _make_all_due(self) -> None:
        self._due_at = time.monotonic() + max(self._max_age_seconds, _TICK_SECONDS)
        self._due_id = await self._on_disk(self._store.last_id)

    async def _write(self) -> None:
        """Stores the calls that wait, many in one commit."""
        while True:
            self._wake_writer.clear()
            status = self._store.status
            room = self._max_bytes - status.waiting_bytes
            room_aside = self._max_rejected_bytes - status.rejected_bytes
            if room > self._max_bytes // 2:
                self.problems.resolve(_OUTBOX, Code.OUTBOX_FULL)
            if room_aside > 0:
                self.problems.resolve(_OUTBOX, Code.SET_ASIDE_FULL)
            if puts := self._next_puts(room, room_aside):
                await self._store_puts(puts)
                continue
            if self._puts and room_aside <= 0:
                counts = plural(status.rejected, "reading"), plural(status.unusable, "message")
                detail = f"it keeps {' and '.join(counts)}"
                self.problems.report(_OUTBOX, LedgerError(Code.SET_ASIDE_FULL, detail))
            elif self._puts:
                detail = f"{status.waiting:,} readings wait"
                self.problems.report(_OUTBOX, LedgerError(Code.OUTBOX_FULL, detail))
                self._hurry(await self._on_disk(self._store.last_id))
            await self._wake_writer.wait()

    def _next_puts(self, room: int, room_aside: int) -> list[_Put]:
        """Returns the first calls in line. The last of them may take more than the room.

        Any reading may be rejected, so none is taken while nothing more can be set aside.
        """
        self._puts = deque(put for put in self._puts if not put.stored.done())
        puts = []
        count = 0
        for put in self._puts:
            rows, _, messages = put.items
            is_full = room <= 0 or room_aside <= 0
            if ((rows or messages) and is_full) or count >= _COMMIT_ROWS_MAX:
                break
            puts.append(put)
            room -= sum(row.size for row in rows)
            room_aside -= sum(message.size for message in messages)
            count += len(rows) + len(messages)
        return puts

    async def _store_puts(self, puts: list[_Put]) -> None:
        marks = {key: value for put in puts for key, value in put.marks.items()}
        rows = [row for put in puts for row in put.items.rows]
        readers = [reader for put in puts for reader in put.items.readers]
        messages = [unusable for put in puts for unusable in put.items.unusable]
        try:
            await self._on_disk(self._store.add, rows, marks, readers, messages)
        except LedgerError as error:
            await self._pause_after(error)
            return
        self.problems.resolve(_OUTBOX, Code.OUTBOX_UNWRITABLE)
        for key, value in marks.items():
            if value is None:
                self._marks.pop(key, None)
            else:
                self._marks[key] = value
        for put in puts:
            if not put.stored.done():
                put.stored.set_result(None)
        self._note_arrival()

    def _note_arrival(self) -> None:
        self._due_at = min(self._due_at, time.monotonic() + self._max_age_seconds)
        self._wake_sender.set()

    async def _send(self) -> None:
        """Connects, and sends round after round. It connects anew after any failure."""
        while True:
            try:
                async with connect(
                    self._addresses,
                    profile=self._profile,
                    identity=self._identity,
                    timeout_seconds=_TIMEOUT_SECONDS,
                ) as ledger:
                    while True:
                        await self._send_due(ledger)
                        await self._until_due()
            except LedgerError as error:
                self._announce_progress()
                await self._pause_after(error)

    async def _send_due(self, ledger: Ledger) -> None:
        """Sends rounds until nothing is due, and reports if that takes long."""
        begun_at = time.monotonic()
        has_more = True
        while has_more:
            if time.monotonic() >= self._due_at:
                await self._make_all_due()
            self._is_hurried = False
            has_more = await self._delivery.send_round(ledger, self._due_id)
            self.problems.resolve(LEDGER)
            if not (has_more and self._store.status.waiting):
                self.problems.resolve(_BACKLOG)
            elif time.monotonic() - begun_at > max(_BEHIND_SECONDS, self._max_age_seconds):
                detail = f"more have come than it takes, and {self._store.status.waiting:,} wait"
                error = LedgerError(Code.READINGS_DELAYED, detail, next_step=_HOW_TO_KEEP_UP)
                self.problems.report(_BACKLOG, error)
            self._announce_progress()

    async def _until_due(self) -> None:
        while not self._is_hurried and (seconds := self._due_at - time.monotonic()) > 0:
            self._wake_sender.clear()
            with suppress(TimeoutError):
                async with asyncio.timeout(seconds):
                    await self._wake_sender.wait()

    async def _note(self) -> None:
        while True:
            await asyncio.sleep(_TICK_SECONDS)
            try:
                await self._follow_requests()
                if (problems := self.problems.open) != self._store.status.problems:
                    await self._on_disk(self._store.note, problems)
            except LedgerError as error:
                await self._pause_after(error)

    async def _follow_requests(self) -> None:
        """Takes up a retry of messages, or a discarding, by another process."""
        rejected_bytes = self._store.status.rejected_bytes
        if rejected_bytes:
            await self._read_messages_again()
            await self._on_disk(self._store.refresh)
        if self._store.status.rejected_bytes < rejected_bytes:
            self._wake_writer.set()

    async def _pause_after(self, error: LedgerError) -> None:
        """Reports a failure that may pass, and waits. A damaged file stops the outbox."""
        if error.code is Code.OUTBOX_INVALID:
            raise error
        if error.code is Code.OUTBOX_UNWRITABLE:
            self.problems.report(_OUTBOX, error)
        else:
            self.problems.report(LEDGER, _as_delay(error, bool(self._store.private.series)))
        await asyncio.sleep(_TICK_SECONDS)

    def _announce_progress(self) -> None:
        self._progress.set()
        self._progress = asyncio.Event()
        self._wake_writer.set()

    def _stop(self, task: "asyncio.Task[None]") -> None:
        """Fails all calls, now and later, because one of the tasks has ended."""
        error = None if task.cancelled() else task.exception()
        if self._stopped is None:
            self._stopped = _not_open()
            if error is not None:
                self._stopped = as_ledger_error(error)
                self.problems.report(_OUTBOX, self._stopped)
        for other in self._tasks:
            other.cancel()
        for put in self._puts:
            if not put.stored.done():
                put.stored.set_exception(self._stopped)
        self._announce_progress()


def _check_limits(max_bytes: int, max_age_seconds: float, copies: int) -> None:
    if not (max_bytes > 0 and max_age_seconds >= 0):
        detail = "the sizes must be positive, and max_age_seconds must not be negative"
        raise LedgerError(Code.BAD_REQUEST, detail)
    if copies not in range(READERS_MAX + 1):
        raise LedgerError(Code.BAD_REQUEST, f"copies is at most {READERS_MAX}")


def _as_delay(error: LedgerError, has_private: bool) -> LedgerError:
    """Returns one error for all faces of an outage, without the advice to send again by hand."""
    if error.code is Code.IDENTITY_REVOKED:
        stranded = LedgerError(Code.READINGS_STRANDED, error.summary)
        step = stranded.next_step
        if has_private:
            step += _BEYOND_ERASURE
        return LedgerError(stranded.code, stranded.detail, next_step=step)
    is_outage = error.code in RETRYABLE or error.code is Code.EXPIRED
    return LedgerError(Code.READINGS_DELAYED, error.summary) if is_outage else error


def _not_open() -> LedgerError:
    return LedgerError(Code.BAD_REQUEST, "an outbox works only within its `async with` block")


def _encoded_mark(key: str, value: Value) -> bytes | None:
    raw = None if value is None else encode(from_message(to_message(value)))
    if (
        len(key) > _MARK_KEY_LENGTH_MAX
        or not key.isprintable()
        or len(raw or b"") > VALUE_BYTES_MAX
    ):
        detail = (
            f"a mark has a key of at most {_MARK_KEY_LENGTH_MAX:,} printable characters, and a"
            f" value of at most {VALUE_BYTES_MAX:,} bytes"
        )
        raise LedgerError(Code.BAD_REQUEST, detail)
    return raw
