"""The records that make a series private: its bindings, and its twin's number."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import replace
from functools import lru_cache
from typing import Any, Final

from twinledger.core.consortium.identities import IdentityRecord
from twinledger.core.ledger.canonical import CanonicalValue, MapForm, encode
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.frozen import frozen
from twinledger.core.ledger.json_form import record_to_json
from twinledger.core.ledger.names import MemberName, TwinId
from twinledger.core.ledger.state import StateView, decode_leaf, split_leaf
from twinledger.core.twins.access import READ_ALL
from twinledger.core.twins.content.rights import is_reader
from twinledger.core.twins.private.collections import (
    EVERY_MEMBER,
    Collection,
    collection_id,
    is_holder,
)
from twinledger.core.twins.private.keys import KeyParts, split_key
from twinledger.core.twins.records import Origin

PRIVATE_SERIES: Final[bytes] = b"private/"
PRIVATE_TWINS: Final[bytes] = b"private-twin/"
TWIN_COUNT_KEY: Final[bytes] = b"private-twins"
TWIN_NUMBERS: Final[bytes] = b"twin-number/"

PRIVATE_SERIES_FORM: Final[MapForm] = MapForm(bindings=list, number=int, origin=dict, salt=bytes)
_TWIN_FORM: Final = MapForm(
    changed=int,
    collections=list,
    number=int,
    restricted=bool,
    salt=bytes,
    series=list,
    sold_series=int,
    sold_size=int,
)
_BINDING_TYPES: Final[list[type]] = [str, list, int, int, int, int, int, int, list, int, int]
_LEG_TYPES: Final[list[type]] = [*_BINDING_TYPES, list, str, int]
_LEG_FIELDS: Final = ("named", "custodian", "handed_us")
_LEAF_PREFIX: Final = "private/telemetry/"


@frozen
class SeriesBinding:
    """Who may read one period of a private series. A height of 0 means never.

    Attributes:
        owner: The twin's owner when it began.
        readers: The subjects with which it began, ascending.
        keep_days: How long a day's samples are kept; 0 is for ever.
        from_us: The beginning of its period, by the samples' own time.
        to_us: The end of that period; the end of the calendar until it has ended.
        begun: The height that made it.
        ended: The height that ended its period. It still takes late samples.
        closed: The height after which it takes no samples.
        removed: Each reader who lost it, with the height.
        erased: The height that erased it.
        sold: The first height after it began at which the twin was transferred.
        named: The readers as they were named, while one of them is `custodian`; else empty.
        custodian: The member for which that reader stood; empty if it was not named.
        handed_us: If a hand-over ended it: up to when it was taking samples by then; else 0.
    """

    owner: MemberName
    readers: tuple[str, ...]
    keep_days: int
    from_us: int
    to_us: int
    begun: int
    ended: int = 0
    closed: int = 0
    removed: tuple[tuple[str, int], ...] = ()
    erased: int = 0
    sold: int = 0
    named: tuple[str, ...] = ()
    custodian: str = ""
    handed_us: int = 0

    @property
    def reach_us(self) -> int:
        """The end of its samples, but for fast clocks. A hand-over can state an earlier `to_us`."""
        return max(self.to_us, self.handed_us)

    @property
    def standing_readers(self) -> tuple[str, ...]:
        """Its present readers as one would name them again."""
        return self.named if self.named and not self.erased else self.present_readers

    @property
    def collection(self) -> str:
        """The id of its collection."""
        return collection_id(self.owner, self.readers, self.keep_days)

    @property
    def present_readers(self) -> tuple[str, ...]:
        """The subjects that may read it now."""
        removed = dict(self.removed)
        return (
            ()
            if self.erased
            else tuple([reader for reader in self.readers if reader not in removed])
        )

    def is_held_by(self, member: str) -> bool:
        """Returns whether a member's node and mirrors may have its samples."""
        return is_holder(self.present_readers, member)

    def lost_by(self, member: str) -> int:
        """Returns the height at which a holder lost its last reader; 0 if it has not."""
        if not is_holder(self.readers, member) or self.is_held_by(member):
            return 0
        removed = dict(self.removed)
        return max(
            [
                removed.get(reader, self.erased)
                for reader in self.readers
                if is_holder([reader], member)
            ]
        )

    def is_read_by(self, caller: IdentityRecord) -> bool:
        """Returns whether an identity is a reader. The twin's access rules apply as well.

        A holder's admins and auditors always are, since their own node stores the samples.
        """
        readers = self.present_readers
        if caller.role in READ_ALL:
            return is_holder(readers, caller.member)
        return EVERY_MEMBER in readers or is_reader(readers, caller)

    def to_json(self) -> Any:
        """Returns its JSON form, which has the fields about custody only for a leg."""
        return record_to_json(self, without=() if self.custodian else _LEG_FIELDS)


