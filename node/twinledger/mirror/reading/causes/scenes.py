"""A twin and those related to it, before and after one transaction or one rule's effects."""

from collections import defaultdict
from collections.abc import Collection, Sequence
from dataclasses import dataclass
from functools import partial
from typing import Final

from sqlalchemy import select

from twinledger.ledger.limits import WIDEST_LIMITS
from twinledger.ledger.names import TwinId
from twinledger.ledger.receipt import EventKind
from twinledger.mirror.database import schema
from twinledger.mirror.reading.answers import RELATIONSHIP_PREFIX, SERIES_PREFIX, is_series
from twinledger.mirror.reading.causes.occasions import NotKnown
from twinledger.mirror.reading.series.past_values import (
    UNKNOWN,
    PastValue,
    keys_below,
    keys_holding,
    read_path,
    times_of_change,
    value_at,
)
from twinledger.mirror.reading.view import View
from twinledger.twins.change import Detail
from twinledger.twins.operations.registry import read_operation
from twinledger.twins.rules.deciding import Read, time_of_cause
from twinledger.twins.rules.evaluating import MISSING, EvaluationError
from twinledger.twins.rules.expressions import RELATED, related_path
from twinledger.twins.rules.moments import NO_TIME, Arrivals
from twinledger.v1 import twin_service_pb2 as pb

_KEYS_MAX: Final = 100
_FAILS: Final = object()
_UPDATES: Final = schema.updates.c
_CHANGES: Final = schema.changes.c


