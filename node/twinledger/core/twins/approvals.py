"""Approvals in the agreed state: operations that wait until other identities agree to them.

Decided and expired ones are kept too. ``operations.approvals`` asks, approves and declines, and
``execution.approvals`` executes what was approved.
"""

from __future__ import annotations

import struct
from collections.abc import Iterable, Sequence
from dataclasses import replace
from enum import StrEnum
from typing import Any, Final, NamedTuple

from twinledger.core.consortium.identities import IdentityRecord
from twinledger.core.ledger import domains
from twinledger.core.ledger.canonical import CanonicalValue, MapForm, encode
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.frozen import frozen
from twinledger.core.ledger.limits import DAY_US
from twinledger.core.ledger.names import IdentityName, MemberName, TwinId, member_of
from twinledger.core.ledger.roles import Role
from twinledger.core.ledger.state import StateDraft, StateView, decode_leaf, split_leaf
from twinledger.core.ledger.wire import read_message
from twinledger.core.twins.access_rules import parties_of
from twinledger.core.twins.records import Origin
from twinledger.v1.operation_pb2 import Operation

APPROVALS: Final[bytes] = b"approval/"
COUNT_KEY: Final[bytes] = b"approvals"
OPEN_LISTS: Final[bytes] = b"open-approvals/"

LIFETIME_US_MAX: Final = 30 * DAY_US
OPERATIONS_BYTES_MAX: Final = 32_768
OPEN_MAX: Final = 256
OPEN_BYTES_MAX: Final = 1 << 20
"""The open approvals that one member may have asked for, and the bytes of their operations."""

_FORM: Final = MapForm(
    asked=dict,
    closed=object,
    ground=bytes,
    lifetime_us=int,
    operations=list,
    reason=str,
    required=int,
    salt=bytes,
    seats=list,
    status=str,
    twins=list,
)
_ANSWER_FORM: Final = MapForm(approves=bool, origin=dict, public_key=bytes, reason=str)
_OPEN_ENTRY: Final = struct.Struct(">qqI")


class ApprovalStatus(StrEnum):
    """The status of an approval. The state never has EXPIRED: such an approval stays OPEN there."""

    OPEN = "open"
    EXECUTED = "executed"
    DECLINED = "declined"
    WITHDRAWN = "withdrawn"
    EXPIRED = "expired"


@frozen
class Answer:
    """One identity's signed word on an approval.

    Attributes:
        approves: True if it asked or approved, False if it declined or withdrew.
        public_key: The key that signed. An approval counts only while its identity has this key.
        reason: Why it declined or withdrew; else empty.
        origin: Its transaction, whose first author is the identity.
    """

    approves: bool
    public_key: bytes
    reason: str
    origin: Origin

    @property
    def identity(self) -> IdentityName:
        """The identity."""
        return self.origin.authors[0]


@frozen
class Seat:
    """A party that is asked, such as ``member:recycler``, and the newest answer given for it."""

    party: str
    answer: Answer | None = None

    @property
    def declined(self) -> bool:
        """Whether it has declined, which is final."""
        return self.answer is not None and not self.answer.approves


@frozen
class ApprovalRecord:
    """An approval.

    Attributes:
        number: Approvals are numbered from 1, in the order in which they were asked for.
        asked: The asker's word.
        reason: Why the asker wants it.
        lifetime_us: How long after it was asked for it can be approved.
        operations: The serialized operations.
        twins: The twins that they update, ascending.
        seats: The parties that are asked.
        required: How many of them must approve at least.
        ground: The hash of the twins' owners, policies and rules when it was asked for.
        salt: 16 bytes, so that no hash confirms guessed content.
        status: Whether it is open, or how it ended.
        closed: The answer that ended it; None while it is open.
    """

    number: int
    asked: Answer
    reason: str
    lifetime_us: int
    operations: tuple[bytes, ...]
    twins: tuple[TwinId, ...]
    seats: tuple[Seat, ...]
    required: int
    ground: bytes
    salt: bytes
    status: ApprovalStatus = ApprovalStatus.OPEN
    closed: Answer | None = None

    @property
    def member(self) -> MemberName:
        """The asker's member."""
        return member_of(self.asked.identity)

    @property
    def expires_at_us(self) -> int:
        """The last block time at which it can be approved."""
        return self.asked.origin.block_time_us + self.lifetime_us

    @property
    def hash(self) -> bytes:
        """The hash that an approver's transaction names."""
        parties = [seat.party for seat in self.seats]
        return approval_hash(
            self.asked.identity,
            self.reason,
            self.lifetime_us,
            parties,
            self.required,
            self.operations,
            self.salt,
        )

    def status_at(self, time_us: int) -> ApprovalStatus:
        """Returns its status at a block time."""
        is_expired = self.status is ApprovalStatus.OPEN and time_us > self.expires_at_us
        return ApprovalStatus.EXPIRED if is_expired else self.status

    def messages(self) -> list[Operation]:
        """Returns its operations, or raises MALFORMED."""
        return [read_message(Operation, raw, newer=True) for raw in self.operations]

    def seat_of(self, record: IdentityRecord) -> int | None:
        """Returns the position of the seat for which an identity would answer, or None.

        That is the seat that has its answer; else the narrowest that is free; else the narrowest.
        So the identities of one party can replace only each other, and never fill an approval up.
        The asker and auditors have no seat, and a device only one that names it or its role.
        """
        if record.role is Role.AUDITOR or record.identity == self.asked.identity:
            return None
        subjects = list(parties_of(record.identity, record.role))
        if record.role is Role.DEVICE:
            subjects.pop()
        ranked = [
            (
                seat.answer is None or seat.answer.identity != record.identity,
                seat.answer is not None,
                subjects.index(seat.party),
                position,
            )
            for position, seat in enumerate(self.seats)
            if seat.party in subjects and not seat.declined
        ]
        return min(ranked)[-1] if ranked else None

    def answered(self, position: int, answer: Answer) -> ApprovalRecord:
        """Returns the approval with an answer in one seat."""
        seats = list(self.seats)
        seats[position] = replace(seats[position], answer=answer)
        return replace(self, seats=tuple(seats))

    def encode(self) -> bytes:
        """Returns the canonical leaf."""
        return _FORM.encode(
            _answer_value(self.asked),
            _answer_value(self.closed),
            self.ground,
            self.lifetime_us,
            list(self.operations),
            self.reason,
            self.required,
            self.salt,
            [[seat.party, _answer_value(seat.answer)] for seat in self.seats],
            self.status.value,
            list(self.twins),
        )

    @classmethod
    def decode(cls, number: int, raw: bytes) -> ApprovalRecord:
        """Reads the canonical leaf, or raises DATA_DAMAGED."""
        fields = dict(zip(_FORM.keys, split_leaf(_FORM, raw), strict=True))
        try:
            fields["asked"] = _read_answer(fields["asked"])
            fields["closed"] = _read_optional_answer(fields["closed"])
            fields["seats"] = [_read_seat(seat) for seat in fields["seats"]]
            fields["status"] = ApprovalStatus(fields["status"])
        except ValueError:
            raise _damaged() from None
        for name, kind in (("operations", bytes), ("twins", str)):
            if any(type(item) is not kind for item in fields[name]):
                raise _damaged()
        for name in ("operations", "seats", "twins"):
            fields[name] = tuple(fields[name])
        return cls(number, **fields)


