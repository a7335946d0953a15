"""Adds names, units and corrected values to public and private rows."""

from collections import defaultdict
from collections.abc import Callable, Iterable, Sequence
from functools import cache
from typing import Any, Final

import pyarrow as pa
from sqlalchemy import Connection, select

from twinledger.core.twins.models import ModelRecord, describing, model_key
from twinledger.core.twins.models.records import CHECKED_PREFIX
from twinledger.mirror.database import schema
from twinledger.mirror.database.state import StoredState
from twinledger.mirror.lake.keeping.rows import pc
from twinledger.v1.model_pb2 import Model

ADDRESS: Final = ("slot", "time_us", "segment", "position")
_VALUE: Final = ("type", "number", "text", "json")
_TWINS_AT_ONCE: Final = 500


class _Models(dict[str, Model]):
    def __init__(self, connection: Connection) -> None:
        self._state = StoredState(connection)

    def __missing__(self, model_id: str) -> Model:
        raw = self._state.get(model_key(model_id)) if model_id.startswith(CHECKED_PREFIX) else None
        return Model() if raw is None else ModelRecord.decode(raw).model


def labels(
    connection: Connection,
    slots: Any,
    name_of: Callable[[int], tuple[str, str]],
    clock: str,
    moments: Any,
) -> list[Any]:
    """Returns the columns twin, series and unit for a column of slots, as dictionary arrays.

    The unit is that of the twin's model before each row's moment: a "version" or a "height".
    """
    coded = pc.dictionary_encode(slots.combine_chunks())
    names = list(map(name_of, coded.dictionary.to_pylist()))
    eras = _eras(connection, names, clock)

    units = spread([era[0][1] for era in eras], coded)
    for number in range(1, max(map(len, eras), default=0)):
        starts, later = zip(*(era[min(number, len(era) - 1)] for era in eras), strict=True)
        has_begun = pc.less(pa.array(starts, pa.int64()).take(coded.indices), moments)
        choices = (column.dictionary_decode() for column in (spread(later, coded), units))
        units = pc.if_else(has_begun, *choices).dictionary_encode()
    return [*(spread([name[part] for name in names], coded) for part in (0, 1)), units]


def spread(texts: Iterable[str | None], coded: Any) -> Any:
    """Returns a dictionary array like another, given a text for each entry of its dictionary."""
    return pa.array(texts, pa.string()).dictionary_encode().take(coded.indices)


def _eras(
    connection: Connection, names: Sequence[tuple[str, str]], clock: str
) -> list[list[tuple[int, str | None]]]:
    """Returns for each series its units, with the moment after which each counts."""
    change = schema.changes.c
    twins = sorted({twin for twin, _ in names})
    query = select(change.twin_id, change[clock], change.text).where(change.key == "model")
    history = defaultdict[str, list[tuple[int, str]]](list)
    for start in range(0, len(twins), _TWINS_AT_ONCE):
        batch_query = query.where(change.twin_id.in_(twins[start : start + _TWINS_AT_ONCE]))
        for twin, moment, model in connection.execute(batch_query.order_by(change.version)):
            history[twin].append((moment, model))
    models = _Models(connection)
    parts = cache(lambda model: {part.path: part for part in describing.all_parts(model, models)})
    unit = cache(lambda model, series: describing.unit_at(parts(model), series) or None)
    return [
        [(moment, unit(model, series)) for moment, model in history[twin]] or [(0, None)]
        for twin, series in names
    ]


def corrected(samples: pa.Table, corrections: pa.Table) -> pa.Table:
    """Returns `samples` with `corrections` applied. The last correction of a sample counts."""
    corrections = corrections.filter(pc.is_in(corrections["slot"], pc.unique(samples["slot"])))
    if not len(corrections):
        return samples
    newest_first = corrections[::-1]
    changes = newest_first.take(pc.index_in(_addresses(samples), _addresses(newest_first)))
    is_changed = pc.is_valid(changes["slot"])
    for name, source in (*zip(_VALUE, _VALUE, strict=True), ("corrected_height", "height")):
        column = pc.if_else(is_changed, changes[source], samples[name])
        samples = samples.set_column(samples.column_names.index(name), name, column)
    return samples.filter(pc.invert(pc.fill_null(changes["withdrawn"], False)))


def _addresses(table: pa.Table) -> Any:
    texts = (table[name].cast(pa.string()) for name in ADDRESS)
    return pc.binary_join_element_wise(*texts, " ").combine_chunks()
