"""The units in which a twin's values were recorded. A migration changes the unit, not the past."""

from bisect import bisect_right
from collections import defaultdict
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import replace
from operator import attrgetter
from typing import Final, NamedTuple

from sqlalchemy import func, select

from twinledger.core.inputs.unit_names import unit_named
from twinledger.core.inputs.units import SAME, Conversion, conversion
from twinledger.core.ledger.canonical import INT_MAX
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.mirror.database import schema
from twinledger.mirror.reading.answers import Value
from twinledger.mirror.reading.models import models_of
from twinledger.mirror.reading.sql.old_samples import (
    Need,
    Take,
)
from twinledger.mirror.reading.sql.periods import Numbers, Period
from twinledger.mirror.reading.sql.private.log import Log
from twinledger.mirror.reading.view import View

_TWINS_AT_ONCE: Final = 500


class Era(NamedTuple):
    """A key's unit from one version of a twin on, and the height of that version."""

    version: int
    height: int
    unit: str


def parse_unit(text: str | None) -> str:
    """Returns DTDL's name for a unit or its symbol, and "" for None. Raises BAD_REQUEST."""
    try:
        return "" if text is None else unit_named(text)
    except ValueError as error:
        raise LedgerError(Code.BAD_REQUEST, f"to_unit: {error}") from None


def eras_by_twin(view: View, twin_ids: Sequence[str], key: str) -> dict[str, list[Era]]:
    """Returns the units that twins have had at a key. One that is declared later counts before."""
    change = schema.changes.c
    models = models_of(view)
    query = select(change.twin_id, change.version, change.height, change.text)
    query = query.where(change.key == "model", change.height <= view.height)
    result: defaultdict[str, list[Era]] = defaultdict(list)
    for start in range(0, len(twin_ids), _TWINS_AT_ONCE):
        batch_query = query.where(change.twin_id.in_(twin_ids[start : start + _TWINS_AT_ONCE]))
        for twin_id, version, height, model in view.rows(batch_query.order_by(change.version)):
            eras = result[twin_id]
            unit = models.unit(model, key)
            if eras and not eras[-1].unit:
                eras[-1] = eras[-1]._replace(unit=unit)
            elif not eras or eras[-1].unit != unit:
                eras.append(Era(version, height, unit))
    return dict(result)


def eras_of(view: View, twin_id: str, key: str) -> list[Era]:
    """Returns the units that one twin has had at a key: at least one, which may be empty."""
    eras = eras_by_twin(view, [twin_id], key).get(twin_id)
    return eras or [Era(0, 0, models_of(view).unit(view.twin(twin_id).model, key))]


def as_written(view: View, values: Mapping[str, Value]) -> dict[str, Value]:
    """Replaces the units of twins' present models by those in which their values were written."""
    result = dict(values)
    for key in {value.key for value in values.values() if value.unit}:
        twin_ids = [twin_id for twin_id, value in values.items() if value.unit and value.key == key]
        for twin_id, eras in eras_by_twin(view, twin_ids, key).items():
            value = values[twin_id]
            if len(eras) > 1 and (value.version is not None or value.segment_height):
                unit = unit_at(eras, value.version, value.segment_height)
                result[twin_id] = replace(value, unit=unit)
    return result


def index_at(eras: Sequence[Era], number: int, field: str = "version") -> int:
    """Returns which era a version, or a height, lies in."""
    return max(0, bisect_right(eras, number, key=attrgetter(field)) - 1)


def unit_at(eras: Sequence[Era], version: int | None, segment_height: int = 0) -> str:
    """Returns a value's unit. A private sample has that of the model before its block."""
    if segment_height:
        return eras[index_at(eras, segment_height - 1, "height")].unit
    return eras[index_at(eras, version or 0)].unit


def eras_in(numbers: Numbers, twin_id: str, eras: Sequence[Era], period: Period) -> Sequence[Era]:
    """Returns the eras from the first to the last that has numbers in a period."""
    if len(eras) == 1:
        return eras
    rows, _ = numbers.logged(Need(twin_id, period, Take.ENDS))
    version = rows.table.c.version
    within = period.includes(rows.table.c.time_us)
    query = rows.of(twin_id, func.min(version), func.max(version)).where(within)
    used = [index_at(eras, version) for version in numbers.view.row(query) if version is not None]
    if log := Log.of_numbers(numbers, twin_id):
        used += [index_at(eras, log.model_version(height)) for height in log.heights(period)]
    return eras[min(used) : max(used) + 1] if used else eras[-1:]


def versions_of(eras: Sequence[Era], used: Sequence[Era]) -> range:
    """Returns the versions that lie in the adjacent eras `used`."""
    following = (era.version for era in eras if era.version > used[-1].version)
    return range(0 if used[0] == eras[0] else used[0].version, next(following, INT_MAX))


def own_unit(eras: Sequence[Era], used: Sequence[Era]) -> str:
    """Returns the present unit, unless the last of the used eras cannot be converted to it."""
    last = next((e.unit for e in reversed(used) if e.unit), "")
    present = eras[-1].unit
    return present if present and conversion(last, present) else last


def change_warning(twin_id: str, eras: Sequence[Era], result: str) -> tuple[str, ...]:
    """Returns a warning that ends in `result`, if the eras have several units."""
    names = sorted({era.unit for era in eras} - {""})
    text = f"The models of {twin_id} had the units {' and '.join(names)}: {result}."
    return (text,) if len(names) > 1 else ()


def conversions_to(unit: str, units: Iterable[str], subject: str) -> dict[str, Conversion]:
    """Returns the conversion from each of `units`, or raises UNIT_MISMATCH."""
    result = {}
    for other_unit in units:
        if (change := conversion(other_unit, unit)) is None:
            raise LedgerError(
                Code.UNIT_MISMATCH, f"{subject} has values in {other_unit}, not in {unit}"
            )
        result[other_unit] = change
    return result


def numbers_in(
    unit: str, numbers: Numbers, twin_id: str, used: Sequence[Era]
) -> tuple[Numbers, Conversion]:
    """Returns numbers, and what converts their figures to a unit. Raises UNIT_MISMATCH.

    Numbers of one era stay as they are, so that the ledger's totals serve.
    """
    changes = conversions_to(unit, (era.unit for era in used), twin_id)
    if len(used) == 1:
        return numbers, changes[used[0].unit]
    return replace(numbers, conversions=tuple((e.version, changes[e.unit]) for e in used)), SAME
