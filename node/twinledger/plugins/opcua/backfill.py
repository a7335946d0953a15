"""Reads the values that a subscription has missed from the server's history.

A history counts as complete only as far as it shows that: it must reach back to the last stored
value, and forward to the first live one. Every other stretch becomes a gap. If the reason may
pass, the gap stays open, and shrinks in the same steps that store its values later.
"""

import time
from collections import deque
from collections.abc import Iterable, Mapping, Sequence
from contextlib import suppress
from typing import Final

from asyncua import ua
from asyncua.ua.status_codes import StatusCodes

from twinledger.client import Value
from twinledger.connectors import Kind, Reading
from twinledger.core.ledger.limits import DAY_US
from twinledger.plugins.opcua.intake import Intake
from twinledger.plugins.opcua.session import Fault, Session, batches
from twinledger.plugins.opcua.values import Change, change_of, datetime_of
from twinledger.plugins.opcua.variables import Cause, Gap, Phase, Variable

PAGE_VALUES: Final = 200
_NODES_MAX: Final = 100
_LAST_VALUES: Final = 16
_SPREAD_US: Final = 60 * 10**6
"""How far apart the positions of variables may be that share a request, and so its period."""
_IDLE_PAGES_MAX: Final = 10
"""A slow server may answer with an empty page, but not for ever."""
_MILLISECOND_US: Final = 1000
"""Some histories keep only milliseconds."""
_PAUSE_SECONDS_MIN: Final = 30.0
_PAUSE_SECONDS_MAX: Final = 3600.0
"""Between two tries of open gaps, each of which may hold up the subscription."""
_NO_VALUE: Final = (StatusCodes.BadBoundNotFound, StatusCodes.BadBoundNotSupported)
_HOLE: Final = (StatusCodes.BadNoData, StatusCodes.BadDataLost)
_TOO_MUCH: Final = (
    StatusCodes.BadTooManyOperations,
    StatusCodes.BadResponseTooLarge,
    StatusCodes.BadEncodingLimitsExceeded,
)
_PASSING: Final = (
    0,  # no answer
    StatusCodes.BadTimeout,
    StatusCodes.BadRequestTimeout,
    StatusCodes.BadServerTooBusy,
    StatusCodes.BadTcpServerTooBusy,
    StatusCodes.BadTooManyOperations,
    StatusCodes.BadResourceUnavailable,
    StatusCodes.BadOutOfMemory,
    StatusCodes.BadOutOfService,
    StatusCodes.BadInternalError,
    StatusCodes.BadUnexpectedError,
    StatusCodes.BadCommunicationError,
    StatusCodes.BadNoCommunication,
    StatusCodes.BadNotConnected,
    StatusCodes.BadNoContinuationPoints,
    StatusCodes.BadContinuationPointInvalid,
)


