"""Which series are private at a view's height, and which of their bindings its reader may read.

Readers are those of the newest state. Every slot that a query gives the lake comes from here.
"""

from collections.abc import Iterable, Iterator, Sequence
from contextlib import closing
from typing import Any, NamedTuple

from sqlalchemy import LargeBinary, Select, cast, false, func, select

from twinledger.core.ledger.canonical import encode
from twinledger.core.ledger.names import TwinId
from twinledger.core.ledger.state import decode_leaf
from twinledger.core.twins.private.bindings import (
    PRIVATE_SERIES,
    PRIVATE_TWINS,
    PrivateSeries,
    PrivateTwin,
    SeriesBinding,
    find_binding,
    find_private_series,
    find_private_twin,
    narrowed,
)
from twinledger.core.twins.private.keys import BINDING_SHIFT, SERIES_SHIFT, TWIN_SHIFT
from twinledger.mirror.database import schema
from twinledger.mirror.database.connecting import is_sqlite, refuse_when_late, streamed
from twinledger.mirror.reading.answers import SERIES_PREFIX, is_series
from twinledger.mirror.reading.sql import rights
from twinledger.mirror.reading.sql.aliases import Sql, alias
from twinledger.mirror.reading.sql.id_lists import listed_ids
from twinledger.mirror.reading.view import View

_ORIGIN, _NUMBER, _RESTRICTED = (encode(name)[1:] for name in ("origin", "number", "restricted"))
"""Keys in the maps of records, where they have no tag."""


class ReadableSeries(NamedTuple):
    """A private series as one reader has it.

    Attributes:
        number: Its slots without their last `SERIES_SHIFT` bits.
        bindings: The bindings begun by the view's height, as they are now, `narrowed`.
        readable: The positions of those that the reader may read, and this mirror holds.
    """

    twin_id: str
    key: str
    number: int
    bindings: tuple[SeriesBinding, ...]
    readable: tuple[int, ...]

    def slot(self, position: int) -> int:
        """Returns the slot of one binding."""
        return self.number << SERIES_SHIFT | position << BINDING_SHIFT

    @property
    def hidden(self) -> list[SeriesBinding]:
        """The bindings that are not readable, among them the erased ones."""
        return [
            binding for index, binding in enumerate(self.bindings) if index not in self.readable
        ]


def slots_of(all_series: Iterable[ReadableSeries]) -> list[int]:
    """Returns the readable slots of `all_series`."""
    return [series.slot(position) for series in all_series for position in series.readable]


def may_be_private(view: View, key: str) -> bool:
    """Returns False if a key is certainly no private series. It asks nothing."""
    return view.has_private_series and is_series(key)


def find(view: View, twin_id: str, key: str) -> ReadableSeries | None:
    """Returns a twin's private series; None if it is none, or if access rules hide it."""

    def load() -> ReadableSeries | None:
        record = find_private_series(view.state, twin_id, key.removeprefix(SERIES_PREFIX))
        twin = record and find_private_twin(view.state, twin_id)
        if not (record and twin and view.visibility.reads(TwinId(twin_id), key)):
            return None
        begun, readable = _access(view, record.bindings)
        number = _number(twin.number, record.number)
        return ReadableSeries(twin_id, key, number, begun, readable) if begun else None

    if not may_be_private(view, key):
        return None
    return view.once((ReadableSeries, twin_id, key, view.height), load)


def of_twin(view: View, twin_id: str) -> list[ReadableSeries]:
    """Returns what `find` does for each series of a twin, by name."""
    return [series for key in keys_of_twin(view, twin_id) if (series := find(view, twin_id, key))]


def keys_of_twin(view: View, twin_id: str) -> list[str]:
    """Returns the keys of the series that a twin keeps private now, ignoring rights."""
    twin = find_private_twin(view.state, twin_id) if view.has_private_series else None
    return [SERIES_PREFIX + name for name in sorted(twin.series)] if twin else []


def of_slots(view: View, slots: Iterable[int]) -> list[ReadableSeries]:
    """Returns the `ReadableSeries` of each series that has one of `slots`."""
    firsts = sorted({slot >> SERIES_SHIFT << SERIES_SHIFT for slot in slots})
    named = filter(None, (find_binding(view.state, slot) for slot in firsts))
    return [
        series
        for twin_id, name, _ in named
        if (series := find(view, twin_id, SERIES_PREFIX + name))
    ]


def of_twins(view: View, key: str, ids: Select[Any]) -> list[ReadableSeries]:
    """Returns what `find` does for each twin of a query for ids."""
    return [*_of_twins(view, key, ids)] if may_be_private(view, key) else []


def among(view: View, key: str, twin_ids: Sequence[str]) -> list[ReadableSeries]:
    """Returns the private series `key` of each of `twin_ids`, as `find` does."""
    return of_twins(view, key, listed_ids(view, twin_ids)) if may_be_private(view, key) else []


