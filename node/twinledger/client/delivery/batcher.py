"""`Batcher` collects the samples of many twins and series, and records them in the background.

There are two buffers: callers fill one while a task sends the other. A caller's samples are in the
buffer before it waits for room or hears of an earlier failure. So every sample that passed the
checks is either recorded or named by a `RecordingError`.
"""

import asyncio
import logging
import math
import time
from collections.abc import Callable, Mapping
from contextlib import suppress
from typing import Final, Self

from twinledger.client.connection.session import Session
from twinledger.client.delivery.ending import PROGRAM, OpenBatcher
from twinledger.client.delivery.recording import Recorder, RecordingError, Unrecorded
from twinledger.client.plans.writer import Writer
from twinledger.client.private_series.privacy import AS_BOUND, Privacy
from twinledger.client.samples import Pairs, Samples, checked_samples, sample_of, samples_by_series
from twinledger.client.wire import Value
from twinledger.core.inputs.positions import degrees_of
from twinledger.core.inputs.times import UNSET_CLOCK_US
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.limits import HOUR_US
from twinledger.system.arguments.checking import checked_methods
from twinledger.system.arguments.forks import is_forked
from twinledger.system.arguments.forms import Time
from twinledger.system.arguments.names import PathName, TwinName
from twinledger.system.consent import NO_CONSENT, OLD_US, Consent, consenting
from twinledger.system.files import platform
from twinledger.system.rpc import cancel_and_wait
from twinledger.system.warning import LedgerWarning

_LONG_WAIT_SECONDS: Final = 10.0
"""A longer wait than this default is meant to save costs."""
_CHEAP_SAMPLES: Final = 100
"""With this many samples of each series in a send, waiting longer saves little."""
_SET_CLOCK_US: Final = UNSET_CLOCK_US.stop
_SLOWED_SECONDS: Final = 10.0
"""How long a full buffer may have held up callers before that is logged. It then doubles."""

_logger = logging.getLogger(__name__)


