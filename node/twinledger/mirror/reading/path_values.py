"""The value at a path, also where that is a field of an object that was written whole."""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, fields
from typing import Any

from sqlalchemy import literal, select

from twinledger.core.ledger.canonical import CanonicalValue
from twinledger.mirror.reading.answers import Value
from twinledger.mirror.reading.models import models_of
from twinledger.mirror.reading.series import units
from twinledger.mirror.reading.sql import bindings, fetching, typed_lookups
from twinledger.mirror.reading.sql.bindings import ReadableSeries
from twinledger.mirror.reading.sql.lookups import Moment
from twinledger.mirror.reading.view import View


@dataclass(frozen=True, slots=True, kw_only=True)
class Field(Value):
    """A part of a value. Rights and proofs know only the `whole`."""

    whole: Value

    def to_json(self) -> Any:
        """Returns the JSON form of any other value."""
        return Value(*(getattr(self, field.name) for field in fields(Value))).to_json()


def stored(value: Value) -> Value:
    """Returns the value that the ledger has, of which this may be a field."""
    return value.whole if isinstance(value, Field) else value


def of_twins(moment: Moment, ids: Sequence[str], path: str) -> dict[str, Value]:
    """Returns the readable values at a path, by twin. The fields of a list's members are a list."""
    result = dict[str, Value]()
    used = typed_lookups.stored(moment.view, path)
    for source in typed_lookups.sources_of(path):
        lacking = [identifier for identifier in ids if identifier not in result]
        # A field of a large object may have no row, but the object has.
        may_exist = source in used or typed_lookups.stored(moment.view, source.key)
        may_be_private = bindings.may_be_private(moment.view, source.key)
        if lacking and (may_exist or may_be_private or moment.from_history):
            for twin_id, whole in fetching.readable_values(moment, lacking, source.key).items():
                for value in _inside(whole.value, source.field.split("/")[1:]):
                    result[twin_id] = _field(whole, source.field, value)
    return result


def of_twin(view: View, twin_id: str, path: str, time_us: int | None) -> Value | None:
    """Returns one twin's readable value at a path, with its unit. Raises TWIN_NOT_FOUND."""
    moment = Moment.of(view, time_us)
    twin_id = view.twin(twin_id).twin_id
    value = of_twins(moment, [twin_id], path).get(twin_id)
    model = view.scalar(select(moment.field(literal(twin_id), "model"))) or ""
    if value is None:
        return None
    return units.as_written(view, {twin_id: models_of(view).described(model, value)})[twin_id]


def _field(whole: Value, field: str, value: CanonicalValue) -> Value:
    if not field:
        return whole
    return Field(
        key=whole.key + field,
        value=value,
        time_us=whole.time_us,
        version=whole.version,
        origin=whole.origin,
        segment_height=whole.segment_height,
        whole=whole,
    )


def _inside(value: CanonicalValue, names: Sequence[str]) -> Iterator[CanonicalValue]:
    """Yields the value that the path `names` leads to, if there is one."""
    if not names:
        yield value
    elif isinstance(value, dict) and names[0] in value:
        yield from _inside(value[names[0]], names[1:])
    elif isinstance(value, list) and (inner := [v for item in value for v in _inside(item, names)]):
        yield inner


def private_series(view: View, ids: Sequence[str], path: str) -> list[ReadableSeries]:
    """Returns the private series of the twins `ids` that could hold a path."""
    keys = dict.fromkeys(key for key, _ in typed_lookups.sources_of(path))
    return [series for key in keys for series in bindings.among(view, key, ids)]
