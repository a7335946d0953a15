"""The properties and series that a rule reads for one twin. It ignores access rules."""

from collections.abc import Iterable
from dataclasses import dataclass, field
from functools import partial
from typing import Any, Final, NamedTuple

from twinledger.core.inputs.units import SAME, Conversion, conversion
from twinledger.core.ledger.canonical import INT_MAX
from twinledger.core.ledger.errors import Code, suppress_codes
from twinledger.core.twins.models.records import find_model
from twinledger.core.twins.numbers import double_if_equal
from twinledger.core.twins.rules.expressions import RELATED, related_path
from twinledger.mirror.database.bulk import all_rows
from twinledger.mirror.episodes.conditions import Condition
from twinledger.mirror.episodes.losses import (
    Overhang,
    lost_overhangs,
    lost_periods,
    reopened_periods,
)
from twinledger.mirror.episodes.pieces import END_US, State
from twinledger.mirror.episodes.scanner import Reading, Unreadable
from twinledger.mirror.reading.answers import RELATIONSHIP_PREFIX, SERIES_PREFIX, is_series
from twinledger.mirror.reading.models import models_of
from twinledger.mirror.reading.series.past_values import keys_below, keys_holding
from twinledger.mirror.reading.sql import bindings
from twinledger.mirror.reading.sql.bindings import ReadableSeries
from twinledger.mirror.reading.sql.periods import Period
from twinledger.mirror.reading.view import View

TARGETS_MAX: Final = 32
"""The targets that one relationship may have had, and the parts of one property."""
SOURCES_MAX: Final = 256
PRUNED: Final = "the mirror lacks older blocks"
_OTHER_UNIT: Final = Unreadable(State.FAILED, "a value cannot be converted to the rule's unit")


class Era(NamedTuple):
    """How values are converted from a twin's version and height on; None if they cannot be."""

    version: int
    height: int
    conversion: Conversion | None


@dataclass(frozen=True, slots=True, eq=False)
class Source:
    """One column of a `Scanner`.

    Attributes:
        unit: The rule's unit for it.
        eras: Empty if it always had that unit.
        is_double: Whether the model makes doubles of its ints.
        private: Its private part.
        lost: The periods of that part which the view cannot have, each with the reason.
        overhangs: The time after those that the mirror has lost, where they may have had samples.
        reopened: The erased periods that a later binding has. They are not among the `lost`.
    """

    column: str
    twin_id: str
    key: str
    unit: str = ""
    eras: tuple[Era, ...] = ()
    is_double: bool = False
    private: ReadableSeries | None = None
    lost: tuple[tuple[int, int, str], ...] = ()
    overhangs: tuple[Overhang, ...] = ()
    reopened: tuple[Period, ...] = ()

    def reading(self, time_us: int, value: Any, height: int, version: int = 0) -> Reading:
        """Returns a value as the rule reads it. A private sample has no version."""
        if self.is_double and type(value) is int:
            value = double_if_equal(value)
        if self.eras and type(value) in (int, float):
            begun = (era for era in self.eras if era.version <= version or era.height < height)
            change = [self.eras[0], *begun][-1].conversion
            if change != SAME:
                number, value = value, _OTHER_UNIT
                with suppress_codes(Code.UNIT_MISMATCH):
                    value = change.value(number) if change else value
        return time_us, self.column, value, height


@dataclass(slots=True)
class Inputs:
    """All that a scan needs to know of a twin.

    Attributes:
        end_us: When it was retired, or the rule ended for it.
        doubt: Why readings before `doubt_us` may be missing.
    """

    condition: Condition
    created_us: int = 0
    created_height: int = 1
    end_us: int = END_US
    doubt: str = ""
    doubt_us: int = 0
    sources: list[Source] = field(default_factory=list)

    @property
    def series(self) -> list[Source]:
        """The sources that have samples."""
        return [source for source in self.sources if is_series(source.key)]