def narrowed(bindings: Sequence[SeriesBinding]) -> tuple[SeriesBinding, ...]:
    """Returns a series' bindings, each closed leg ending where the next custodian's begins.

    No hand-over moves the end of a closed leg, whose record so seems to cover the later ones.
    This tells readers where samples can be. Which samples count depends on the record alone.
    """
    return tuple(
        _narrowed(binding, bindings[after:])
        if binding.closed and binding.custodian and not binding.erased
        else binding
        for after, binding in enumerate(bindings, 1)
    )


def _narrowed(binding: SeriesBinding, rest: Sequence[SeriesBinding]) -> SeriesBinding:
    to_us, reach_us = binding.to_us, binding.reach_us
    for later in (other for other in rest if other.begun >= binding.closed):
        if later.custodian != binding.custodian and binding.from_us <= later.from_us < later.to_us:
            to_us = min(to_us, later.from_us)
        if later.handed_us and later.begun <= later.ended:  # the time of a block from `closed` on
            reach_us = min(reach_us, later.handed_us)
    return (
        replace(binding, to_us=to_us, handed_us=reach_us, ended=binding.closed)
        if to_us < binding.to_us
        else binding
    )


def reads_collection(caller: IdentityRecord, collection: Collection | None) -> bool:
    """Returns whether an identity is among a collection's readers, who learn of each segment."""
    widest = collection and SeriesBinding(
        collection.owner, collection.readers, collection.keep_days, 0, 0, 0
    )
    return bool(widest and widest.is_read_by(caller))


def _binding_value(binding: SeriesBinding) -> list[object]:
    period = [binding.from_us, binding.to_us, binding.begun, binding.ended, binding.closed]
    ending = [[*map(list, binding.removed)], binding.erased, binding.sold]
    leg = [[*binding.named], binding.custodian, binding.handed_us] if binding.custodian else []
    return [binding.owner, [*binding.readers], binding.keep_days, *period, *ending, *leg]


def _read_binding(item: Any) -> SeriesBinding:
    if type(item) is not list or list(map(type, item)) not in (_BINDING_TYPES, _LEG_TYPES):
        raise LedgerError(Code.DATA_DAMAGED, "the record of a binding")
    fields = list(item)
    fields[1], fields[8] = tuple(map(str, item[1])), tuple(map(_read_removal, item[8]))
    fields[11:12] = [tuple(map(str, named)) for named in item[11:12]]
    return SeriesBinding(*fields)


def _read_removal(item: CanonicalValue) -> tuple[str, int]:
    match item:
        case [str(reader), int(height)]:
            return reader, height
    raise LedgerError(Code.DATA_DAMAGED, "the record of a binding")


@frozen
class PrivateSeries:
    """The ledger's record of a private series. Its samples are with its readers.

    Attributes:
        name: Its name, such as ``pulse``.
        number: Its position among its twin's private series.
        bindings: Its periods with their readers, oldest first.
        origin: The last change of these.
    """

    name: str
    number: int
    bindings: tuple[SeriesBinding, ...]
    origin: Origin

    @property
    def current(self) -> SeriesBinding | None:
        """The binding for new samples; None after a sale or an erasure."""
        return next(
            (binding for binding in self.bindings if not binding.ended and not binding.closed), None
        )

    @property
    def latest(self) -> SeriesBinding:
        """The current binding, or else the one that was current last."""
        return max(reversed(self.bindings), key=lambda binding: binding.to_us)

    def slots(self, twin_number: int) -> dict[int, SeriesBinding]:
        """Returns its bindings by the key that stands for each in segments."""
        return {
            KeyParts(twin_number, self.number, position).key: binding
            for position, binding in enumerate(self.bindings)
        }

    def encode(self, salt: bytes) -> bytes:
        """Returns its record in the state."""
        bindings = encode([_binding_value(binding) for binding in self.bindings])
        return PRIVATE_SERIES_FORM.join(
            bindings, encode(self.number), self.origin.encode(), encode(salt)
        )

    @classmethod
    def decode(cls, series: str, raw: bytes) -> PrivateSeries:
        """Reads its record in the state, or raises DATA_DAMAGED."""
        bindings, number, origin, _ = split_leaf(PRIVATE_SERIES_FORM, raw)
        return cls(series, number, tuple(map(_read_binding, bindings)), Origin.read(origin))

    @classmethod
    def read(cls, _twin_id: str, leaf_key: str, record: Mapping[str, Any]) -> PrivateSeries:
        """Reads a leaf of a twin's tree, given its key and its decoded record."""
        bindings = tuple(map(_read_binding, record["bindings"]))
        name = leaf_key.removeprefix(_LEAF_PREFIX)
        return cls(name, record["number"], bindings, Origin.read(record["origin"]))