class _Stretch:
    """The history of one variable: from its position to a live value, or that of an open gap.

    If both have the same time, the history must show that the variable had no other value then.
    """

    def __init__(
        self, variable: Variable, end: Change | Gap, intake: Intake, session: Session
    ) -> None:
        self.variable = variable
        self.point = b""
        self.is_finished = False
        self._intake = intake
        self._is_retry = isinstance(end, Gap)
        self.end_us = end.before_us if isinstance(end, Gap) else end.time_us
        self.reached_us = end.after_us if isinstance(end, Gap) else variable.known_us
        """The values up to this time are stored, or lie in a gap."""
        self._ends_well = isinstance(end, Gap) or isinstance(end.outcome, Reading)
        is_recent = session.started_us - session.lead_us > variable.watched_us
        self._started_us = session.started_us if is_recent or session.clock_error else 0
        """When the server started, unless the variable has been watched since."""
        self._doubt: Cause | None = Cause.HISTORY_SHORT
        """The reason why values may be missing just after `reached_us`."""
        self._stored_us = self.reached_us
        """A request may begin before this time, for the sake of other variables."""
        self._seen_us = 0
        self._idle_pages = 0
        self._has_ended = False
        self._tie_us = 0
        self._ties = list[Value]()
        """The time of the last value that it has seen, and all values with that time."""

    @property
    def cursor(self) -> tuple[Variable, bytes]:
        """Its variable, and where the server goes on."""
        return self.variable, self.point

    def take(self, result: ua.HistoryReadResult) -> bool:
        """Adds a page to the intake, and returns whether another one must be read."""
        seen_us = self._seen_us
        values = getattr(result.HistoryData, "DataValues", None) or ()
        if not self.point:
            self._stored_us = self.reached_us
        for data in values:
            self._take(change_of(self.variable, data, 0))
        self.point = result.ContinuationPoint or b""
        self._idle_pages = 0 if self._seen_us > seen_us else self._idle_pages + 1
        # asyncua's server cuts a full page off without a continuation point.
        has_more = bool(self.point) or len(values) >= PAGE_VALUES
        return has_more and self._seen_us <= self.end_us and self._idle_pages < _IDLE_PAGES_MAX

    def _take(self, change: Change) -> None:
        if change.status in _NO_VALUE or not change.time_us:
            return
        self._seen_us = max(self._seen_us, change.time_us)
        for edge_us in (
            (self._stored_us, self.end_us) if change.time_us % _MILLISECOND_US == 0 else ()
        ):
            if abs(change.time_us - edge_us) < _MILLISECOND_US:  # the same value, rounded
                change = change._replace(time_us=edge_us)
        if isinstance(change.outcome, Reading) and self._stored_us <= change.time_us <= self.end_us:
            self._check_tie(change.time_us, change.outcome.value)
        if change.time_us >= self.end_us:
            self._has_ended |= change.status not in _HOLE
        elif change.status in _HOLE:
            self._doubt = Cause.HISTORY_SHORT
        elif change.time_us > self._stored_us:
            self._reach(change.time_us)
            self._intake.add(self.variable, change, "history")
        elif self.reached_us == self._stored_us:
            self._doubt = None

    def _check_tie(self, time_us: int, value: Value) -> None:
        """Notes a gap if values share a time, and one of them would pass for a stored one."""
        if time_us != self._tie_us:
            self._tie_us = time_us
            self._ties = []
        if self._ties:
            is_edge = time_us in (self._stored_us, self.end_us)
            is_lost = value != self._ties[-1] and (is_edge or value in self._ties)
        else:
            is_stored = time_us == self._stored_us == self.variable.latest_us
            is_lost = is_stored and self.variable.is_latest(value) is False
        if is_lost:
            self._intake.note_tie(self.variable, time_us)
        self._ties.append(value)

    def _reach(self, time_us: int) -> None:
        if time_us <= self.reached_us:
            return
        previous_us, cause = self.reached_us, self._doubt
        if cause is not Cause.HISTORY_FAILED:
            if self.variable.was_deleted_after(previous_us):
                cause = Cause.DELETED
            elif previous_us < self._started_us <= time_us:
                cause = Cause.SERVER_DOWN
        self._intake.note_read(self.variable, previous_us, time_us)
        if cause:
            self._intake.note_gap(self.variable, range(previous_us, time_us), cause)
        self.reached_us, self._doubt = time_us, None

    def finish(self) -> None:
        """Notes the gap before the end, if there is one."""
        was_down = self._started_us > self.variable.server_us
        if self.reached_us == self.end_us and (was_down or self._tie_us != self.end_us):
            self._intake.note_tie(self.variable, self.end_us)
        # A history need not have a value that is not good, so then its end cannot be checked.
        if not self._has_ended and (self.point or self._ends_well):
            self._doubt = Cause.HISTORY_SHORT
        self._reach(self.end_us)
        self.is_finished = True

    def fail(self, status: int) -> None:
        """Notes the rest as a gap. A property's is final, as its values must keep their order."""
        if self.reached_us == self.end_us:
            self._intake.note_tie(self.variable, self.end_us)
        may_pass = status in _PASSING and self.variable.kind is Kind.SAMPLE
        self._doubt = Cause.HISTORY_FAILED if may_pass else Cause.NO_HISTORY
        if not (may_pass and self._is_retry):
            self._reach(self.end_us)
        self.is_finished = True


