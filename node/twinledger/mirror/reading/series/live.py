"""What new blocks added to the private series of some twins, for live streams."""

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, field
from typing import Any, Final

from twinledger.client import Cursor
from twinledger.ledger.canonical import CanonicalValue
from twinledger.ledger.errors import Code, LedgerError
from twinledger.ledger.json_form import record_to_json, value_to_json
from twinledger.ledger.limits import DAY_US
from twinledger.mirror.database import values
from twinledger.mirror.reading.answers import SERIES_PREFIX
from twinledger.mirror.reading.series import corrections
from twinledger.mirror.reading.series.corrections import CorrectedSample
from twinledger.mirror.reading.sql import bindings
from twinledger.mirror.reading.sql.bindings import Bound
from twinledger.mirror.reading.sql.periods import ALWAYS
from twinledger.mirror.reading.sql.private import changes, gaps, log
from twinledger.mirror.reading.view import View
from twinledger.mirror.reading.warnings import some_of
from twinledger.proofs.series.gaps import Gap
from twinledger.queries.updates import WHOLE_BLOCK
from twinledger.twins.private.keys import SERIES_SHIFT
from twinledger.twins.records import Origin

ROWS_MAX = 200_000
"""The most samples, and the most corrections, of one batch and so of one block."""
_TOO_MANY: Final = "one block has too many private samples of these twins; watch fewer"


@dataclass(frozen=True, slots=True)
class PrivateUpdate:
    """What one transaction added to a private series.

    Attributes:
        times_us: The times of the new samples.
        values: Their values, as they were recorded.
        gaps: Its parts that were refused or have not arrived. The stream never sends them later.
    """

    twin_id: str
    series: str
    origin: Origin
    times_us: list[int] = field(default_factory=list)
    values: list[CanonicalValue] = field(default_factory=list)
    corrections: list[CorrectedSample] = field(default_factory=list)
    gaps: list[Gap] = field(default_factory=list)

    def to_json(self) -> Any:
        """Returns its JSON form, in which the values keep their types."""
        return record_to_json(self, values=value_to_json(self.values))


def warnings(view: View, twin_ids: Sequence[str], *, is_wanted: bool) -> Iterator[str]:
    """Yields which private series a stream of some twins, or of all, leaves out."""
    series = [each for twin_id in twin_ids for each in bindings.of_twin(view, twin_id)]
    if is_wanted:
        _require_lake(view, series)
    if not is_wanted and (series if twin_ids else view.has_private_series):
        yield "Private samples are left out. Their readers get them with twin= and private=true."
    elif closed := {f"{each.key} of {each.twin_id}" for each in series if each.hidden}:
        yield f"Private samples that are for other readers are left out: {some_of(closed)}."


def readable_slots(view: View, series: Iterable[tuple[str, str]]) -> set[int]:
    """Returns what the reader may read of some twins' keys. It shrinks with each loss."""
    return {*bindings.slots_of(filter(None, (bindings.find(view, *each) for each in series)))}


def _require_lake(view: View, series: Sequence[Bound]) -> None:
    if any(bindings.needs_extra(view, each.bindings) for each in series):
        raise gaps.extra_needed()


def after(
    view: View, twin_ids: Sequence[str], start: Cursor, end: Cursor
) -> tuple[list[PrivateUpdate], Cursor]:
    """Returns the updates after one cursor up to another, or up to an earlier one, and that cursor.

    Raises:
        LedgerError: ANSWER_TOO_LARGE or MISSING_EXTRA.
    """
    every = [it for each in {*twin_ids} for it in bindings.of_twin(view, each)]
    _require_lake(view, every)
    if not (series := [each for each in every if each.readable]):
        return [], end
    previous = start.height if start.index == WHOLE_BLOCK else start.height - 1
    height = min(end.height, view.lake.height)
    if height <= previous:
        return [], start
    while (updates := _of_blocks(view.at(height), series, previous)) is None:
        if (height := (previous + height) // 2) == previous:
            raise LedgerError(Code.ANSWER_TOO_LARGE, _TOO_MANY)
    end = min(end, Cursor(height, WHOLE_BLOCK))
    return [it for it in updates if start < Cursor(it.origin.height, it.origin.index) <= end], end


def _of_blocks(view: View, series: list[Bound], previous: int) -> list[PrivateUpdate] | None:
    """Returns the updates after a height and up to the view's; None if they are too many."""
    rows = log.recorded_after(view, series, previous, ROWS_MAX + 1)
    changed = changes.newest(view, series, ALWAYS, None, ROWS_MAX + 1, after_height=previous)
    if max(len(rows), len(changed)) > ROWS_MAX:
        return None
    by_number, updates = {it.number: it for it in series}, dict[tuple[int, ...], PrivateUpdate]()

    def update(bound: Bound, origin: Origin) -> PrivateUpdate:
        if (key := (origin.height, origin.index, bound.number)) not in updates:
            updates[key] = PrivateUpdate(
                bound.twin_id, bound.key.removeprefix(SERIES_PREFIX), origin
            )
        return updates[key]

    for row in rows:
        origin = view.lake.origin(row.slot, row.time_us, row.segment)
        own = update(by_number[row.slot >> SERIES_SHIFT], origin)
        own.times_us.append(row.time_us)
        own.values.append(values.sample_of(row.number, row.json))
    for _, each in reversed(changed):
        update(each.series, each.origin).corrections.append(corrections.of_private(view, each))
    for bound, origin, gap in gaps.omitted(view, series, range(previous + 1, view.height + 1)):
        update(bound, origin).gaps.append(gap)
    doubted = {it: gaps.doubted_days(view, by_number[it]) for it in {key[2] for key in updates}}
    for (*_, number), own in updates.items():
        if doubted[number]:
            days = {it // DAY_US for it in (*own.times_us, *(c.time_us for c in own.corrections))}
            own.gaps.extend(it for it in doubted[number] if it.from_us // DAY_US in days)
    return [updates[key] for key in sorted(updates)]