def _answer_value(answer: Answer | None) -> CanonicalValue:
    if answer is None:
        return None
    return {
        "approves": answer.approves,
        "origin": decode_leaf(answer.origin.encode()),
        "public_key": answer.public_key,
        "reason": answer.reason,
    }


def _read_seat(value: CanonicalValue) -> Seat:
    match value:
        case [str(party), answer]:
            return Seat(party, _read_optional_answer(answer))
    raise _damaged()


def _read_optional_answer(value: Any) -> Answer | None:
    return None if value is None else _read_answer(value)


def _read_answer(value: Any) -> Answer:
    if not _ANSWER_FORM.fits(value) or not value["origin"].get("authors"):
        raise _damaged()
    origin = Origin.read(value["origin"])
    return Answer(value["approves"], value["public_key"], value["reason"], origin)


def _damaged() -> LedgerError:
    return LedgerError(Code.DATA_DAMAGED, "the record of an approval")


def approval_hash(
    asker: str,
    reason: str,
    lifetime_us: int,
    parties: Sequence[str],
    required: int,
    operations: Sequence[bytes],
    salt: bytes,
) -> bytes:
    """Returns the hash of what is approved. It follows from the record, and from the asking too."""
    content = encode([asker, reason, lifetime_us, [*parties], required, [*operations], salt])
    return domains.domain_hash(domains.APPROVAL, content)


def approval_key(number: int) -> bytes:
    """Returns an approval's state key. It has ten digits, so that keys sort like numbers."""
    return APPROVALS + b"%010d" % number


def approval_count(raw: bytes | None) -> int:
    """Decodes the value at COUNT_KEY: how many approvals there ever were."""
    count = 0 if raw is None else decode_leaf(raw)
    if type(count) is not int:
        raise _damaged()
    return count


def find_approval(state: StateView, number: int) -> ApprovalRecord | None:
    """Returns the approval with this number, if there is one."""
    raw = state.get(approval_key(number))
    return None if raw is None else ApprovalRecord.decode(number, raw)


class OpenEntry(NamedTuple):
    """An approval in its member's list of open ones, with the bytes of its operations."""

    number: int
    expires_at_us: int
    size: int


def open_list_key(member: str) -> bytes:
    """Returns the state key of the list of the open approvals that a member asked for."""
    return OPEN_LISTS + member.encode()


def decode_open_list(raw: bytes | None) -> list[OpenEntry]:
    """Reads such a list, which may still hold expired approvals; or raises DATA_DAMAGED."""
    packed = b"" if raw is None else decode_leaf(raw)
    if not isinstance(packed, bytes) or len(packed) % _OPEN_ENTRY.size:
        raise _damaged()
    return list(map(OpenEntry._make, _OPEN_ENTRY.iter_unpack(packed)))


def load_open_list(state: StateView, member: str, time_us: int) -> list[OpenEntry]:
    """Returns a member's approvals that are open at a block time."""
    entries = decode_open_list(state.get(open_list_key(member)))
    return [entry for entry in entries if time_us <= entry.expires_at_us]


def store_open_list(state: StateDraft, member: str, entries: Iterable[OpenEntry]) -> None:
    """Stores such a list. An empty one has no leaf."""
    if packed := b"".join([_OPEN_ENTRY.pack(*entry) for entry in entries]):
        state.put(open_list_key(member), encode(packed))
    else:
        state.delete(open_list_key(member))


def close(
    state: StateDraft,
    approval: ApprovalRecord,
    status: ApprovalStatus,
    answer: Answer,
    time_us: int,
) -> None:
    """Stores an approval as ended by an answer, and takes it off its member's list."""
    closed = replace(approval, status=status, closed=answer)
    state.put(approval_key(approval.number), closed.encode())
    entries = load_open_list(state, approval.member, time_us)
    store_open_list(
        state, approval.member, [entry for entry in entries if entry.number != approval.number]
    )
