"""Fits, screens, packs and sends rows, wherever they wait: in an outbox, or in Kafka.

A rejected transaction stays in a block. To keep those few, the search for the cause asks a node to
simulate each half. But a node may lie, so the ledger has the last word while `Screening` allows it.
"""

import logging
from abc import abstractmethod
from collections import deque
from collections.abc import Callable, Iterable, Iterator, Sequence
from functools import lru_cache, partial
from typing import Final

from twinledger.client import Ledger, Rejected, WritePlan
from twinledger.client.internal.writing import (
    PER_BLOCK,
    SERIES,
    Batch,
    Change,
    Cost,
    Courier,
    Load,
    Room,
    Run,
    check_clock,
    check_not_ahead,
    check_values,
    checked_samples,
    is_violation,
    packed,
    refused_series,
    stretches,
    times_of,
)
from twinledger.connectors.fitting import fitted, model_to_fit
from twinledger.connectors.problems import Problems
from twinledger.connectors.readings import Kind, Row
from twinledger.connectors.screening import Screening
from twinledger.connectors.turns import Group, Turns, by_subject
from twinledger.core.consortium.governance.features import Feature
from twinledger.core.inputs.fitting import Slot
from twinledger.core.inputs.positions import degrees_of, may_hold_position
from twinledger.core.ledger.canonical import Timestamp, decode
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.escapes import path_name
from twinledger.core.ledger.limits import Limits
from twinledger.core.ledger.untrusted import first_few

LEDGER: Final = "the ledger"
"""The subject of problems that hold up all readings."""
_LOGGED_MAX: Final = 1024
QUIET_SECONDS: Final = 60.0
"""How long a series must have been free of rejections for its problem to end."""
DETAILED_MAX: Final = 64
"""Of more refusals in one round only the codes are kept, since each text costs a synced write."""

_logger = logging.getLogger(__name__)


