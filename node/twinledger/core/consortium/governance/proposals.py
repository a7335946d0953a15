"""The records of proposals in the state. Decided proposals are kept too."""

from __future__ import annotations

from enum import StrEnum
from typing import TYPE_CHECKING, Final

from twinledger.core.consortium.governance.changes import (
    AdmitMember,
    Change,
    ChangeProtocol,
    ChangeRules,
    GrantNamespaces,
    ReleaseSignOffs,
    RemoveMember,
)
from twinledger.core.consortium.governance.protocol import Protocol
from twinledger.core.consortium.members import Consortium
from twinledger.core.ledger import names
from twinledger.core.ledger.canonical import CanonicalValue, Timestamp, encode
from twinledger.core.ledger.deferred import deferred
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.frozen import frozen
from twinledger.core.ledger.names import IdentityName, MemberName
from twinledger.core.ledger.state import StateDraft, StateView, decode_leaf

if TYPE_CHECKING:
    from twinledger.core.consortium.governance import plan as plan_module
else:
    plan_module = deferred("twinledger.core.consortium.governance.plan")

PROPOSALS: Final = b"proposal/"
COUNT_KEY: Final = b"proposals"
HEIGHT_PASSED: Final = "height passed"


class Status(StrEnum):
    """The status of a proposal. An expired one stays open, but accepts no votes."""

    OPEN = "open"
    PASSED = "passed"
    REJECTED = "rejected"
    WITHDRAWN = "withdrawn"


@frozen
class Proposal:
    """A proposal.

    Attributes:
        number: Proposals are numbered from 1, in the order in which they were made.
        change: The proposed change.
        ground: The hash of the state that its plan assumes, 32 bytes.
        proposer: The identity that made it.
        height: The block in which it was made.
        expires_at_us: The last block time at which it can be voted on.
        votes: The votes by member; True approves. The proposer's member approves by proposing.
        status: Whether it is open, or how it ended.
        decided_height: The block that decided or withdrew it; 0 while it is open.
        reason: Why it was made; may be empty.
        basis: The hash of the part of the ground that its plan depends on. Empty if it was made
            under protocol 1, and then depends on the whole ground.
    """

    number: int
    change: Change
    ground: bytes
    proposer: IdentityName
    height: int
    expires_at_us: int
    votes: dict[MemberName, bool]
    status: Status = Status.OPEN
    decided_height: int = 0
    reason: str = ""
    basis: bytes = b""

    @property
    def plan(self) -> bytes:
        """The hash that a vote names."""
        return plan_module.plan_hash(self.ground, self.change)

    @property
    def proposing_member(self) -> MemberName:
        """The proposer's member."""
        return names.member_of(self.proposer)

    @property
    def approvals(self) -> int:
        """How many members approve."""
        return sum(self.votes.values())

    def stands_on(self, consortium: Consortium, protocol: Protocol) -> bool:
        """Returns whether nothing has changed that its plan depends on."""
        if self.basis:
            return self.basis == plan_module.proposal_inputs_hash(consortium, protocol, self.change)
        return self.ground == plan_module.agreed_terms_hash(consortium, protocol)

    def status_text(self, ground: bytes | None, time_us: int) -> str:
        """Returns its status, or why it cannot pass although open. `ground` is None if unknown."""
        if self.status is Status.OPEN and time_us > self.expires_at_us:
            return "expired"
        if self.status is Status.OPEN and ground not in (None, self.ground):
            return "ground moved"
        return str(self.status)

    def status_in(
        self, consortium: Consortium, protocol: Protocol | None, height: int, time_us: int
    ) -> str:
        """Returns `status_text` after the block of a height. `protocol` is None if unknown.

        An upgrade whose first block would come before the next vote is "height passed".
        """
        ground = None
        if protocol and self.status is Status.OPEN and not self.stands_on(consortium, protocol):
            ground = plan_module.agreed_terms_hash(consortium, protocol)
        text = self.status_text(ground, time_us)
        change = self.change
        is_late = isinstance(change, ChangeProtocol) and change.activation_height <= height + 1
        return HEIGHT_PASSED if is_late and text == Status.OPEN else text

    def encode(self) -> bytes:
        """Returns the canonical leaf."""
        votes: dict[str, CanonicalValue] = {str(m): vote for m, vote in self.votes.items()}
        added: dict[str, CanonicalValue] = {"basis": self.basis, "reason": self.reason}
        return encode(
            {
                **(added if self.basis else {}),
                "change": plan_module.change_value(self.change),
                "ground": self.ground,
                "proposer": self.proposer,
                "height": self.height,
                "expires_at": Timestamp(self.expires_at_us),
                "votes": votes,
                "status": self.status.value,
                "decided_height": self.decided_height,
            }
        )

    @classmethod
    def decode(cls, number: int, raw: bytes) -> Proposal:
        """Reads the canonical leaf, or raises DATA_DAMAGED."""
        match decode_leaf(raw):
            case {
                "change": dict(change),
                "ground": bytes(ground),
                "proposer": str(proposer),
                "height": int(height),
                "expires_at": Timestamp() as expires_at,
                "votes": dict(votes),
                "status": str(status),
                "decided_height": int(decided_height),
                **added,
            } if status in set(Status):
                reason = added.get("reason", "")
                basis = added.get("basis", b"")
                if not isinstance(reason, str) or not isinstance(basis, bytes):
                    raise _damaged()
                return cls(
                    number=number,
                    change=_read_change(change),
                    ground=ground,
                    proposer=IdentityName(proposer),
                    height=height,
                    expires_at_us=expires_at.us,
                    votes={MemberName(name): vote is True for name, vote in votes.items()},
                    status=Status(status),
                    decided_height=decided_height,
                    reason=reason,
                    basis=basis,
                )
            case _:
                raise _damaged()