def of_key(view: View, key: str) -> list[ReadableSeries]:
    """Returns what `find` does for every twin."""
    return view.once((of_key, key, view.height), lambda: among(view, key, holders(view, key)))


def _of_twins(view: View, key: str, ids: Select[Any]) -> Iterator[ReadableSeries]:
    twin_id = ids.selected_columns[0]
    name = key.removeprefix(SERIES_PREFIX)
    series = _series_record(view, twin_id, key)
    known = dict[bytes, Any]()
    query = ids.add_columns(series, _twin_record(view, twin_id))
    query = query.where(series.is_not(None), rights.reads(view, twin_id, key))
    with closing(streamed(view.connection, query)) as batches:
        for batch in batches:
            refuse_when_late(view.connection)
            for row_twin_id, raw_series, raw_twin in batch:
                # Decoding would take most of the time, and a fleet's records begin alike.
                if (head := raw_series[: raw_series.rindex(_ORIGIN)]) not in known:
                    record = PrivateSeries.decode(name, raw_series)
                    known[head] = record.number, *_access(view, record.bindings)
                position, begun, readable = known[head]
                if begun:
                    number = _number(_twin_number(raw_twin), position)
                    yield ReadableSeries(row_twin_id, key, number, begun, readable)


def holders(view: View, key: str) -> list[str]:
    """Returns the twins that keep a series private now, ignoring rights."""

    def load() -> list[str]:
        name = schema.records.c.key
        ending = f"/{key}".encode()
        query = select(name).where(name > PRIVATE_SERIES, name < PRIVATE_SERIES + b"\xff")
        query = query.where(func.substr(name, func.length(name) - len(ending) + 1) == ending)
        ids = (
            state_key[len(PRIVATE_SERIES) : -len(ending)].decode()
            for (state_key,) in view.rows(query)
        )
        return [identifier for identifier in ids if "/" not in identifier]

    return view.once((holders, key), load) if may_be_private(view, key) else []


def keys_by_twin(view: View, ids: Select[Any] | list[str]) -> Iterator[tuple[str, str]]:
    """Yields the twins `ids` with each private series that access rules do not hide."""
    if not view.has_private_series:
        return
    (twin_id,) = (listed_ids(view, ids) if isinstance(ids, list) else ids).subquery().c
    for private_twin_id, raw in view.rows(select(twin_id, _twin_record(view, twin_id))):
        for name in PrivateTwin.decode(raw).series if raw else ():
            if view.visibility.sees_all or view.visibility.reads_series(private_twin_id, name):
                yield private_twin_id, SERIES_PREFIX + name


def is_private(view: View, twin_id: Sql, key: str) -> Sql:
    """Returns the condition that a twin keeps a series private now, ignoring rights."""
    return _series_record(view, twin_id, key).is_not(None) if may_be_private(view, key) else false()


def lacks_lake(view: View) -> bool:
    """Returns whether the mirror lacks the libraries for private samples."""
    return view.lake_access is not None and not view.lake_access.is_installed


def needs_extra(view: View, bindings: Iterable[SeriesBinding]) -> bool:
    """Returns whether only those libraries keep one of `bindings` from the reader."""
    if (lake := view.lake_access) is None or lake.is_installed:
        return False
    return any(_is_due(view, lake.member, binding) for binding in bindings)


def _access(
    view: View, bindings: tuple[SeriesBinding, ...]
) -> tuple[tuple[SeriesBinding, ...], tuple[int, ...]]:
    begun = narrowed([binding for binding in bindings if binding.begun <= view.height])
    lake = view.lake_access
    return begun, tuple(
        position
        for position, binding in enumerate(begun)
        if lake and lake.is_installed and _is_due(view, lake.member, binding)
    )


def _is_due(view: View, member: str, binding: SeriesBinding) -> bool:
    return binding.is_read_by(view.reader) and binding.is_held_by(member)


def _twin_number(raw: bytes) -> Any:
    """Returns the number in a `PrivateTwin`, before which it has only a height and hex digits."""
    return decode_leaf(raw[raw.index(_NUMBER) + len(_NUMBER) : raw.index(_RESTRICTED)])


def _number(twin: int, series: int) -> int:
    return twin << TWIN_SHIFT - SERIES_SHIFT | series


def _series_record(view: View, twin_id: Sql, key: str) -> Sql:
    return _record(view, PRIVATE_SERIES.decode() + twin_id + f"/{key}")


def _twin_record(view: View, twin_id: Sql) -> Sql:
    return _record(view, PRIVATE_TWINS.decode() + twin_id)


def _record(view: View, key: Sql) -> Sql:
    record = alias(schema.records, "private")
    raw = cast(key, LargeBinary) if is_sqlite(view.connection) else func.convert_to(key, "UTF8")
    query = select(record.c.value).where(record.c.key == raw)
    return query.correlate_except(record).scalar_subquery()
