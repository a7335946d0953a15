"""Queries for who held and who owned a twin's asset, and when. Whoever sees the twin may ask.

The views `v_legs` and `v_ownership` say the same in SQL, and a test compares the two.
"""

from collections import defaultdict
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from enum import StrEnum
from itertools import pairwise
from typing import Any, Final, NamedTuple

from sqlalchemy import Select, or_, select

from twinledger.core.ledger.canonical import INT_MAX, INT_MIN
from twinledger.core.ledger.receipt import EventKind
from twinledger.core.twins.custody import CustodyKind
from twinledger.core.twins.records import Origin
from twinledger.mirror.database import schema
from twinledger.mirror.database.values import origin_of
from twinledger.mirror.reading.answers import Page
from twinledger.mirror.reading.paging import Paging, check_limit, split
from twinledger.mirror.reading.sql.aliases import alias
from twinledger.mirror.reading.sql.id_lists import listed_ids
from twinledger.mirror.reading.sql.periods import Period
from twinledger.mirror.reading.view import View

CREATION: Final = "creation"
_REPORTS: Final = [kind.value for kind in CustodyKind if kind.is_report]
_ENTERING: Final = EventKind.TWIN_HANDED_OVER.value, EventKind.CUSTODY_REPORTED.value
_ENTRY: Final = schema.custody_entries.c
_CHANGE: Final = schema.changes.c


class Holder(StrEnum):
    """The two ways in which a member can have a twin."""

    CUSTODIAN = "custodian"
    OWNER = "owner"


class Tenure(NamedTuple):
    """A time in which one member had a twin. `member` is empty if the mirror does not know it."""

    member: str
    period: Period


@dataclass(frozen=True, slots=True)
class CustodyReport:
    """The owner's word that the custodian has `lost` a thing, or left it `unanswered`."""

    kind: str
    reason: str
    origin: Origin


@dataclass(frozen=True, slots=True)
class Leg:
    """A time in which one member had a twin's thing, and how it got it.

    Attributes:
        from_us: None for the first owner, who also has all earlier times.
        to_us: The excluded end; None while it lasts.
        kind: `creation`, `hand-over`, `sale` or `take-over`, which the giver did not sign. It is
            `lost` or `unanswered` if the twin's first entry is a report.
        entry: The number of the entry that began it; None before the twin's first.
        seen_height: The last block before the receiver signed.
        photo: The name of a file of the twin; `photo_version` is its version at the hand-over.
        container: The twin with which this one went as a part.
        report: The last report during it.
        exact: False if it ended in blocks that the mirror lacks, and so perhaps before `to_us`.
    """

    member: str
    from_us: int | None
    to_us: int | None
    kind: str
    origin: Origin
    entry: int | None = None
    giver: str | None = None
    note: str = ""
    reservation: str = ""
    seen_height: int | None = None
    photo: str | None = None
    photo_version: int | None = None
    container: str | None = None
    report: CustodyReport | None = None
    exact: bool = True


def of_twin(view: View, twin_id: str, *, limit: int = 100, after: str | None = None) -> Page[Leg]:
    """Returns a twin's legs, the present one first. Raises TWIN_NOT_FOUND, also if it is hidden."""
    check_limit(limit)
    paging = Paging.resume(view, after, ("custody", twin_id), int)
    view, twin_id = paging.view, view.twin(twin_id).twin_id
    (below,) = paging.position or (INT_MAX,)
    starts = _starts(view).where(_ENTRY.twin_id == twin_id)
    following = view.row(starts.where(_ENTRY.number >= below).order_by(_ENTRY.number).limit(1))
    earlier = starts.where(_ENTRY.number < below).order_by(_ENTRY.number.desc())
    rows = view.rows(earlier.limit(limit + 1))
    legs = [(row.number, _leg(view, row, later)) for later, row in pairwise([following, *rows])]
    if len(rows) <= limit:  # the owners' legs have the positions 0, -1 and so on
        first = view.row(starts.where(_ENTRY.number == 1))
        owners = [*_owner_legs(_owners(view, [twin_id])[twin_id], first)][::-1]
        legs += [(-index, leg) for index, leg in enumerate(owners) if -index < below]
    listed, last = split(legs, limit, lambda pair: pair[:1])
    return paging.page([leg for _, leg in listed], last)


def reported() -> Select[Any]:
    """Returns a query for the twins whose last entry is a report. It ignores rights."""
    later = alias(schema.custody_entries, "later").c
    is_over = select(later.number).where(
        later.twin_id == _ENTRY.twin_id, later.number > _ENTRY.number
    )
    return select(_ENTRY.twin_id).where(_ENTRY.kind.in_(_REPORTS), ~is_over.exists())


def _starts(view: View) -> Select[Any]:
    """Returns a query for the entries that begin a leg."""
    is_start = or_(_ENTRY.number == 1, _ENTRY.kind.not_in(_REPORTS))
    return select(schema.custody_entries).where(_ENTRY.height <= view.height, is_start)