@dataclass(frozen=True, slots=True)
class Scene:
    """One transaction, as the rules of one twin saw it.

    Attributes:
        position: The transaction's height and index.
        updates: Its updates of all twins that came before the rule read them.
        settled: Those of its updates that already belong to the past.
    """

    view: View
    twin_id: str
    position: tuple[int, int]
    block_time_us: int
    updates: Sequence[pb.TwinUpdate]
    settled: Sequence[pb.TwinUpdate] = ()

    def version(self, twin_id: str, *, is_past: bool) -> int:
        """Returns a twin's version before the transaction, or when the rule read it."""
        if own := [each.version for each in self.updates if each.twin_id == twin_id]:
            return own[0] - 1 if is_past else own[-1]
        if own := [each.version for each in self.settled if each.twin_id == twin_id]:
            return own[-1]
        key = ("version before", twin_id, self.position)
        return self.view.once(key, lambda: _version_before(self.view, twin_id, self.position))

    def value(self, twin_id: str, key: str, *, is_past: bool) -> PastValue:
        """Returns a property or a series' latest sample. Like all that is hidden, it may miss."""
        view, version = self.view, self.version(twin_id, is_past=is_past)
        if not view.visibility.reads(TwinId(twin_id), key):
            return PastValue(MISSING)
        arguments = (twin_id, key, version, self.block_time_us)
        return view.once(("value at", *arguments), lambda: value_at(view, *arguments))

    def reader(self, *, is_past: bool, denied: Collection[str] = ()) -> Read:
        """Returns the twin before or after the updates, for a rule that may not read some paths.

        The reader raises NotKnown, and EvaluationError where the ledger's does.
        """
        values: dict[str, object] = {}

        def read(path: str) -> object:
            if path not in values:
                values[path] = _FAILS if path in denied else self._read(path, is_past=is_past)
            if values[path] is UNKNOWN:
                raise NotKnown
            if values[path] is _FAILS:
                raise EvaluationError(f"{path} cannot be read")
            return values[path]

        return read

    def _read(self, path: str, *, is_past: bool) -> object:
        twin_id = self.twin_id
        if path.startswith(RELATED):
            name, path = related_path(path)
            links = self._held_below(twin_id, RELATIONSHIP_PREFIX + name, is_past=is_past)
            if links is None or len(links) != 1:
                return UNKNOWN if links is None else _FAILS if links else MISSING
            twin_id = links[0].rpartition("/")[2]
        value = read_path(path, lambda key: self.value(twin_id, key, is_past=is_past).value)
        is_readable = partial(self.view.visibility.reads, TwinId(twin_id))
        if value is MISSING and not all(map(is_readable, keys_holding([path]))):
            return UNKNOWN  # a hidden map may hold it
        if value is MISSING and not is_series(path):
            parts = self._held_below(twin_id, path, is_past=is_past)
            return UNKNOWN if parts is None else _FAILS if parts else MISSING
        return value

    def _held_below(self, twin_id: str, path: str, *, is_past: bool) -> list[str] | None:
        """Returns a twin's readable keys below a path; None if it has ever had too many."""
        view, version = self.view, self.version(twin_id, is_past=is_past)
        last = select(_CHANGES.removed).filter_by(twin_id=twin_id)
        last = last.where(_CHANGES.version <= version).order_by(_CHANGES.version.desc()).limit(1)

        def held() -> list[str] | None:
            if len(keys := keys_below(view, twin_id, path, _KEYS_MAX)) == _KEYS_MAX:
                return None
            readable = (key for key in keys if view.visibility.reads(TwinId(twin_id), key))
            return [key for key in readable if view.scalar(last.filter_by(key=key)) is False]

        return view.once(("held below", twin_id, path, version), held)

    def change_us(self, paths: Sequence[str]) -> int | None:
        """Returns the time of the cause as the ledger finds it; None if no path was written."""
        old, new = (partial(self.value, self.twin_id, is_past=each) for each in (True, False))
        recorded = self.arrivals()  # a late sample writes its series too
        written = {
            key: new(key).time_us
            for key in keys_holding(paths)
            if key in recorded or new(key).version != old(key).version
        }
        times_us = times_of_change(
            paths, lambda it: old(it).value, lambda it: new(it).value, written, self.block_time_us
        )
        return time_of_cause(times_us, self.block_time_us) if times_us else None

    def arrivals(self) -> dict[str, Arrivals]:
        """Returns the twin's new samples by series, as execution sorts them."""
        batches = defaultdict[str, list[Detail]](list)
        for update in self.updates:
            if update.twin_id == self.twin_id:
                for detail in _samples_of(update):
                    batches[detail.name].append(detail)
        return {
            key: Arrivals(each, *(self._latest_us(key, is_past=it) for it in (True, False)))
            for key, each in batches.items()
            if self.view.visibility.reads(TwinId(self.twin_id), key)
        }

    def _latest_us(self, key: str, *, is_past: bool) -> int:
        latest = self.value(self.twin_id, key, is_past=is_past)
        return latest.time_us if latest.version else NO_TIME


def _samples_of(update: pb.TwinUpdate) -> list[Detail]:
    kind = update.operation.WhichOneof("kind")
    if kind not in ("record", "correct_samples"):
        return []
    operation, twin_id = read_operation(update.operation, WIDEST_LIMITS).value, update.twin_id
    if kind == "record":
        return [
            Detail(0, EventKind.SAMPLES_RECORDED, twin_id, it.rule_path, it.times_us, it.values)
            for it in operation.batches
        ]
    kept = [each for each in operation.changes if not each.withdrawn]
    times_us, values = [each.time_us for each in kept], [each.new for each in kept]
    key = SERIES_PREFIX + operation.hour.series
    return [Detail(0, EventKind.SAMPLES_CORRECTED, twin_id, key, times_us, values)]


def _version_before(view: View, twin_id: str, position: tuple[int, int]) -> int:
    """Bisects a twin's updates: a busy one may have had millions since."""
    low, high = 0, view.scalar(select(schema.twins.c.version).filter_by(twin_id=twin_id)) or 0
    query = select(_UPDATES.height, _UPDATES.transaction_index).filter_by(twin_id=twin_id)
    while low < high:
        middle = (low + high + 1) // 2
        known = query.where(_UPDATES.version <= middle).order_by(_UPDATES.version.desc())
        row = view.row(known.limit(1))
        low, high = (middle, high) if row is None or tuple(row) < position else (low, middle - 1)
    return low
