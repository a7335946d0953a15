"""The record of a collection's day: a hash chain over its segments, and its seals."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any, Final

from twinledger.core.ledger import domains
from twinledger.core.ledger.canonical import CanonicalValue, MapForm, decode, encode
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.frozen import frozen
from twinledger.core.ledger.names import IdentityName, MemberName, member_of
from twinledger.core.ledger.state import StateView, split_leaf
from twinledger.core.ledger.transaction import TransactionId
from twinledger.core.twins.private.keys import ROOT_BYTES
from twinledger.core.twins.records import Origin

DAYS: Final[bytes] = b"collection-day/"
LINK_BYTES: Final = ROOT_BYTES + 4 + 32

_DAY_FORM: Final = MapForm(digest=bytes, first_height=int, height=int, seals=list, segments=int)
_SEAL_FORM: Final = MapForm(
    confirmed=list,
    digest=bytes,
    disputed=list,
    file=bytes,
    height=int,
    number=int,
    root=bytes,
    sealer=str,
    segments=int,
    time_us=int,
)


@frozen
class SegmentEntry:
    """All that the ledger knows of a segment. It follows from its block, and is in no record.

    Attributes:
        number: Its position in its day, from 1.
        root: The root of its tree.
        hours: Bit h is set if it has a leaf of the hour h.
        origin: Its transaction.
        file: The SHA-256 of the file as its author packed it.
        corrects: Whether it holds corrections, and not samples.
    """

    number: int
    root: bytes
    hours: int
    origin: Origin
    file: bytes
    corrects: bool

    @property
    def details(self) -> bytes:
        """The part that a proof of a series outside its range does not show."""
        origin = self.origin
        position = [origin.height, origin.index, origin.block_time_us, origin.transaction_id]
        return encode([[*origin.authors], *position, self.file, self.corrects])

    @property
    def link(self) -> bytes:
        """The bytes that its day's digest covers."""
        details = domains.domain_hash(domains.SEGMENT_DETAILS, self.details)
        return self.root + self.hours.to_bytes(4) + details

    def encode(self) -> bytes:
        """Returns its root, its hours and its details, as they are stored and sent."""
        return self.root + self.hours.to_bytes(4) + self.details

    @classmethod
    def decode(cls, number: int, raw: bytes) -> SegmentEntry:
        """Reads the result of `encode`, or raises MALFORMED."""
        root, hours = split_link(raw)
        return cls(number, root, hours, *read_details(raw[ROOT_BYTES + 4 :]))


def split_link(link: bytes) -> tuple[bytes, int]:
    """Returns the root and the hours in a segment's link."""
    return link[:ROOT_BYTES], int.from_bytes(link[ROOT_BYTES : ROOT_BYTES + 4])


def read_details(raw: bytes) -> tuple[Origin, bytes, bool]:
    """Returns a segment's origin, its file's hash and whether it corrects; raises MALFORMED."""
    items: Any = decode(raw)
    if type(items) is list and list(map(type, items)) == [list, int, int, int, bytes, bytes, bool]:
        authors, height, index, time_us, transaction, file, corrects = items
        if set(map(type, authors)) == {str}:
            origin = Origin(TransactionId(transaction), (*authors,), None, time_us, height, index)
            return origin, file, corrects
    raise LedgerError(Code.MALFORMED, "the details of a segment")


def chain_links(digest: bytes, links: Iterable[bytes]) -> bytes:
    """Returns a day's digest after more segments. Before the first one it is 32 zero bytes."""
    for link in links:
        digest = domains.sha256_of(domains.SEGMENT_CHAIN, digest, link)
    return digest


@frozen
class Seal:
    """The owner's word that one tree holds all that counts of a day's first segments.

    Attributes:
        number: Its position among the day's seals, from 1.
        segments: How many segments it covers.
        digest: The day's digest after those, by the sealer's word.
        root: The root of its tree.
        file: The SHA-256 of the file as the sealer packed it.
        sealer: Who made it.
        height: Its block.
        time_us: That block's time.
        confirmed: The identities that computed the same seal, one for each member.
        disputed: The identities that computed a different seal, one for each member.
    """

    number: int
    segments: int
    digest: bytes
    root: bytes
    file: bytes
    sealer: IdentityName
    height: int
    time_us: int
    confirmed: tuple[IdentityName, ...] = ()
    disputed: tuple[IdentityName, ...] = ()

    @property
    def vouchers(self) -> dict[MemberName, IdentityName]:
        """The members that vouch for it, each with the identity that said so."""
        against = set(map(member_of, self.disputed))
        identities = (self.sealer, *self.confirmed)
        return {
            member_of(identity): identity
            for identity in identities
            if member_of(identity) not in against
        }


def _seal_value(seal: Seal) -> CanonicalValue:
    fields = {name: getattr(seal, name) for name in _SEAL_FORM.keys}
    return {**fields, "confirmed": [*seal.confirmed], "disputed": [*seal.disputed]}


def _read_seal(item: Any) -> Seal:
    if not _SEAL_FORM.fits(item):
        raise LedgerError(Code.DATA_DAMAGED, "the record of a seal")
    return Seal(**item | {name: tuple(map(str, item[name])) for name in ("confirmed", "disputed")})


@frozen
class Day:
    """The record of one collection and day.

    Attributes:
        segments: The number of its segments.
        digest: The end of the hash chain over their links.
        first_height: The block of the first.
        height: The block of the last.
        seals: The seals on which some member relies or which it disputes, oldest first.
    """

    segments: int
    digest: bytes
    first_height: int
    height: int
    seals: tuple[Seal, ...] = ()

    def encode(self) -> bytes:
        """Returns the canonical leaf."""
        seals = [_seal_value(seal) for seal in self.seals]
        return _DAY_FORM.encode(self.digest, self.first_height, self.height, seals, self.segments)

    @classmethod
    def decode(cls, raw: bytes) -> Day:
        """Reads the canonical leaf, or raises DATA_DAMAGED."""
        digest, first_height, height, seals, segments = split_leaf(_DAY_FORM, raw)
        return cls(segments, digest, first_height, height, tuple(map(_read_seal, seals)))


def day_key(collection: str, day: int) -> bytes:
    """Returns the state key of a collection's day."""
    return DAYS + f"{collection}/{day}".encode()


def split_day_key(key: bytes) -> tuple[str, int]:
    """Returns the collection and the day in such a key."""
    _, collection, day = key.decode().split("/")
    return collection, int(day)


def find_day(state: StateView, collection: str, day: int) -> Day | None:
    """Returns the record of a day; None if it has no segment."""
    raw = state.get(day_key(collection, day))
    return None if raw is None else Day.decode(raw)