def inputs_of(
    view: View,
    condition: Condition,
    twin_id: str,
    added_height: int = INT_MAX,
    paths: Iterable[str] | None = None,
) -> Inputs:
    """Returns a twin's inputs: those of the condition, unless `paths` are given.

    Numbers in a rule have the units of its model, or else of the twin's when the rule was added.
    """
    inputs, (sort, _, subject) = Inputs(condition), condition.rule.scope.partition("/")
    for _, height, _, time_us in history_of(view, twin_id, "model")[:1]:
        inputs.created_us, inputs.created_height = time_us, height
    for _, _, text, time_us in history_of(view, twin_id, "retired"):
        inputs.end_us = time_us if text == "true" else END_US
    columns: dict[str, tuple[str, str, str | None]] = {}
    for path in condition.paths if paths is None else paths:
        if not path.startswith(RELATED):
            model = None if sort == "twin" else subject
            columns |= {key: (twin_id, key, model) for key in _keys(view, twin_id, path)}
            continue
        name, rest = related_path(path)
        links = keys_below(view, twin_id, RELATIONSHIP_PREFIX + name, TARGETS_MAX + 1)
        if len(links) > TARGETS_MAX or len(columns) > SOURCES_MAX:
            inputs.doubt, inputs.doubt_us = "the rule reads too many related twins", END_US
            return inputs
        for link in links:
            target = link.rpartition("/")[2]
            columns[link] = twin_id, link, None
            columns |= {f"{key} {target}": (target, key, None) for key in _keys(view, target, rest)}
    if len(columns) > SOURCES_MAX:
        inputs.doubt, inputs.doubt_us = "the rule reads too many values", END_US
        return inputs
    inputs.sources = [
        _source(view, column, *columns[column], added_height) for column in sorted(columns)
    ]
    if view.history_from > 1 and any(_is_pruned(view, source.twin_id) for source in inputs.sources):
        inputs.doubt, inputs.doubt_us = PRUNED, block_time_us(view, view.history_from - 1) + 1
    return inputs


def history_of(view: View, twin_id: str, key: str) -> list[Any]:
    """Returns version, height, text and block time of each change of a twin's own field."""
    query = """SELECT version, height, text, block_time_us FROM changes
        WHERE twin_id = ? AND key = ? ORDER BY version"""
    load = partial(all_rows, view.connection, query, twin_id, key)
    return view.once((history_of, twin_id, key), load)


def block_time_us(view: View, height: int) -> int:
    """Returns the time of a block; 0 if there is none."""
    load = partial(all_rows, view.connection, "SELECT time_us FROM blocks WHERE height = ?", height)
    rows = view.once((block_time_us, height), load)
    return int(rows[0][0]) if rows else 0


def _is_pruned(view: View, twin_id: str) -> bool:
    query = "SELECT 1 FROM updates WHERE twin_id = ? AND version = 1 AND height >= ?"
    return not all_rows(view.connection, query, twin_id, view.history_from)


def _keys(view: View, twin_id: str, path: str) -> list[str]:
    parts = [] if is_series(path) else keys_below(view, twin_id, path, TARGETS_MAX)
    return [*keys_holding([path]), *parts]


def _source(
    view: View, column: str, twin_id: str, key: str, model: str | None, added_height: int
) -> Source:
    models = models_of(view)
    history = history_of(view, twin_id, "model")
    if key.startswith(RELATIONSHIP_PREFIX) or not history:
        return Source(column, twin_id, key)
    if model is None:
        model = [history[0], *(row for row in history if row[1] <= added_height)][-1][2]
    unit = models.unit(model, key)
    eras = tuple(Era(row[0], row[1], conversion(models.unit(row[2], key), unit)) for row in history)
    eras = eras if any(era.conversion != SAME for era in eras) else ()
    is_double = view.once((_is_double, model, key), partial(_is_double, view, model, key))
    series = bindings.find(view, twin_id, key)
    lost = tuple(lost_periods(view, series)) if series else ()
    overhangs = tuple(lost_overhangs(view, series)) if series else ()
    reopened = reopened_periods(series) if series else ()
    return Source(column, twin_id, key, unit, eras, is_double, series, lost, overhangs, reopened)


def _is_double(view: View, model_id: str, key: str) -> bool:
    if is_series(key) and (model := find_model(view.state, model_id)):
        with suppress_codes(Code.MODEL_VIOLATION):
            return type(model.series_type(key.removeprefix(SERIES_PREFIX)).conform(1)) is float
    return False