@frozen
class PrivateTwin:
    """The record of a twin that has private series.

    Attributes:
        number: The number that stands for it in segments, from 1.
        series: Its private series, by their numbers.
        collections: The collections of their bindings since its last transfer.
        changed: The last height that changed its terms; 0 if none has.
        restricted: Whether its owner has erased or unshared one, so that no mere writer may bind.
        sold_series: How many of its series are from before its last transfer.
        sold_size: The bytes of their records that former owners have caused.
    """

    number: int
    series: tuple[str, ...] = ()
    collections: tuple[str, ...] = ()
    changed: int = 0
    restricted: bool = False
    sold_series: int = 0
    sold_size: int = 0

    def encode(self, salt: bytes) -> bytes:
        """Returns the canonical leaf."""
        return _TWIN_FORM.encode(
            self.changed,
            [*self.collections],
            self.number,
            self.restricted,
            salt,
            [*self.series],
            self.sold_series,
            self.sold_size,
        )

    @classmethod
    def decode(cls, raw: bytes) -> PrivateTwin:
        """Reads the canonical leaf, or raises DATA_DAMAGED."""
        changed, collections, number, restricted, _, series, *sold = split_leaf(_TWIN_FORM, raw)
        return cls(
            number,
            tuple(map(str, series)),
            tuple(map(str, collections)),
            changed,
            restricted,
            *sold,
        )


def private_leaf_key(series: str) -> str:
    """Returns the key of a private series in its twin's tree."""
    return _LEAF_PREFIX + series


def private_series_key(twin_id: str, series: str) -> bytes:
    """Returns the state key of a private series."""
    return f"private/{twin_id}/telemetry/{series}".encode()


def private_twin_key(twin_id: str) -> bytes:
    """Returns the state key of a `PrivateTwin`."""
    return PRIVATE_TWINS + twin_id.encode()


def twin_number_key(number: int) -> bytes:
    """Returns the state key whose value is the id of the twin with a number."""
    return TWIN_NUMBERS + str(number).encode()


def erased_count(series: PrivateSeries) -> int:
    """Returns how many bindings of a series are erased."""
    return sum(binding.erased > 0 for binding in series.bindings)


def twin_count(raw: bytes | None) -> int:
    """Returns the number in the record at `TWIN_COUNT_KEY`, or raises DATA_DAMAGED."""
    count = 0 if raw is None else decode_leaf(raw)
    if not isinstance(count, int):
        raise LedgerError(Code.DATA_DAMAGED, "the number of twins with private series")
    return count


def find_private_series(state: StateView, twin_id: str, series: str) -> PrivateSeries | None:
    """Returns the record of a series; None if it was never private."""
    raw = state.get(private_series_key(twin_id, series))
    return None if raw is None else PrivateSeries.decode(series, raw)


def find_private_twin(state: StateView, twin_id: str) -> PrivateTwin | None:
    """Returns the record of a twin; None if it never had a private series."""
    raw = state.get(private_twin_key(twin_id))
    return None if raw is None else PrivateTwin.decode(raw)


def find_numbered_twin(state: StateView, number: int) -> TwinId | None:
    """Returns the twin with a number, or None."""
    raw = state.get(twin_number_key(number))
    return None if raw is None else TwinId(str(decode_leaf(raw)))


@lru_cache(8)
def _series_names(raw: bytes) -> tuple[str, ...]:
    """Neighbouring keys are of one twin, whose record can name a thousand series."""
    return PrivateTwin.decode(raw).series


def find_binding(state: StateView, key: int) -> tuple[TwinId, str, SeriesBinding] | None:
    """Returns the twin, the series and the binding that a segment's key names, or None."""
    parts = split_key(key)
    twin_id = find_numbered_twin(state, parts.twin)
    raw = None if twin_id is None else state.get(private_twin_key(twin_id))
    names = () if raw is None else _series_names(raw)
    if twin_id is None or parts.series >= len(names):
        return None
    series = find_private_series(state, twin_id, names[parts.series])
    if series is None or parts.binding >= len(series.bindings):
        return None
    return twin_id, series.name, series.bindings[parts.binding]


def private_series_of(state: StateView, twin_id: str) -> list[PrivateSeries]:
    """Returns all private series of a twin, by their numbers."""
    twin = find_private_twin(state, twin_id)
    records = [find_private_series(state, twin_id, name) for name in twin.series] if twin else []
    return [record for record in records if record is not None]