def _since_stored(variable: Variable, result: ua.HistoryReadResult) -> list[tuple[bool, Value]]:
    """Returns a history's values from the stored one on, each after whether its time is later."""
    latest_us = variable.latest_us
    values = getattr(result.HistoryData, "DataValues", None) or ()
    rounded_us = latest_us - latest_us % _MILLISECOND_US
    return [
        (change.time_us >= latest_us + _MILLISECOND_US, change.outcome.value)
        for change in (change_of(variable, value, 0) for value in values)
        if isinstance(change.outcome, Reading)
        and (change.time_us == rounded_us or change.time_us >= latest_us)
    ]


class History:
    """The history that one session can read."""

    def __init__(self, session: Session, intake: Intake) -> None:
        self._session, self._intake = session, intake
        limits = session.limits
        self._nodes_max = min(_NODES_MAX, limits.history_nodes, limits.history_points)
        self._has_bounds = True
        self._retry_at, self._pause_seconds = 0.0, _PAUSE_SECONDS_MIN

    async def backfill(self, ends: Mapping[Variable, Change], quiet: Sequence[Variable]) -> None:
        """See `Backfill`."""
        await self._fill(ends.items())
        try:
            for group in batches(quiet, self._nodes_max):
                await self._check_quiet(group)
        except Fault:  # without its history, the server's word on the present value stands
            await self._session.ping()

    async def _check_quiet(self, group: Sequence[Variable]) -> None:
        """Notes a gap where the history shows changes, although the stored value is present.

        It reads backwards, so that one request serves variables whose times are far apart.
        """
        times_us = [
            time_us
            for variable in group
            for time_us in (variable.latest_us, variable.subscribed_us)
        ]
        details = ua.ReadRawModifiedDetails(
            IsReadModified=False,
            StartTime=ua.get_win_epoch(),  # none, since node-opcua mistakes a reversed period
            EndTime=datetime_of(max(times_us) + DAY_US),
            NumValuesPerNode=_LAST_VALUES,
            ReturnBounds=False,
        )
        results = await self._request(details, [(variable, b"") for variable in group])
        cursors = zip(group, (result.ContinuationPoint for result in results), strict=True)
        if unfinished := [(variable, point) for variable, point in cursors if point]:
            with suppress(Fault):  # the next request tells whether the server has failed
                await self._request(details, unfinished, releases=True)
        moved = []
        for variable, result in zip(group, results, strict=True):
            own = _since_stored(variable, result)
            tied = [value for is_later, value in own if not is_later]
            if any(sample != tied[0] for sample in tied):
                self._intake.note_tie(variable, variable.latest_us)
            elif any(is_later and not variable.is_latest(value) for is_later, value in own):
                moved.append(variable)  # perhaps only since the subscription
        nodes = [self._session.node_id(variable.mapping.node) for variable in moved]
        for variable, data in zip(moved, await self._session.read(nodes), strict=True):
            if change_of(variable, data, 0).time_us == variable.latest_us:
                self._intake.note_tie(variable, variable.latest_us)

    async def retry(self, variables: Iterable[Variable]) -> None:
        """Tries the open gaps again, at growing intervals."""
        usable = (
            variable
            for variable in variables
            if variable.phase is not Phase.BEHIND and not variable.has_other_unit
        )
        if not (gaps := [(variable, gap) for variable in usable for gap in variable.open_gaps()]):
            self._retry_at, self._pause_seconds = 0.0, _PAUSE_SECONDS_MIN
        elif time.monotonic() >= self._retry_at:
            await self._fill(gaps)
            await self._intake.commit()
            self._retry_at = time.monotonic() + self._pause_seconds
            self._pause_seconds = min(2 * self._pause_seconds, _PAUSE_SECONDS_MAX)

    async def _fill(self, ends: Iterable[tuple[Variable, Change | Gap]]) -> None:
        stretches = (_Stretch(*end, self._intake, self._session) for end in ends)
        waiting = deque(sorted(stretches, key=lambda stretch: stretch.reached_us))
        while waiting:
            group = self._next_group(waiting)
            try:
                await self._read(group)
            except Fault as fault:
                await self._session.ping()  # after an outage the history is read again
                if fault.status in _TOO_MUCH and len(group) > 1:
                    self._nodes_max = len(group) // 2
                else:
                    for unread in (*group, *waiting):
                        if not unread.is_finished:
                            unread.fail(fault.status)
                    return
            waiting.extendleft(stretch for stretch in reversed(group) if not stretch.is_finished)

    def _next_group(self, waiting: deque[_Stretch]) -> list[_Stretch]:
        group = [waiting.popleft()]
        while waiting and len(group) < self._nodes_max:
            if abs(waiting[0].reached_us - group[0].reached_us) > _SPREAD_US:
                break
            if any(stretch.variable is waiting[0].variable for stretch in group):
                break  # a server may keep one continuation point for a node
            group.append(waiting.popleft())
        for stretch in group:
            stretch.point = b""
        return group

    async def _read(self, group: list[_Stretch]) -> None:
        """Follows one request's continuation points. Some stretches may then need another."""
        start_us = min(stretch.reached_us for stretch in group)
        details = ua.ReadRawModifiedDetails(
            IsReadModified=False,
            StartTime=datetime_of(start_us - start_us % _MILLISECOND_US),
            EndTime=datetime_of(
                max(stretch.end_us for stretch in group) + _MILLISECOND_US
            ),  # left out
            NumValuesPerNode=PAGE_VALUES,
            ReturnBounds=self._has_bounds,
        )
        reading = group
        while reading:
            results = await self._request(details, [stretch.cursor for stretch in reading])
            for stretch, result in zip(reading, results, strict=True):
                if result.StatusCode.is_bad():
                    stretch.point = b""
                    if not self._can_retry(result.StatusCode.value, details, len(group)):
                        stretch.fail(result.StatusCode.value)
                elif not stretch.take(result):
                    stretch.finish()
            await self._intake.commit()
            if unneeded := [
                stretch for stretch in reading if stretch.point and stretch.is_finished
            ]:
                with suppress(Fault):  # the next request tells whether the server has failed
                    await self._request(
                        details, [stretch.cursor for stretch in unneeded], releases=True
                    )
            reading = [stretch for stretch in reading if stretch.point and not stretch.is_finished]

    def _can_retry(self, status: int, details: ua.ReadRawModifiedDetails, count: int) -> bool:
        """Makes the next request one that the server may accept, if there is such a one."""
        if status == StatusCodes.BadBoundNotSupported and details.ReturnBounds:
            self._has_bounds = False
            return True
        if status == StatusCodes.BadNoContinuationPoints and count > 1:
            self._nodes_max = count // 2
            return True
        return False

    async def _request(
        self,
        details: ua.ReadRawModifiedDetails,
        cursors: Sequence[tuple[Variable, bytes]],
        *,
        releases: bool = False,
    ) -> list[ua.HistoryReadResult]:
        request = ua.HistoryReadRequest()
        request.Parameters.HistoryReadDetails = details
        request.Parameters.TimestampsToReturn = ua.TimestampsToReturn.Source
        request.Parameters.ReleaseContinuationPoints = releases
        request.Parameters.NodesToRead = [
            ua.HistoryReadValueId(
                self._session.node_id(variable.mapping.node), ContinuationPoint=point or None
            )
            for variable, point in cursors
        ]
        return await self._session.results(request, ua.HistoryReadResponse, len(cursors))