class RowCourier(Courier):
    """Sends rows. Its subclass keeps account of those that are recorded or set aside."""

    _ledger: Ledger
    """The connection of this round."""

    def __init__(
        self,
        problems: Problems,
        one_by_one: bool,
        is_untyped: Callable[[Row], bool],
        declared: frozenset[str],
    ) -> None:
        super().__init__(None, declared)
        self._is_backlog = False
        self._problems = problems
        self._one_by_one = one_by_one
        self._turns = Turns(one_by_one)
        self._is_untyped = is_untyped
        self._screening = Screening()
        self._log_once = lru_cache(_LOGGED_MAX)(partial(_logger.warning, "%s"))
        self._is_searching = False
        """Whether the rest of this group is simulated before it is sent."""
        self._rows: Sequence[Row] = ()
        """The rows of the latest transaction."""

    @abstractmethod
    async def _commit(self, plan: WritePlan, /) -> None:
        """Commits the plan for `_rows`, or raises."""

    @abstractmethod
    async def _set_aside(self, rows: Sequence[Row], error: LedgerError, /) -> None:
        """Keeps rows for a retry, and reports them."""

    @property
    def _limits(self) -> Limits:
        """The limits within which public rows are packed."""
        return self._writer.session.limits

    async def _take_turn(
        self, ledger: Ledger, rows: list[Row], *, is_backlog: bool
    ) -> tuple[list[Row], list[Row], list[Group]]:
        """Sends public rows. Returns the rows with a twin, those without, and the groups sent."""
        has_properties = any(row.kind == Kind.PROPERTY for row in rows)
        unless_late = has_properties and Feature.LATE_VALUES.is_in(
            (await ledger.consortium()).protocol_in_force
        )
        if absent := await self._screening.unlisted(ledger, self._turns.strays(rows)):
            await self._reject_unlisted(absent)
            ids = {row.id for row in absent}
            rows = [row for row in rows if row.id not in ids]
        self._divider.begin_flush()
        groups = self._turns.begin_round(rows, is_backlog=is_backlog)
        for group in groups:
            await self._send_group(ledger, group, unless_late=unless_late)
            for subject in by_subject(group.rows).keys() - self._turns.rejected:
                self._problems.resolve(subject, quiet_seconds=QUIET_SECONDS)
        return rows, absent, groups

    async def _without_leaks(
        self, rows: list[Row], private: Iterable[tuple[str, str]]
    ) -> list[Row]:
        """Sets aside the samples that may be public by an oversight, and returns the other rows."""
        samples = by_subject(row for row in rows if row.kind == Kind.SAMPLE)
        public = {
            (own[0].twin, own[0].name): own
            for own in samples.values()
            if own[0].name not in self._declared
        }
        refused = await refused_series(self._writer.session, public, None, private)
        for series, error in [*refused.items()][:DETAILED_MAX]:
            await self._set_aside(public[series], error)
        if rest := [row for series in [*refused][DETAILED_MAX:] for row in public[series]]:
            detail = "further series have a private name, or are new on twins with private data"
            await self._set_aside(rest, LedgerError(Code.PROPERTY_IS_PRIVATE, detail))
        return [
            row for row in rows if row.kind != Kind.SAMPLE or (row.twin, row.name) not in refused
        ]

    async def _send_group(self, ledger: Ledger, group: Group, *, unless_late: bool) -> None:
        limits = self._limits
        rows = await self._fit_rows(group.rows)
        rows = await self._without_invalid(rows, limits, ledger.now_us)
        self._is_searching = group.is_doubtful
        await self._deliver(deque(_loads(rows, limits, self._one_by_one, unless_late=unless_late)))

    async def _after_rejection(self, load: Load, rejection: Rejected) -> list[Load]:
        # The next round finds which series. It would not find a property with such a name.
        if rejection.code is Code.SERIES_IS_PRIVATE and isinstance(load[0], Batch):
            raise LedgerError(Code.READINGS_DELAYED, "a series has just become private")
        return await super()._after_rejection(load, rejection)

    async def _screen(self, load: Load) -> Load:
        """Sets aside values that may be private, and late ones.

        The ledger would reject them too, but in a block, for every member to read.
        """
        if not load or isinstance(load[0], Batch):
            return load
        reasons, twins = await self._screening.perhaps_private(self._ledger, _rows(load))
        rows = _rows(load := await self._without_late(load, twins))
        for subject, own in by_subject(row for row in rows if row.subject in reasons).items():
            await self._reject(own, reasons[subject])
        self._is_searching |= any(row.kind == Kind.ANSWER for row in rows)
        return [piece for piece, row in zip(load, rows, strict=True) if row.subject not in reasons]

    async def _doubt(self, load: Load, plan: WritePlan) -> Rejected | None:
        """Returns the rejection that one node's simulation shows, unless it is known to be none."""
        try:
            if self._is_searching:
                await self._writer.simulate(plan, None)
        except Rejected as error:
            do_exist = all(row.subject in self._turns.recorded for row in _rows(load))
            is_wrong = do_exist and error.code is Code.TWIN_NOT_FOUND
            # The screening has just found no value late, so only the ledger can say otherwise.
            return None if is_wrong or error.code is Code.VALUE_IS_LATE else error
        except LedgerError:  # this identity may not simulate it, so the ledger decides
            pass
        return None

    async def _send(self, load: Load, plan: WritePlan, doubt: Rejected | None) -> None:
        """If the transaction expires, the next round signs anew, before any later row."""
        plan.check()
        if doubt and self._screening.is_spent:
            raise doubt
        self._rows = _rows(load)
        findings = await self._writer.planner.of_values(
            plan.meant, None, is_backlog=self._is_backlog
        )
        try:
            await self._commit(plan)
        except Rejected as rejection:
            self._is_searching |= rejection.code is not Code.VALUE_IS_LATE
            self._screening.note_outcome(is_rejected=True, was_doubted=bool(doubt))
            raise
        self._screening.note_outcome(is_rejected=False, was_doubted=bool(doubt))
        warnings = {
            (finding.fields["twin"], finding.fields["path"]): finding
            for finding in findings
            if "path" in finding.fields
        }
        for finding in findings:
            if "path" not in finding.fields:
                self._log_once(finding)
        for subject, (row, *_) in by_subject(self._rows if warnings else ()).items():
            section = SERIES if row.kind == Kind.SAMPLE else "reported/"
            if text := warnings.get((row.twin, section + row.name)):
                self._problems.report(subject, LedgerError(Code.TIME_DOUBTFUL, text))

    async def _give_up(self, load: Load, rejection: Rejected) -> None:
        reason = self._with_unlisted_names(load, rejection)
        await self._reject(_rows(load), reason, is_violation(times_of(load), rejection))

    def _with_unlisted_names(self, load: Load, rejection: Rejected) -> LedgerError:
        """Adds the entries that `public` lacks. A node names only the first new part of a path."""
        if rejection.code is not Code.PROPERTY_IS_PRIVATE:
            return rejection
        names = {name for piece in load if isinstance(piece, Change) for name in piece.names}
        unlisted = sorted(map(path_name, names - self._declared))
        if not unlisted:
            return rejection
        detail = f"{rejection.detail}; the option public does not list {first_few(unlisted)}"
        return LedgerError(rejection.code, detail, fields=rejection.fields)

    async def _reject(self, rows: Sequence[Row], error: LedgerError, by_rule: bool = False) -> None:
        await self._set_aside(rows, error)
        for own in by_subject(rows).values():
            self._turns.note_rejected(own[0], is_by_rule=by_rule)

    async def _note_late(self, late: Sequence[tuple[Change, str]]) -> None:
        if not (rows := [change.source for change, _ in late]):
            return
        detail = f"the latest is of {Timestamp(max(row.time_us for row in rows)).isoformat()}"
        await self._set_aside(rows, LedgerError(Code.READING_LATE, detail))

    async def _reject_unlisted(self, rows: Sequence[Row]) -> None:
        """Sets aside the rows of unknown twins. Pausing them would only keep them in the queue."""
        for code, is_property in ((Code.TWIN_NOT_FOUND, False), (Code.PROPERTY_UNSEEN, True)):
            if chosen := [row for row in rows if (row.kind == Kind.PROPERTY) == is_property]:
                await self._set_aside(
                    chosen, LedgerError(code, "one of many that a node does not list")
                )

    async def _fit_rows(self, rows: list[Row]) -> list[Row]:
        """Fits the rows that have a unit or no type, and sets aside those for which that fails."""
        models = self._writer.planner.models
        results = {row.id: row for row in rows}
        subjects = [(own, self._is_untyped(own[0])) for own in by_subject(rows).values()]
        if twin_ids := {
            own[0].twin for own, is_untyped in subjects if await self._needs_look(own, is_untyped)
        }:
            await models.look_up(twin_ids, None, is_thorough=False)
        for of_subject, is_untyped in subjects:
            if own := [row for row in of_subject if is_untyped or row.unit]:
                await self._fit_subject(own, results, is_untyped=is_untyped)
        return [*results.values()]

    async def _needs_look(self, rows: list[Row], is_untyped: bool) -> bool:
        """Returns whether a subject's values depend on a model that a migration may have ended."""
        models = self._writer.planner.models
        first = rows[0]
        if (hint := models.hints.get(first.twin)) is None:
            return is_untyped
        if not any(row.unit for row in rows):
            return is_untyped and models.is_trusted(first.twin)
        # A migration is refused if it changes the unit of a series that has samples.
        has_samples = first.kind == Kind.SAMPLE and first.subject in self._turns.recorded
        model = await models.hinted(hint, None) if has_samples else None
        return not (model and model.unit_of(Slot.SERIES, first.name))

    async def _fit_subject(
        self, rows: list[Row], by_id: dict[int, Row], *, is_untyped: bool
    ) -> None:
        failed = []
        reason = None
        try:
            model = await model_to_fit(self._writer.planner.models, rows)
        except LedgerError as error:
            if error.code not in (Code.TWIN_NOT_FOUND, Code.ACCESS_DENIED):
                raise
            failed = [row for row in rows if row.unit]
            reason = error
        else:
            for row in rows:
                try:
                    by_id[row.id] = fitted(row, model, is_untyped=is_untyped)
                except LedgerError as error:
                    failed.append(row)
                    reason = error
        if failed and reason:
            await self._reject([by_id.pop(row.id) for row in failed], reason)

    async def _without_invalid(self, rows: list[Row], limits: Limits, now_us: int) -> list[Row]:
        """Sets aside the rows that this ledger's limits or time rule out; returns the others."""
        invalid: dict[tuple[str, Code], tuple[LedgerError, list[Row]]] = {}
        checked = set[tuple[str, str]]()
        others = []
        for row in rows:
            try:
                _check(row, limits, now_us, is_first=(row.kind, row.name) not in checked)
            except LedgerError as error:
                invalid.setdefault((row.subject, error.code), (error, []))[1].append(row)
            else:
                checked.add((row.kind, row.name))
                others.append(row)
        for reason, of_subject in invalid.values():
            await self._reject(of_subject, reason)
        return others