def _leg(view: View, row: Any, following: Any) -> Leg:
    query = select(schema.custody_entries).where(
        _ENTRY.twin_id == row.twin_id,
        _ENTRY.height <= view.height,
        _ENTRY.number < (following.number if following else INT_MAX),
    )
    is_last = following is not None and following.number == row.number + 1
    last = row if is_last else view.row(query.order_by(_ENTRY.number.desc()).limit(1))
    report = CustodyReport(last.kind, last.note or "", origin_of(last))
    return Leg(
        member=row.receiver,
        from_us=row.since_us,
        to_us=following and following.since_us,
        kind=row.kind,
        origin=origin_of(row),
        entry=row.number,
        giver=row.giver,
        note=row.note or "",
        reservation=row.reservation or "",
        seen_height=row.seen_height,
        photo=row.photo,
        photo_version=row.photo_version,
        container=row.container,
        report=report if last.kind in _REPORTS else None,
    )


def _owners(view: View, twin_ids: Sequence[str]) -> dict[str, list[Any]]:
    update = schema.updates.c
    follows_entry = select(update.version).where(
        update.twin_id == _CHANGE.twin_id,
        update.height == _CHANGE.height,
        update.version < _CHANGE.version,
        update.kind.in_(_ENTERING),
    )
    query = select(schema.changes, follows_entry.exists().label("follows_entry")).where(
        _CHANGE.twin_id.in_(listed_ids(view, twin_ids)),
        _CHANGE.key == "owner",
        _CHANGE.height <= view.height,
    )
    rows = defaultdict[str, list[Any]](list)
    for row in view.rows(query.order_by(_CHANGE.twin_id, _CHANGE.version)):
        rows[row.twin_id].append(row)
    return rows


def _owner_legs(rows: Sequence[Any], first_entry: Any = None) -> Iterator[Leg]:
    """Yields the times of a twin's owners, in order; with its first entry, only those before it.

    A sale counts from its stated time, but not before the previous sale or after its own block.
    """
    leg = None
    end_us = first_entry and first_entry.since_us
    for row in rows:
        from_us = None if row.version == 1 else min(row.time_us, row.block_time_us)
        if leg is not None and from_us is not None:
            from_us = max(from_us, INT_MIN if leg.from_us is None else leg.from_us)
            if row.copied_at_height is not None:
                leg = replace(leg, exact=bool(first_entry and first_entry.giver == leg.member))
        if from_us is not None and first_entry and not _is_before(row, from_us, first_entry):
            break
        if leg is not None:
            yield replace(leg, to_us=from_us)
        kind = CREATION if row.version == 1 else CustodyKind.SALE.value
        leg = Leg(row.text, from_us, end_us, kind, origin_of(row))
    if leg is not None:
        yield leg


def _is_before(sale: Any, from_us: int, entry: Any) -> bool:
    """A sale after a twin's first entry moved no thing by itself, whatever time it states."""
    position = sale.height, sale.transaction_index or 0
    is_earlier = position <= (entry.height, entry.transaction_index) and not sale.follows_entry
    return bool(from_us < entry.since_us and is_earlier)


def tenures(view: View, twin_ids: Sequence[str], holder: Holder) -> dict[str, list[Tenure]]:
    """Returns for each twin who had it at every time, in order. It ignores rights."""
    owners = _owners(view, twin_ids)
    entries = defaultdict[str, list[Any]](list)
    if holder is Holder.CUSTODIAN:
        names = ("twin_id", "giver", "receiver", "since_us", "height", "transaction_index")
        query = _starts(view).with_only_columns(*(_ENTRY[name] for name in names))
        query = query.where(_ENTRY.twin_id.in_(listed_ids(view, twin_ids)))
        for row in view.rows(query.order_by(_ENTRY.twin_id, _ENTRY.number)):
            entries[row.twin_id].append(row)
    return {twin_id: _tenures(owners[twin_id], entries[twin_id]) for twin_id in twin_ids}


def _tenures(owners: Sequence[Any], entries: Sequence[Any]) -> list[Tenure]:
    legs = _owner_legs(owners, entries[0] if entries else None)
    starts = [(INT_MIN, "")]
    starts += [
        (INT_MIN if leg.from_us is None else leg.from_us, leg.member * leg.exact) for leg in legs
    ]
    starts += [(entry.since_us, entry.receiver) for entry in entries]
    result = list[Tenure]()
    for (from_us, member), (to_us, _) in pairwise([*starts, (INT_MAX, "")]):
        if from_us < to_us:
            is_same = bool(result) and result[-1].member == member
            start_us = result.pop().period.from_us if is_same else from_us
            result.append(Tenure(member, Period(start_us, to_us)))
    return result


def custodian_at(view: View, twin_id: str, time_us: int) -> str:
    """Returns who had a twin at a time; empty if the mirror does not know. It ignores rights."""
    all_tenures = tenures(view, [twin_id], Holder.CUSTODIAN)[twin_id]
    return next(
        (tenure.member for tenure in all_tenures if time_us < tenure.period.to_us),
        all_tenures[-1].member,
    )
