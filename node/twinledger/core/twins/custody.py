"""Custody in the agreed state: who has a twin's thing, and who had it.

custody/ID              the present custodian. A twin without this record is with its owner
custody-entry/ID/#N     one hand-over, sale or report, which never changes

The entries' `since_us` never falls. So a run of consecutive entries proves who had the thing
throughout a period, and that no hand-over is left out.
"""

from __future__ import annotations

from collections.abc import Iterable
from enum import StrEnum
from typing import Final

from twinledger.core.ledger import names
from twinledger.core.ledger.canonical import MapForm, encode
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.frozen import frozen
from twinledger.core.ledger.names import MemberName, TwinId
from twinledger.core.ledger.state import StateView, split_leaf
from twinledger.core.twins.records import Origin, TwinRecord

CUSTODY: Final[bytes] = b"custody/"
ENTRIES: Final[bytes] = b"custody-entry/"
CUSTODY_TALLY: Final[bytes] = b"custody"
"""Counts the records under `CUSTODY`, so that a ledger without any looks for none."""
CLOCK_LEAD_US_MAX: Final = 60_000_000
"""How far a stated time may lie after its block's, which then counts. Phones' clocks differ."""

_RECORD: Final = MapForm(custodian=str, entries=int, report=str, salt=bytes, since_us=int)
_ENTRY: Final = MapForm(
    container=str,
    giver=str,
    kind=str,
    note=str,
    origin=dict,
    photo=str,
    photo_version=int,
    receiver=str,
    reservation=str,
    salt=bytes,
    seen=int,
    since_us=int,
)


class CustodyKind(StrEnum):
    """The kinds of entries."""

    HAND_OVER = "hand-over"
    """The giver and the receiver signed."""
    SALE = "sale"
    """The seller had the thing, and the buyer took it with the twin."""
    TAKE_OVER = "take-over"
    """After a report, the owner and the receiver signed. The giver did not."""
    LOST = "lost"
    """The owner says that the custodian has lost it."""
    UNANSWERED = "unanswered"
    """The owner says that the custodian does not answer."""

    @property
    def is_report(self) -> bool:
        """Whether it is the owner's word, and leaves the custodian as it is."""
        return self in (CustodyKind.LOST, CustodyKind.UNANSWERED)


@frozen
class CustodyRecord:
    """The present custody of a twin.

    Attributes:
        custodian: The member that has the thing.
        entries: The number of the twin's entries.
        report: The kind of the last entry if that is a report; else empty.
        since_us: Since when the custodian has it.
    """

    custodian: MemberName
    entries: int
    report: str
    since_us: int

    def encode(self, salt: bytes) -> bytes:
        """Returns the canonical leaf."""
        return _RECORD.encode(self.custodian, self.entries, self.report, salt, self.since_us)

    @staticmethod
    def decode(raw: bytes) -> CustodyRecord:
        """Reads the canonical leaf, or raises DATA_DAMAGED."""
        custodian, entries, report, _, since_us = split_leaf(_RECORD, raw)
        return CustodyRecord(custodian, entries, report, since_us)


@frozen
class CustodyEntry:
    """One hand-over, sale or report.

    Attributes:
        kind: Which of these it is, and so who signed it.
        giver: The custodian before it.
        receiver: The custodian after it. In a report that is the same.
        since_us: Since when the receiver has the thing. A report repeats the previous entry's.
        origin: Its authors, its block, and the time that they stated.
        note: The note of a hand-over, or the reason of a report.
        reservation: The receiver's reservation; empty if it accepted without one.
        seen: The last block before the receiver signed; 0 in a report.
        photo: The name of a file of the twin; empty if there is none.
        photo_version: That file's version at the hand-over.
        container: The twin with which this one went as a part; else empty.
    """

    kind: CustodyKind
    giver: MemberName
    receiver: MemberName
    since_us: int
    origin: Origin
    note: str = ""
    reservation: str = ""
    seen: int = 0
    photo: str = ""
    photo_version: int = 0
    container: str = ""

    def encode(self, salt: bytes) -> bytes:
        """Returns the canonical leaf."""
        before = (self.container, self.giver, self.kind.value, self.note)
        after = (self.photo, self.photo_version, self.receiver, self.reservation, salt, self.seen)
        return _ENTRY.join(
            *map(encode, before), self.origin.encode(), *map(encode, after), encode(self.since_us)
        )

    @staticmethod
    def decode(raw: bytes) -> CustodyEntry:
        """Reads the canonical leaf, or raises DATA_DAMAGED."""
        fields = dict(zip(_ENTRY.keys, split_leaf(_ENTRY, raw), strict=True))
        del fields["salt"]
        if fields["kind"] not in [kind.value for kind in CustodyKind]:
            raise LedgerError(Code.DATA_DAMAGED, "the record of a hand-over")
        fields.update(kind=CustodyKind(fields["kind"]), origin=Origin.read(fields["origin"]))
        return CustodyEntry(**fields)


def custody_key(twin_id: str) -> bytes:
    """Returns the state key of a `CustodyRecord`."""
    return CUSTODY + twin_id.encode()


def entry_key(twin_id: str, number: int) -> bytes:
    """Returns the state key of a `CustodyEntry` with a number from 1."""
    return ENTRIES + f"{twin_id}/#{number}".encode()


def twin_of_entry(text: str) -> tuple[TwinId, str]:
    """Returns the twin, and the path of the whole twin, for a key like ID/#N."""
    return names.twin_id(text.partition("/")[0]), ""


def find_custody(state: StateView, twin_id: str) -> CustodyRecord | None:
    """Returns a twin's record; None if it has always been with its owner."""
    raw = state.get(custody_key(twin_id))
    return None if raw is None else CustodyRecord.decode(raw)


def custodian_of(state: StateView, twin: TwinRecord) -> MemberName:
    """Returns the member that has a twin's thing."""
    record = find_custody(state, twin.twin_id)
    return twin.owner if record is None else record.custodian


def load_entries(state: StateView, twin_id: str, numbers: Iterable[int]) -> list[CustodyEntry]:
    """Returns the entries with these numbers, which must exist."""
    return [CustodyEntry.decode(state.get(entry_key(twin_id, number)) or b"") for number in numbers]