def _check(row: Row, limits: Limits, now_us: int, *, is_first: bool) -> None:
    """Raises what the ledger or the SDK's guards would, as far as that needs no state."""
    if degrees_of(row.name) or may_hold_position(row.value):
        check_values({row.name: decode(row.value)})
    if row.kind != Kind.ANSWER:
        check_clock(row.name, row.time_us)
        check_not_ahead(row.name, row.time_us, now_us)
    if row.kind != Kind.SAMPLE:
        if Room.of(limits).share(Cost.of(row.operation(), limits)) > 1:
            raise LedgerError(Code.TOO_LARGE, f"a value of {len(row.value):,} bytes")
    elif is_first or isinstance(decode(row.value), list | dict):
        next(stretches([run_of([row])], limits))


def _rows(load: Load) -> list[Row]:
    return [
        row
        for piece in load
        for row in (piece.sources if isinstance(piece, Batch) else [piece.source])
    ]


def run_of(rows: list[Row]) -> Run:
    """Returns the samples of one series, each with its row as its source."""
    samples = checked_samples([row.time_us for row in rows], [decode(row.value) for row in rows])
    return Run(rows[0].twin, rows[0].name, samples, rows)


def _loads(
    rows: Sequence[Row], limits: Limits, one_by_one: bool, *, unless_late: bool
) -> Iterator[Load]:
    """Packs rows into transactions: first the samples, then properties and answers in order."""
    samples = [row for row in rows if row.kind == Kind.SAMPLE]
    for sample_rows in _without_repetition(samples) if one_by_one else [samples]:
        yield from packed(stretches(map(run_of, by_subject(sample_rows).values()), limits), limits)
    rest = [row for row in rows if row.kind != Kind.SAMPLE]
    items = []
    for row in _in_order_of_time(rest) if unless_late else rest:
        operation = row.operation(unless_late=unless_late)
        subject = "" if row.kind == Kind.ANSWER else row.subject  # each answer stands on its own
        names = row.public_names if row.kind == Kind.PROPERTY else ()
        change = Change([operation], row, subject, names=names)
        items.append((str(row.id), Cost.of(operation, limits), change))
    yield from Room.of(limits, per_block=PER_BLOCK).pack(items)


def _in_order_of_time(rows: Sequence[Row]) -> list[Row]:
    """Sorts each twin's properties, so that none makes the next late. Answers keep their places."""
    by_twin: dict[str, deque[Row]] = {}
    for row in sorted(rows, key=lambda row: row.time_us):
        if row.kind == Kind.PROPERTY:
            by_twin.setdefault(row.twin, deque()).append(row)
    return [by_twin[row.twin].popleft() if row.kind == Kind.PROPERTY else row for row in rows]


def _without_repetition(rows: Iterable[Row]) -> Iterator[list[Row]]:
    """Cuts rows wherever a series would occur for the second time."""
    run: dict[str, Row] = {}
    for row in rows:
        if row.subject in run:
            yield [*run.values()]
            run = {}
        run[row.subject] = row
    yield [*run.values()]