@checked_methods
class Batcher:
    """Records samples in batches, each series in its order; made by `ledger.twins.batcher`.

    Use it as a context manager, which flushes on exit. Each of its calls, and the exit, raises
    `RecordingError` with the samples that have failed since the previous call. A rejected sample,
    series or twin does not stop the others. Any other failure stops the batcher: it then hands back
    whatever it gets, since sending that would break the order.

    If the program ends while it is open, also by SIGTERM, it sends what it holds. If it cannot, the
    program prints how many samples are lost, and exits with 1.
    """

    def __init__(
        self,
        session: Session,
        writer: Writer,
        max_samples: int,
        max_age_seconds: float,
        timeout_seconds: float | None,
        consent: Consent = NO_CONSENT,
        privacy: Privacy = AS_BOUND,
        declared: frozenset[str] = frozenset(),
    ) -> None:
        self._consent, self._time = consent, session.time
        self._begun_us = 0
        """When the first sample of the buffer was added, by the ledger's time."""
        self._recorder = Recorder(session, writer, timeout_seconds, privacy, declared)
        self._skipped_us = session.time.skipped_us
        self._max_samples = max_samples
        self._max_age_seconds = max_age_seconds
        self._buffer: dict[str, dict[str, Samples]] = {}
        self._checked_series = set[str]()
        self._due_at = math.inf
        """When the buffer is sent at the latest, by the monotonic clock."""
        self._added = self._taken = self._settled = 0
        """Counts of samples: given by callers, taken from the buffer, and recorded or rejected."""
        self._wake_sender = asyncio.Event()
        self._wake_callers = asyncio.Event()
        self._task: asyncio.Task[None] | None = None
        self._is_open = False
        self._stopped: LedgerError | None = None
        self._full_since: float | None = None
        self._slowed_seconds, self._slowed_seconds_max = 0.0, _SLOWED_SECONDS
        self._may_advise = _LONG_WAIT_SECONDS < max_age_seconds < math.inf and not privacy.is_asked
        self._registration: OpenBatcher | None = None
        PROGRAM.watch()  # here, because a blocking batcher is entered in another thread

    @property
    def waiting(self) -> int:
        """The number of samples that are collected or being sent."""
        return self._added - self._settled

    @property
    def slowed_seconds(self) -> float:
        """How long its buffer has been full in all. It grows if the ledger cannot keep up."""
        since = self._full_since
        return self._slowed_seconds + (0.0 if since is None else time.monotonic() - since)

    async def __aenter__(self) -> Self:
        if self._task is not None:
            raise LedgerError(Code.BAD_REQUEST, "a batcher is used for one `with` block only")
        with consenting(*self._consent):
            self._task = asyncio.create_task(self._run())
        self._task.add_done_callback(self._note_end)
        self._is_open = True
        loop = asyncio.get_running_loop()
        self._registration = OpenBatcher(loop, self._send_all, lambda: self.waiting, self._unheard)
        PROGRAM.batchers.add(self._registration)
        return self

    async def __aexit__(self, *_: object) -> None:
        self._is_open = False
        if is_forked():  # the samples are the parent's
            return
        try:
            await self.flush()
        finally:
            await cancel_and_wait(*filter(None, [self._task]))

    async def add(
        self, twin_id: TwinName, series: PathName, value: Value, at: Time | None = None
    ) -> None:
        """Adds one sample, by default dated now; waits while the buffer is full.

        Raises:
            RecordingError: earlier samples have failed. This one was added all the same.
            LedgerError: this sample is not valid, and was not added.
        """
        if PROGRAM.is_terminating:
            await _until_the_process_dies()
        self._require_open()
        try:
            time_us, checked = sample_of(self._now_us() if at is None else at, value)
        except LedgerError as error:
            raise LedgerError(error.code, f"value of {series}: {error.detail}") from None
        is_usual = _SET_CLOCK_US <= time_us <= self._begun_us and type(checked) is float
        if not is_usual or degrees_of(series):
            self._recorder.check_samples(series, time_us, time_us, (checked,))
        samples = self._samples_of(twin_id, series)
        samples.times_us.append(time_us)
        samples.values.append(checked)
        if self._note_added(1):
            await self._wait_until(self._has_room)

    async def record(self, twin_id: TwinName, samples: Mapping[PathName, Pairs]) -> None:
        """Adds many samples, given as for `twins.record`, all or none. Otherwise it is as `add`."""
        if PROGRAM.is_terminating:
            await _until_the_process_dies()
        self._require_open()
        by_series = samples_by_series(samples)
        self._recorder.check(twin_id, by_series)
        for series, more in by_series.items():
            buffered = self._samples_of(twin_id, series)
            buffered.times_us += more.times_us
            buffered.values += more.values
        if self._note_added(sum(map(len, by_series.values()))):
            await self._wait_until(self._has_room)

    async def flush(self) -> None:
        """Returns once all samples added so far are in a block.

        Raises:
            RecordingError: some of them are not.
        """
        await self._send_all()
        try:
            self._raise_failures()
        finally:
            if not self._is_open and self._registration is not None:
                PROGRAM.batchers.discard(self._registration)

    async def _send_all(self) -> None:
        added = self._added
        if added > self._taken:
            self._send_by(-math.inf)
        await self._wait_for(lambda: self._settled >= added)

    def _require_open(self) -> None:
        if PROGRAM.has_exited:
            raise LedgerError(Code.BAD_REQUEST, "the program has ended, and its batchers with it")
        if not self._is_open:
            detail = "a batcher takes samples only within its `with` or `async with` block"
            raise LedgerError(Code.BAD_REQUEST, detail)

    def _samples_of(self, twin_id: str, series: str) -> Samples:
        of_twin = self._buffer.get(twin_id)
        if of_twin is None or series not in self._checked_series:
            self._recorder.check_names(twin_id, series)
            self._checked_series.add(series)
            of_twin = self._buffer.setdefault(twin_id, {})
        if (samples := of_twin.get(series)) is None:
            samples = of_twin[series] = checked_samples([], [])
        return samples

    def _note_added(self, count: int) -> bool:
        """Returns whether the caller has to wait, or to hear of a failure."""
        if self._added == self._taken:
            self._begun_us = self._time.now_us
            to_full_hour = (HOUR_US - self._now_us() % HOUR_US) / 1e6
            self._send_by(time.monotonic() + min(self._max_age_seconds, to_full_hour))
        self._added += count
        if self._has_room():
            return self._stopped is not None or self._recorder.has_rejections
        if self._full_since is None and self._settled < self._taken:  # a send is under way
            self._full_since = time.monotonic()
        self._send_by(-math.inf)
        return True

    def _note_full(self) -> None:
        """Logs what a full buffer costs. A warning could be made an error, and stop the samples."""
        self._slowed_seconds, self._full_since = self.slowed_seconds, None
        count = self._added - self._taken
        width = sum(map(len, self._buffer.values()))
        if self._slowed_seconds >= self._slowed_seconds_max:
            self._slowed_seconds_max = 2 * self._slowed_seconds
            _logger.warning(
                "Samples come faster than the ledger takes them, so the batcher has made its"
                " callers wait for %.0f s. It drops nothing. Add fewer, or raise max_samples.",
                self._slowed_seconds,
            )
        is_early = self._time.now_us - self._begun_us < self._max_age_seconds * 1e6
        if self._may_advise and is_early and count < _CHEAP_SAMPLES * width:
            self._may_advise = False
            _logger.warning(
                "The batcher sends before max_age_seconds: it is full with %d samples of %d series."
                " To save the cost, set max_samples above the number that arrive in %g s.",
                count,
                width,
                min(self._max_age_seconds, HOUR_US / 1e6),
            )

    def _now_us(self) -> int:
        return platform.now_us() + self._skipped_us()

    def _has_room(self) -> bool:
        return self._added - self._taken < self._max_samples

    def _send_by(self, due_at: float) -> None:
        self._due_at = min(self._due_at, due_at)
        self._wake_sender.set()

    async def _wait_until(self, condition: Callable[[], bool]) -> None:
        """Waits for a condition, and then raises for any samples that have failed."""
        await self._wait_for(condition)
        self._raise_failures()

    async def _wait_for(self, condition: Callable[[], bool]) -> None:
        while not (self._stopped or condition()):
            self._wake_callers.clear()
            await self._wake_callers.wait()

    def _raise_failures(self) -> None:
        if self._stopped and self.waiting:
            raise self._give_up(self._stopped) from self._stopped
        if error := self._recorder.rejections():
            raise error

    def _give_up(self, reason: LedgerError) -> RecordingError:
        unsent = [
            Unrecorded(twin_id, series, samples, reason)
            for twin_id, of_twin in self._buffer.items()
            for series, samples in of_twin.items()
            if samples
        ]
        self._buffer, self._taken, self._settled = {}, self._added, self._added
        return self._recorder.give_up(reason, unsent)

    def _unheard(self) -> RecordingError | None:
        """At the program's end, returns the error for all samples that no call has raised for."""
        if not self.waiting:
            return self._recorder.rejections()
        unsent = LedgerError(
            Code.BAD_REQUEST, "they were not sent in time; close the batcher first"
        )
        return self._give_up(self._stopped or unsent)

    async def _run(self) -> None:
        while True:
            while (seconds := self._due_at - time.monotonic()) > 0:
                self._wake_sender.clear()
                with suppress(TimeoutError):
                    async with asyncio.timeout(min(seconds, HOUR_US / 1e6)):
                        await self._wake_sender.wait()
            if not self._has_room():
                self._note_full()
            taken = self._buffer
            old_before_us = self._begun_us - OLD_US
            self._buffer, self._taken, self._due_at = {}, self._added, math.inf
            self._checked_series.clear()
            self._wake_callers.set()
            self._recorder.enqueue(await self._recorder.route(taken))
            del taken
            await self._recorder.hold_back_history(old_before_us)
            await self._recorder.send_around_rejections()
            self._settled = self._taken
            self._wake_callers.set()

    def _note_end(self, task: asyncio.Task[None]) -> None:
        self._slowed_seconds, self._full_since = self.slowed_seconds, None
        error = None if task.cancelled() else task.exception()
        if error is None and self._is_open:
            detail = "the batcher's client or event loop was closed before the batcher"
            self._stopped = LedgerError(Code.BAD_REQUEST, detail)
        elif error is None:
            self._stopped = LedgerError(Code.BAD_REQUEST, "the batcher's last flush was cancelled")
        elif isinstance(error, LedgerError):
            self._stopped = error
        elif isinstance(error, LedgerWarning):  # the program makes warnings errors
            self._stopped = LedgerError(Code.BAD_REQUEST, str(error))
        else:
            self._stopped = LedgerError(Code.INTERNAL, repr(error))
            self._stopped.__cause__ = error
        self._wake_callers.set()


async def _until_the_process_dies() -> None:
    """A sample that was taken now would be lost, and an error would disturb the last send."""
    await asyncio.Event().wait()