def _read_change(value: dict[str, CanonicalValue]) -> Change:
    match value:
        case {"kind": "admit_member", "join_file": bytes(join_file)}:
            return AdmitMember(join_file)
        case {"kind": "remove_member", "member": str(member)}:
            return RemoveMember(MemberName(member))
        case {"kind": "change_rules", "rules": dict(rules), "limits": dict(limits)}:
            return ChangeRules(_numbers(rules), _numbers(limits))
        case {"kind": "change_protocol", "version": int(version), "activation_height": int(height)}:
            return ChangeProtocol(version, height)
        case {"kind": "grant_namespaces", "namespaces": list(namespaces), "member": str(member)}:
            return GrantNamespaces(tuple(map(str, namespaces)), member)
        case {"kind": "release_sign_offs", "member": str(member)}:
            return ReleaseSignOffs(MemberName(member))
        case _:
            raise _damaged()


def _numbers(value: dict[str, CanonicalValue]) -> tuple[tuple[str, int], ...]:
    return tuple([(name, number) for name, number in value.items() if isinstance(number, int)])


def _damaged() -> LedgerError:
    return LedgerError(Code.DATA_DAMAGED, "a proposal's record is not well-formed")


def proposal_key(number: int) -> bytes:
    """Returns a proposal's state key. It has ten digits, so that keys sort like numbers."""
    return PROPOSALS + b"%010d" % number


def count(state: StateView) -> int:
    """Returns how many proposals were ever made."""
    return proposal_count(state.get(COUNT_KEY))


def proposal_count(raw: bytes | None) -> int:
    """Decodes the value at COUNT_KEY; an absent value means 0."""
    number = 0 if raw is None else decode_leaf(raw)
    if not isinstance(number, int):
        raise _damaged()
    return number


def find_proposal(state: StateView, number: int) -> Proposal | None:
    """Returns the proposal with this number, if there is one."""
    raw = state.get(proposal_key(number))
    return None if raw is None else Proposal.decode(number, raw)


def store_proposal(state: StateDraft, proposal: Proposal) -> None:
    """Stores a proposal, and updates the count if it is new."""
    state.put(proposal_key(proposal.number), proposal.encode())
    if proposal.number > count(state):
        state.put(COUNT_KEY, encode(proposal.number))
