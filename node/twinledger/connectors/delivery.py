"""Moves rows from the file to the ledger, one transaction at a time.

Each transaction is signed, stored, sent, and then removed from the file with its outcome. Whoever
starts here, after a crash or a lost connection, first settles the stored one.

A rejected transaction stays in a block. To keep those few, the search for the cause asks a node to
simulate each half. But a node may lie, so the ledger has the last word while `Screening` allows it.
"""

import logging
from collections import deque
from collections.abc import Awaitable, Callable, Iterable, Iterator, Sequence
from contextlib import suppress
from functools import lru_cache, partial
from itertools import islice
from typing import Any, Final, NamedTuple, Protocol, TypeVar

from twinledger.client import Expired, Ledger, Rejected, Samples
from twinledger.client.connection.warning import redirected, warn
from twinledger.client.delivery import recording
from twinledger.client.delivery.dividing import Divider, Part, Series, is_violation
from twinledger.client.delivery.recording import PER_BLOCK
from twinledger.client.ledger import session_of, writer_of
from twinledger.client.operations import Operation
from twinledger.client.plans.times import SERIES
from twinledger.client.samples import check_not_ahead
from twinledger.client.sending.packing import Cost, Room
from twinledger.connectors.lateness import in_order_of_time, keeps_newer, late_rows
from twinledger.connectors.outcomes import settle
from twinledger.connectors.problems import Problems
from twinledger.connectors.readings import Kind, Row
from twinledger.connectors.screening import Screening
from twinledger.connectors.store import Pending, Store
from twinledger.connectors.turns import Group, Turns, by_subject, in_order, in_step
from twinledger.connectors.units import ModelUnits, converted
from twinledger.inputs.positions import check_positions
from twinledger.ledger.canonical import Timestamp, decode, encode
from twinledger.ledger.errors import Code, LedgerError
from twinledger.ledger.limits import Limits

_Result = TypeVar("_Result")

LEDGER: Final = "the ledger"
"""The subject of problems that hold up all readings."""
_ROUND_ROWS_MAX: Final = 20_000
_ROUND_BYTES_MAX: Final = 8 * 2**20
_LOGGED_MAX: Final = 1024
_QUIET_SECONDS: Final = 60.0
"""How long a series must have been free of rejections for its problem to end."""
_REJECTED: Final = "rejected readings"

_logger = logging.getLogger(__name__)


class OnDisk(Protocol):
    """Runs a method of the store in the store's thread."""

    def __call__(self, method: Callable[..., _Result], /, *arguments: Any) -> Awaitable[_Result]:
        """Returns the method's result."""


class _Load(NamedTuple):
    """The content of one transaction."""

    rows: list[Row]
    operations: list[Operation]


