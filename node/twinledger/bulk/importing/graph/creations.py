"""Builds the changes of twins, and foresees the cost of plain creations without building them.

Building and parsing an operation takes several times as long as reading its values from a file. So
the plan of a large model only counts, and each creation is built when it is sent.
"""

from collections.abc import Iterable, Mapping
from functools import lru_cache
from math import isfinite
from typing import Any, Final, TypeAlias

from twinledger.client.operations import Operation
from twinledger.client.sending.packing import Cost, total
from twinledger.client.wire import fill_scalar, to_message
from twinledger.core.inputs.positions import degrees_of
from twinledger.core.ledger.canonical import INT_MAX
from twinledger.core.ledger.limits import Limits
from twinledger.core.ledger.names import Section
from twinledger.v1 import operation_pb2

Key: TypeAlias = tuple[Section, str]

ABSENT: Final = object()
"""The value of a property that is not there, or is to be deleted."""
_SECTIONS: Final = {
    Section.REPORTED: operation_pb2.SECTION_REPORTED,
    Section.DESIRED: operation_pb2.SECTION_DESIRED,
}
_CACHED_MAX: Final = 16_384
_VALUE_BYTES: Final = 12
"""The most that a number, or the lengths around a text, take beyond the number 0."""
_ITEM_BYTES: Final = 18


def add_changes(changes: Any, values: Iterable[tuple[Key, Any]]) -> None:
    """Adds to an operation's changes."""
    for (section, path), value in values:
        change = changes.add(path=path, section=_SECTIONS[section])
        if value is ABSENT:
            change.delete = True
        elif not fill_scalar(change.set, value):
            change.set.CopyFrom(to_message(value))


def creation(twin_id: str, model: str, values: Iterable[tuple[Key, Any]] = ()) -> Operation:
    """Returns the operation that creates a twin."""
    operation = Operation()
    operation.create_twin.twin_id, operation.create_twin.model = twin_id, model
    add_changes(operation.create_twin.changes, values)
    return operation


def plain_creation(twin_id: str, model: str, reported: Mapping[str, Any]) -> Operation:
    """Returns the operation that creates a twin with reported values only."""
    return creation(
        twin_id, model, (((Section.REPORTED, k), value) for k, value in reported.items())
    )


@lru_cache(_CACHED_MAX)
def paths_above(path: str) -> tuple[str, ...]:
    """Returns the paths that hold a path, the nearest first."""
    above = path.rpartition("/")[0]
    return (above, *paths_above(above)) if above else ()


class PlainCosts:
    """The costs of creations whose values are numbers, texts, booleans, and lists of those."""

    def __init__(self, limits: Limits) -> None:
        self._limits = limits
        self._of_label = lru_cache(_CACHED_MAX)(lambda value: self._creation_cost(value, {}))
        self._of_path = lru_cache(_CACHED_MAX)(lambda value: self._added_cost(value, 0))
        self._of_paths = lru_cache(_CACHED_MAX // 16)(self._of_all)
        has_lists = limits.max_value_depth > 0
        self._item_work = has_lists and self._added_cost("a", [0]).work - self._of_path("a").work

    def of(self, twin_id: str, label: str, reported: Mapping[str, Any]) -> Cost | None:
        """Returns the exact work and at least the size; None if the values need a closer look."""
        if (of_paths := self._of_paths(tuple(reported))) is None:
            return None
        size, work = total([of_paths, self._of_label(label)])
        for value in reported.values():
            kind = type(value)
            if kind is str and value.isascii():
                size += len(value)
            elif kind is bool or (kind is float and isfinite(value)):
                continue
            elif (more := _size(value)) is not None:
                size += more
            elif kind is list and self._item_work and None not in (sizes := [*map(_size, value)]):
                size += sum(filter(None, sizes)) + _ITEM_BYTES * len(value)
                work += self._item_work * len(value)
            else:
                return None
        return Cost(size + len(twin_id) + _VALUE_BYTES, work)

    def _of_all(self, paths: tuple[str, ...]) -> Cost | None:
        """Returns None if a path lies below another, or may hold a position."""
        if any(map(degrees_of, paths)) or {*paths} & {
            parent for p in paths for parent in paths_above(p)
        }:
            return None
        size, work = total(map(self._of_path, paths))
        return Cost(size + _VALUE_BYTES * len(paths), work)

    def _added_cost(self, path: str, value: Any) -> Cost:
        one = self._creation_cost("", {path: value})
        none = self._of_label("")
        return Cost(one.size - none.size, one.work - none.work)

    def _creation_cost(self, label: str, reported: Mapping[str, Any]) -> Cost:
        return Cost.of(plain_creation("a", label, reported), self._limits)


def _size(value: Any) -> int | None:
    """Returns the bytes of a text, and 0 for a number or a boolean that the ledger takes."""
    kind = type(value)
    if kind is str:
        return 4 * len(value) if value.isprintable() else None
    is_valid = isfinite(value) if kind is float else kind in (int, bool) and abs(value) <= INT_MAX
    return 0 if is_valid else None
