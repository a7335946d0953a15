"""Collects a twin's properties, and refuses one by one those that no ledger can hold."""

import math
from collections import Counter
from collections.abc import Iterator, Sequence
from decimal import Decimal
from functools import lru_cache
from typing import Any, Final, NamedTuple

from twinledger.bulk.records import Loss, Position, Refusal, ShortName, Units
from twinledger.core.ledger import names
from twinledger.core.ledger.canonical import INT_MAX, INT_MIN
from twinledger.core.ledger.errors import LedgerError
from twinledger.core.ledger.escapes import escape_segment, short_segment_name
from twinledger.core.ledger.limits import WIDEST_LIMITS, Limits
from twinledger.core.ledger.untrusted import excerpt

_NULLS: Final = "null values"


class _UnfitError(Exception):
    """A property cannot be stored. Its argument is the cause."""


class Measured(NamedTuple):
    """A value, or a part of one, with the unit that its file states."""

    value: Any
    unit: str


class Properties:
    """One section of one twin, or the properties of one of its relationships.

    Attributes:
        values: By their paths, which are escaped already.
        units: Their units, likewise.
        records: A refusal for each property that was left out, and the names that were shortened.
    """

    __slots__ = ("_limits", "_losses", "_position", "_twin", "records", "units", "values")

    def __init__(
        self, position: Position, twin: str, losses: Counter[str], limits: Limits = WIDEST_LIMITS
    ) -> None:
        self.values: dict[str, Any] = {}
        self.units: dict[str, Units] = {}
        self.records: list[Refusal | ShortName] = []
        self._position = position
        self._twin = twin
        self._losses = losses
        self._limits = limits

    def put(self, keys: tuple[str, ...], value: Any, units: Units = "") -> None:
        """Adds a value. Each key is one segment of its path, even if it has a slash."""
        if value is None:
            self._losses[_NULLS] += 1
            return
        try:
            path = self._free_path(keys)
            self.values[path] = self._storable(value, self._limits.max_value_depth)
            if units:
                self.units[path] = units
        except _UnfitError as error:
            cause, *more = error.args
            where = f"{'/'.join(map(excerpt, keys))} of {excerpt(self._twin)}"
            self.records.append(Refusal(self._position, cause, ": ".join([where, *more])))

    def put_entry(self, key: str, value: Any) -> None:
        """Adds a property of a relationship. Its key is no path, and so is not escaped."""
        try:
            self.values |= self._storable({key: value}, self._limits.max_value_depth)
        except _UnfitError as error:
            where = f"{excerpt(key)} of a relationship of {excerpt(self._twin)}"
            self.records.append(Refusal(self._position, error.args[0], where))

    def _free_path(self, keys: tuple[str, ...]) -> str:
        path, shortened = _path(keys)
        self.records += shortened
        if path in self.values:
            raise _UnfitError("two properties have the same path")
        if len(self.values) >= self._limits.max_properties:
            raise _UnfitError(f"a twin has over {self._limits.max_properties:,} properties")
        return path

    def _storable(self, value: Any, depth_left: int) -> Any:
        if isinstance(value, str):
            return value if value.isascii() else _whole_text(value)
        if isinstance(value, int):
            if not INT_MIN <= value <= INT_MAX:
                raise _UnfitError("a whole number does not fit in 64 bits; write it as a text")
        elif isinstance(value, float):
            if not math.isfinite(value):
                raise _UnfitError("a number is NaN or infinite")
        elif isinstance(value, dict | list):
            return self._storable_container(value, depth_left)
        elif isinstance(value, Decimal):
            if not value.is_finite() or Decimal(repr(float(value))) != value:
                raise _UnfitError("a decimal has more digits than a double; write it as a text")
            return float(value)
        return self._storable(value.value, depth_left) if type(value) is Measured else value

    def _storable_container(self, value: dict[str, Any] | list[Any], depth_left: int) -> Any:
        if not depth_left:
            raise _UnfitError(f"a value is nested over {self._limits.max_value_depth} levels deep")
        if isinstance(value, list):  # it keeps its nulls, so that the later items do not move
            return [self._storable(item, depth_left - 1) for item in value]
        entries = {
            _whole_text(key): self._storable(item, depth_left - 1)
            for key, item in value.items()
            if item is not None
        }
        self._losses[_NULLS] += len(value) - len(entries)
        return entries


@lru_cache(maxsize=4096)
def _path(keys: Sequence[str]) -> tuple[str, list[ShortName]]:
    segments = []
    shortened = []
    for key in keys:
        try:
            segments.append(escape_segment(key))
        except LedgerError:
            shortened.append(ShortName(key, _short_name(key)))
            segments.append(escape_segment(shortened[-1].short))
    return "/".join(segments), shortened


def _short_name(key: str) -> str:
    try:
        return short_segment_name(key)
    except LedgerError as error:
        raise _UnfitError("a property's name cannot be part of a path", error.detail) from None


def _whole_text(text: str) -> str:
    try:
        text.encode()
    except UnicodeEncodeError:
        raise _UnfitError("a text has half of a surrogate pair, which is no character") from None
    return text


def is_label(text: object) -> bool:
    """Returns whether a twin can have this as its model."""
    try:
        return isinstance(text, str) and bool(names.model(text))
    except LedgerError:
        return False


def loss_records(losses: Counter[str]) -> Iterator[Loss]:
    """Yields a record for each kind of loss that occurred."""
    return (Loss(what, number) for what, number in losses.items() if number)