class Delivery:
    """Sends the rows of one store. It keeps nothing in memory that a crash may not lose."""

    def __init__(self, store: Store, on_disk: OnDisk, problems: Problems, one_by_one: bool) -> None:
        self._store = store
        self._on_disk = on_disk
        self._problems = problems
        self._one_by_one = one_by_one
        self._turns, self._divider = Turns(one_by_one), Divider()
        self._units, self._screening = ModelUnits(), Screening()
        self._log_once = lru_cache(_LOGGED_MAX)(partial(_logger.warning, "%s"))
        self._unless_late = False
        """Whether this round asks the ledger to keep newer values."""
        self._height = 0
        """A certified height. Whatever is signed now can only be in a later block."""

    def end_pauses(self) -> None:
        """Has the next round try the paused series too."""
        self._turns.end_pauses()

    async def send_round(self, ledger: Ledger) -> bool:
        """Sends the oldest rows, and returns whether more may be due at once.

        Raises:
            LedgerError: the ledger or the disk takes nothing now. It is safe to call again.
        """
        with redirected(self._log_once):  # as an error, a warning would stop the readings
            return await self._send_round(ledger)

    async def _send_round(self, ledger: Ledger) -> bool:
        self._height = self._height or (await ledger.head()).header.height
        if pending := await self._on_disk(self._store.pending):
            await self._settle(ledger, pending)
        if await self._on_disk(self._store.requeue):
            self._units.forget()
            self._problems.resolve(_REJECTED)
            self.end_pauses()
        rows, is_backlog = await self._due_rows()
        if rows:
            # Else a twin or a right from just before the reading would count as missing.
            await ledger.linearize()
        self._unless_late = await keeps_newer(ledger, rows)
        if absent := await self._screening.unlisted(ledger, self._turns.strays(rows)):
            await self._reject_unlisted(absent)
            ids = {row.id for row in absent}
            rows = [row for row in rows if row.id not in ids]
        self._divider.begin_flush()
        groups = self._turns.begin_round(rows)
        for group in groups:
            await self._send(ledger, group)
            for subject in by_subject(group.rows).keys() - self._turns.rejected:
                self._problems.resolve(subject, quiet_seconds=_QUIET_SECONDS)
        return is_backlog or sum(len(group.rows) for group in groups) < len(rows)

    async def _due_rows(self) -> tuple[list[Row], bool]:
        """Returns the oldest rows, and whether more wait. Then each known subject gets a share."""
        paused, limits = self._turns.paused(), (_ROUND_ROWS_MAX, _ROUND_BYTES_MAX)
        rows = await self._on_disk(self._store.oldest, *limits, paused)
        if len(rows) < _ROUND_ROWS_MAX and sum(row.size for row in rows) < _ROUND_BYTES_MAX:
            return rows, False
        known = [subject for subject in self._turns.recorded if subject not in paused]
        rows = in_order(rows + await self._on_disk(self._store.shares, *limits, known))
        last = {
            subject: own[-1].id
            for subject, own in by_subject(rows).items()
            if own[0].kind == Kind.SAMPLE and subject in self._turns.recorded
        }
        return in_step(rows, await self._on_disk(self._store.following, last)), True

    async def _send(self, ledger: Ledger, group: Group) -> None:
        """Sends rows, and halves each rejected transaction until the cause is left alone."""
        limits = session_of(ledger).limits
        rows = await self._in_model_units(ledger, group.rows)
        rows = await self._without_invalid(rows, limits, ledger.now_us)
        loads_of = partial(_loads, limits=limits, unless_late=self._unless_late)
        loads = deque(loads_of(rows, one_by_one=self._one_by_one))
        is_searching = group.is_doubtful
        while loads:
            load = loads.popleft()
            if len(public := await self._screened(ledger, load.rows)) < len(load.rows):
                loads.extendleft(reversed([*loads_of(public)]))
                continue
            if not (parts := _sliced(load.rows, self._divider.before(_times(load.rows)))):
                is_searching |= any(row.kind == Kind.ANSWER for row in load.rows)
                parts, is_rejected = await self._send_load(ledger, load, simulates=is_searching)
                is_searching |= is_rejected
            loads.extendleft(reversed([each for part in parts for each in loads_of(part)]))

    async def _send_load(
        self, ledger: Ledger, load: _Load, *, simulates: bool
    ) -> tuple[list[list[Row]], bool]:
        """Returns the parts that are still to be sent, and whether a search has begun."""
        doubt = await self._simulate(ledger, load) if simulates else None
        if doubt and doubt.code is Code.VALUE_IS_LATE:
            doubt = None  # a late reading is discarded, so one node's word is not enough
        # A twin that the identity may write but not read is absent in every simulation.
        if doubt and doubt.code is not Code.TWIN_NOT_FOUND and (parts := self._parts(load, doubt)):
            return parts, False
        is_believed = doubt and self._screening.is_spent
        rejection = doubt if is_believed else await self._commit(ledger, load, doubt)
        if rejection is None:
            self._divider.note_recorded({row.twin for row in load.rows})
            return [], False
        if rejection.code is Code.VALUE_IS_LATE:  # the next screening finds any others
            await self._discard([load.rows.pop(rejection.receipt.failed_operation or 0)])
            return [load.rows], False
        if not (parts := self._parts(load, rejection)):
            await self._reject(load.rows, rejection)
        return parts, True

    def _parts(self, load: _Load, rejection: Rejected) -> list[list[Row]]:
        """Divides a rejected load if a part of it may be sound. Each answer stands on its own."""
        rows = load.rows
        if times := _times(rows):
            return _sliced(rows, self._divider.after(times, rejection))
        is_apart = rows[0].kind == Kind.ANSWER or len(by_subject(rows)) > 1
        is_apart |= rejection.code is Code.RULE_TOO_COSTLY
        if len(rows) > 1 and (is_apart or self._divider.goes_on(rows[0].subject, rejection.code)):
            return _halves(rows)
        return []

    async def _simulate(self, ledger: Ledger, load: _Load) -> Rejected | None:
        """Returns the rejection that one node's simulation shows, unless it is known to be none."""
        with suppress(LedgerError):  # this identity may not simulate it, so the ledger decides
            try:
                writer = writer_of(ledger)
                await writer.simulate(await writer.planner.fit(load.operations, None), None)
            except Rejected as error:
                do_exist = all(row.subject in self._turns.recorded for row in load.rows)
                return None if do_exist and error.code is Code.TWIN_NOT_FOUND else error
        return None

    async def _commit(self, ledger: Ledger, load: _Load, doubt: Rejected | None) -> Rejected | None:
        """Signs, stores and sends a transaction, and returns its rejection, if any."""

        async def attempt(operations: Sequence[Operation]) -> None:
            pending = Pending(ledger.sign(*operations), self._height, load.rows)
            await self._on_disk(self._store.begin, pending)
            if failure := await self._settle(ledger, pending):
                raise failure  # if it has expired, the next round signs anew, before any later row

        writer, rejection = writer_of(ledger), None
        warn(await writer.planner.consequences(load.operations, None))
        warnings = await writer.planner.time_checks.warnings(load.operations, None)
        try:
            await writer.send(await writer.planner.fit(load.operations, None), attempt, None)
        except Rejected as error:
            rejection = error
        else:
            for subject, (row, *_) in by_subject(load.rows if warnings else ()).items():
                section = SERIES if row.kind == Kind.SAMPLE else "reported/"
                if text := warnings.get((row.twin, section + row.name)):
                    self._problems.report(subject, LedgerError(Code.TIME_DOUBTFUL, text))
        self._screening.note_outcome(is_rejected=rejection is not None, was_doubted=bool(doubt))
        return rejection

    async def _settle(self, ledger: Ledger, pending: Pending) -> Rejected | Expired | None:
        """Stores the outcome of the pending transaction, and returns why it had no effect."""
        failure = None
        try:
            self._height = await settle(ledger, pending)
        except (Rejected, Expired) as error:
            failure = error
            await self._on_disk(self._store.abandon)
        except LedgerError as error:
            if error.code is not Code.READING_UNCERTAIN:
                raise
            await self._reject(pending.rows, error)
        else:
            await self._on_disk(self._store.finish, pending.rows)
            self._turns.note_recorded(pending.rows)
        self._problems.resolve(LEDGER)
        return failure

    async def _reject(self, rows: Sequence[Row], error: LedgerError) -> None:
        await self._set_aside(rows, error)
        is_by_rule = is_violation(_times(rows), error)
        for own in by_subject(rows).values():
            self._turns.note_rejected(own[0], is_by_rule=is_by_rule)

    async def _discard(self, late: Sequence[Row]) -> None:
        await self._on_disk(self._store.discard, late)
        for subject, own in by_subject(late).items():
            detail = f"the latest is of {Timestamp(own[-1].time_us).isoformat()}"
            self._problems.report(subject, LedgerError(Code.READING_LATE, detail), len(own))

    async def _reject_unlisted(self, rows: Sequence[Row]) -> None:
        """Pauses nothing: that would only keep an inventor's readings in the queue."""
        for code, is_property in ((Code.TWIN_NOT_FOUND, False), (Code.PROPERTY_UNSEEN, True)):
            if chosen := [row for row in rows if (row.kind == Kind.PROPERTY) == is_property]:
                await self._set_aside(
                    chosen, LedgerError(code, "one of many that a node does not list")
                )

    async def _set_aside(self, rows: Sequence[Row], error: LedgerError) -> None:
        discarded = self._store.status.discarded
        await self._on_disk(self._store.reject, rows, error)
        for subject, of_subject in by_subject(rows).items():
            self._problems.report(subject, error, len(of_subject))
        if count := self._store.status.discarded - discarded:
            self._problems.report(_REJECTED, LedgerError(Code.READINGS_DISCARDED), count)

    async def _in_model_units(self, ledger: Ledger, rows: list[Row]) -> list[Row]:
        """Converts the rows that have a unit, and sets aside those for which that fails."""
        results: dict[int, Row] = {}
        for of_subject in by_subject(row for row in rows if row.unit).values():
            failed, reason = [], None
            try:
                unit = await self._units.unit(ledger, of_subject[0].twin, of_subject[0].name)
            except LedgerError as error:
                if error.code not in (Code.TWIN_NOT_FOUND, Code.ACCESS_DENIED):
                    raise
                await self._reject(of_subject, error)
                continue
            for row in of_subject:
                try:
                    value = converted(decode(row.value), row.unit, unit)
                except LedgerError as error:
                    failed.append(row)
                    reason = error
                else:
                    results[row.id] = row._replace(value=encode(value))
            if reason is not None:
                await self._reject(failed, reason)
        return [results.get(row.id, row) for row in rows if not row.unit or row.id in results]

    async def _without_invalid(self, rows: list[Row], limits: Limits, now_us: int) -> list[Row]:
        """Sets aside the rows that this ledger's limits or time rule out; returns the others."""
        invalid: dict[tuple[str, Code], tuple[LedgerError, list[Row]]] = {}
        checked, others = set[str](), []
        for row in rows:
            try:
                _check(row, limits, now_us, is_first=row.subject not in checked)
            except LedgerError as error:
                invalid.setdefault((row.subject, error.code), (error, []))[1].append(row)
            else:
                checked.add(row.subject)
                others.append(row)
        for reason, of_subject in invalid.values():
            await self._reject(of_subject, reason)
        return others

    async def _screened(self, ledger: Ledger, rows: list[Row]) -> list[Row]:
        """Sets aside values that may be private, discards late ones, and returns the other rows.

        The ledger would reject them too, but in a block, for every member to read.
        """
        reasons, twins = await self._screening.perhaps_private(ledger, rows)
        if self._unless_late and (late := late_rows(rows, twins)):
            await self._discard(late)
            ids = {row.id for row in late}
            rows = [row for row in rows if row.id not in ids]
        if not reasons:
            return rows
        for subject, of_subject in by_subject(rows).items():
            if subject in reasons:
                await self._reject(of_subject, reasons[subject])
        return [row for row in rows if row.subject not in reasons]


