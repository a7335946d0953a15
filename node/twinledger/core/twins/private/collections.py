"""Collections: all private samples with one owner, one list of readers and one retention."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from dataclasses import replace
from typing import Final, NamedTuple

from twinledger.core.ledger import domains
from twinledger.core.ledger.canonical import MapForm, encode
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.frozen import frozen
from twinledger.core.ledger.limits import DAY_US
from twinledger.core.ledger.names import MemberName
from twinledger.core.ledger.state import StateView, decode_leaf, split_leaf
from twinledger.core.twins.access_rules import CUSTODIAN, Subject
from twinledger.core.twins.content.rights import member_of_reader

COLLECTIONS: Final[bytes] = b"collection/"
CHANGES: Final[bytes] = b"collection-change/"
EVERY_MEMBER: Final = "all"
"""The reader that stands for every present and future member."""

_FORM: Final = MapForm(
    days=bytes, first_day=int, keep_days=int, owner=str, readers=list, revision=int
)


def collection_id(owner: str, readers: Iterable[str], keep_days: int) -> str:
    """Returns the id of the collection with an owner, ascending readers and a retention."""
    terms = encode([owner, list(readers), keep_days])
    return domains.domain_hash(domains.COLLECTION, terms)[:16].hex()


def is_custodian(reader: str) -> bool:
    """Returns whether a reader stands for whoever has the twin. No collection has such a one."""
    return reader.partition(":")[0] == CUSTODIAN


def is_holder(readers: Iterable[str], member: str) -> bool:
    """Returns whether a member has one of these readers. It may have left the consortium."""
    fixed = (reader for reader in readers if not is_custodian(reader))
    return any(reader == EVERY_MEMBER or member_of_reader(reader) == member for reader in fixed)


def named_holders(readers: Iterable[str]) -> set[MemberName]:
    """Returns the members that readers name; raises BAD_SUBJECT or BAD_READERS for no reader."""
    subjects = (Subject.parse(reader) for reader in readers if reader != EVERY_MEMBER)
    return {member_of_reader(subject.text) for subject in subjects if not subject.of_custodian}


def first_kept_day(keep_days: int, time_us: int) -> int:
    """Returns the first day that has not expired at a time."""
    return max(time_us // DAY_US - keep_days, 0) if keep_days else 0


@frozen
class Collection:
    """The record of a collection.

    Attributes:
        owner: The member that seals it.
        readers: The subjects that may read it, ascending. A binding can have lost some of them.
        keep_days: How long a day is kept after its end; 0 is for ever.
        revision: The number of its changes.
        first_day: The first day with a segment.
        day_bits: Bit i is set if the day `first_day + i` has a segment.
    """

    owner: MemberName
    readers: tuple[str, ...]
    keep_days: int
    revision: int = 0
    first_day: int = 0
    day_bits: int = 0

    @property
    def id(self) -> str:
        """Its id."""
        return collection_id(self.owner, self.readers, self.keep_days)

    @property
    def days(self) -> list[int]:
        """The days with a segment, ascending, even expired ones."""
        bits = reversed(f"{self.day_bits:b}")
        return [day for day, bit in enumerate(bits, self.first_day) if bit == "1"]

    def with_day(self, day: int) -> Collection:
        """Returns the record in which a day has a segment."""
        if not self.day_bits:
            return replace(self, first_day=day, day_bits=1)
        first = min(day, self.first_day)
        bits = self.day_bits << self.first_day - first | 1 << day - first
        return replace(self, first_day=first, day_bits=bits)

    def encode(self) -> bytes:
        """Returns the canonical leaf."""
        days = self.day_bits.to_bytes((self.day_bits.bit_length() + 7) // 8, "little")
        return _FORM.encode(
            days, self.first_day, self.keep_days, self.owner, [*self.readers], self.revision
        )

    @classmethod
    def decode(cls, raw: bytes) -> Collection:
        """Reads the canonical leaf, or raises DATA_DAMAGED."""
        days, first_day, keep_days, owner, readers, revision = split_leaf(_FORM, raw)
        bits = int.from_bytes(days, "little")
        return cls(owner, tuple(map(str, readers)), keep_days, revision, first_day, bits)


class Change(NamedTuple):
    """A change of a twin's bindings or terms, which writers and holders must take into account.

    Attributes:
        height: Its block.
        twin: The twin's number.
        erases: Whether a holder may have to destroy samples.
    """

    height: int
    twin: int
    erases: bool

    def encode(self) -> bytes:
        """Returns the canonical leaf."""
        return encode(list(self))

    @classmethod
    def decode(cls, raw: bytes) -> Change:
        """Reads the canonical leaf, or raises DATA_DAMAGED."""
        match decode_leaf(raw):
            case [int(height), int(twin), bool(erases)]:
                return cls(height, twin, erases)
        raise LedgerError(Code.DATA_DAMAGED, "the record of a collection's change")


def collection_key(collection: str) -> bytes:
    """Returns the state key of a collection."""
    return COLLECTIONS + collection.encode()


def change_key(collection: str, revision: int) -> bytes:
    """Returns the state key of a collection's change with a number from 1."""
    return CHANGES + f"{collection}/#{revision}".encode()


def find_collection(state: StateView, collection: str) -> Collection | None:
    """Returns the collection with an id, or None."""
    raw = state.get(collection_key(collection))
    return None if raw is None else Collection.decode(raw)


def changes(state: StateView, collection: str, revisions: Iterable[int]) -> Iterator[Change]:
    """Yields the changes that gave a collection these revisions."""
    for revision in revisions:
        yield Change.decode(state.get(change_key(collection, revision)) or b"")
