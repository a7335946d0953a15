"""The definition of a kind of operation, and the context in which every operation is applied."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from dataclasses import dataclass
from typing import Any, Final, Generic, TypeVar

from google.protobuf.message import Message

from twinledger.consortium.identities import IdentityRecord
from twinledger.consortium.members import Consortium, Member
from twinledger.ledger import keys, names
from twinledger.ledger.errors import Code, LedgerError
from twinledger.ledger.heads.endorsement import KeyEndorsement
from twinledger.ledger.key_proof import KeyProof
from twinledger.ledger.limits import Limits
from twinledger.ledger.names import MemberName
from twinledger.ledger.receipt import Event
from twinledger.ledger.roles import Role
from twinledger.ledger.state import StateDraft
from twinledger.ledger.transaction import TransactionId

M = TypeVar("M", bound=Message)
V = TypeVar("V")

HASH_SIZE: Final = 32
JOIN_FILE_BYTES_MAX: Final = 16_384


@dataclass(frozen=True, kw_only=True)
class OperationKind(Generic[M, V]):
    """Everything that the ledger knows about one kind of operation.

    Attributes:
        message: The protobuf message that defines it: one choice of ``Operation.kind``.
        read: Makes every check that needs no state, and returns the typed value. That may be the
            message itself.
        apply: Checks the operation against the state, changes the state and returns the event. If
            it raises, the changes of the whole transaction are dropped.
        work: The most that it costs, in the microseconds of ``execution.work``.
        may_end_keys: Whether a key may be unable to sign afterwards. Execution then checks the
            authors again, and the SDK expects that its own key may be refused.
        extra_work: Returns the cost beyond `work`, given the value and the number of authors.
        key_proofs: Returns the proofs of the keys that it registers. They are verified together
            with the transaction's signatures.
    """

    message: type[M]
    read: Callable[[M, Limits], V]
    apply: Callable[[StateDraft, V, Context], Event]
    work: int
    may_end_keys: bool
    extra_work: Callable[[V, int], int] | None = None
    key_proofs: Callable[[V], Iterable[KeyProof]] | None = None


class Context:
    """The authors of an operation and its position in the chain.

    Attributes:
        chain_id: The chain, 32 bytes.
        agreed: The consortium before the block. Its limits, `require_models` and namespaces apply
            to the whole block, so no operation pays for reading that large record.
        height: The block's height.
        time_us: The block time.
        transaction_id: The id of the operation's transaction.
        salt: The transaction's 16 random bytes.
        authors: The transaction's authors, as registered now; none of them is revoked.
        transaction_index: The transaction's position in the block.
        operation_index: The operation's position in the transaction.
        replayed: Whether the ledger has committed the operation, and a reader applies it again to
            rebuild its twin (``queries.rebuilding``). The state then holds only that twin and
            the authors only their names, so checks that need more must be left out.
    """

    __slots__ = (
        "agreed",
        "authors",
        "chain_id",
        "height",
        "operation_index",
        "replayed",
        "salt",
        "time_us",
        "transaction_id",
        "transaction_index",
    )

    def __init__(
        self,
        chain_id: bytes,
        agreed: Consortium,
        height: int,
        time_us: int,
        transaction_id: TransactionId,
        salt: bytes,
        authors: tuple[IdentityRecord, ...],
        transaction_index: int,
        operation_index: int,
        *,
        replayed: bool = False,
    ) -> None:
        self.chain_id: Final = chain_id
        self.agreed: Final = agreed
        self.height: Final = height
        self.time_us: Final = time_us
        self.transaction_id: Final = transaction_id
        self.salt: Final = salt
        self.authors: Final = authors
        self.transaction_index: Final = transaction_index
        self.operation_index: Final = operation_index
        self.replayed: Final = replayed

    @property
    def limits(self) -> Limits:
        """The limits under which the block is executed."""
        return self.agreed.limits

    @property
    def first_member(self) -> MemberName:
        """The first author's member, which owns whatever the operation creates."""
        return self.authors[0].member

    def voter(self, consortium: Consortium) -> tuple[IdentityRecord, Member]:
        """Returns the first author who is an admin of a member, and that member.

        Raises:
            LedgerError: NOT_A_VOTER.
        """
        for author in self.authors:
            member = consortium.member(author.member)
            if author.role is Role.ADMIN and member is not None:
                return author, member
        raise LedgerError(Code.NOT_A_VOTER, f"{self.authors[0].identity} is not an admin")

    def require_admin(self, member: MemberName) -> None:
        """Raises ACCESS_DENIED unless an author is an admin of this member."""
        if not any(a.role is Role.ADMIN and a.member == member for a in self.authors):
            raise LedgerError(Code.ACCESS_DENIED, f"only an admin of {member} may do this")

    def require_any_admin(self) -> None:
        """Raises ACCESS_DENIED unless an author is an admin of some member."""
        if not any(a.role is Role.ADMIN for a in self.authors):
            raise LedgerError(Code.ACCESS_DENIED, "it requires an admin of a member")

    def require_operator(self) -> None:
        """Raises ACCESS_DENIED unless an author is an admin or operator of some member."""
        if not any(a.role in (Role.ADMIN, Role.OPERATOR) for a in self.authors):
            raise LedgerError(Code.ACCESS_DENIED, "it requires an admin or operator of a member")


def optional(message: Any, field: str) -> Any:
    """Returns an optional field of a message, or None if it is absent."""
    return getattr(message, field) if message.HasField(field) else None


def read_endorsement(message: Any) -> KeyEndorsement | None:
    """Returns a message's endorsement, or None if it has none; raises BAD_NODE."""
    if not message.HasField("endorsement"):
        return None
    admin, signature = message.endorsement.admin, message.endorsement.signature
    if not names.is_name(admin) or len(signature) != keys.SIGNATURE_SIZE:
        detail = "an endorsement has an admin's name and a signature of 64 bytes"
        raise LedgerError(Code.BAD_NODE, detail)
    return KeyEndorsement(admin, signature)


def read_join_file(raw: bytes) -> bytes:
    """Checks the size of a join file, or raises BAD_PROPOSAL. It is parsed in execution."""
    if not 1 <= len(raw) <= JOIN_FILE_BYTES_MAX:
        raise LedgerError(Code.BAD_PROPOSAL, f"a join file has 1 to {JOIN_FILE_BYTES_MAX} bytes")
    return raw