def _check(row: Row, limits: Limits, now_us: int, *, is_first: bool) -> None:
    """Raises what the ledger or the SDK's guards would, as far as that needs no state."""
    if b"coordinates" in row.value:
        check_positions(decode(row.value))
    if row.kind != Kind.ANSWER:
        check_not_ahead(row.name, row.time_us, now_us)
    if row.kind != Kind.SAMPLE:
        if Room.of(limits).share(Cost.of(row.operation(), limits)) > 1:
            raise LedgerError(Code.TOO_LARGE, f"a value of {len(row.value):,} bytes")
    elif is_first or isinstance(decode(row.value), list | dict):
        recording.pack({row.twin: {row.name: _samples([row])}}, limits)


def _by_series(rows: Iterable[Row]) -> dict[Series, list[Row]]:
    groups = by_subject(row for row in rows if row.kind == Kind.SAMPLE).values()
    return {(own[0].twin, own[0].name): own for own in groups}


def _times(rows: Iterable[Row]) -> dict[Series, list[int]]:
    return {series: [row.time_us for row in own] for series, own in _by_series(rows).items()}


def _sliced(rows: Sequence[Row], parts: Sequence[Part]) -> list[list[Row]]:
    own = _by_series(rows) if parts else {}
    return [[row for it, chosen in part.items() for row in own[it][chosen]] for part in parts]


def _halves(rows: Sequence[Row]) -> list[list[Row]]:
    """Divides the subjects, or else the rows of the only one."""
    groups = [*by_subject(rows).values()]
    if len(groups) == 1:
        groups = [[row] for row in rows]
    halves = groups[: len(groups) // 2], groups[len(groups) // 2 :]
    return [in_order(row for each in half for row in each) for half in halves]


def _samples(rows: Sequence[Row]) -> Samples:
    samples = Samples()  # they were checked before they were stored
    samples.times_us += [row.time_us for row in rows]
    samples.values += [decode(row.value) for row in rows]
    return samples


def _loads(
    rows: Sequence[Row], limits: Limits, one_by_one: bool = False, *, unless_late: bool = False
) -> Iterator[_Load]:
    """Packs rows into transactions: first the samples, then properties and answers in order."""
    samples = [row for row in rows if row.kind == Kind.SAMPLE]
    for run in _runs_without_repetition(samples) if one_by_one else [samples]:
        yield from _sample_loads(run, limits)
    rest = [row for row in rows if row.kind != Kind.SAMPLE]
    rest = in_order_of_time(rest) if unless_late else rest
    others = [(row, row.operation(unless_late=unless_late)) for row in rest]
    items = ((str(row.id), Cost.of(each, limits), (row, each)) for row, each in others)
    for packed in Room.of(limits, per_block=PER_BLOCK).pack(items):
        yield _Load([row for row, _ in packed], [each for _, each in packed])


def _runs_without_repetition(rows: Iterable[Row]) -> Iterator[list[Row]]:
    """Cuts rows wherever a series would occur for the second time."""
    run: dict[str, Row] = {}
    for row in rows:
        if row.subject in run:
            yield [*run.values()]
            run = {}
        run[row.subject] = row
    yield [*run.values()]


def _sample_loads(rows: Sequence[Row], limits: Limits) -> Iterator[_Load]:
    samples: dict[str, dict[str, Samples]] = {}
    unpacked = {}
    for of_series in by_subject(rows).values():
        twin, name = of_series[0].twin, of_series[0].name
        samples.setdefault(twin, {})[name] = _samples(of_series)
        unpacked[twin, name] = iter(of_series)
    for batches in recording.pack(samples, limits):
        packed = [
            row
            for batch in batches
            for row in islice(unpacked[batch.twin_id, batch.message.series], len(batch.samples))
        ]
        yield _Load(packed, recording.operations_of(batches))
