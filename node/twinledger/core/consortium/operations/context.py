"""The context in which every operation is applied."""

from __future__ import annotations

from typing import Any, Final, Protocol

from twinledger.core.consortium.governance.features import FIRST_VERSION
from twinledger.core.consortium.identities import IdentityRecord
from twinledger.core.consortium.members import Consortium, Member
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.limits import Limits
from twinledger.core.ledger.names import MemberName
from twinledger.core.ledger.roles import VOTERS, Role
from twinledger.core.ledger.transaction import TransactionId


class WorkBudget(Protocol):
    """Counts the work of a transaction that does not follow from its bytes (``core.execution``)."""

    def charge(self, work: int) -> None:
        """Counts work, or raises a LedgerError if there is too much."""
        ...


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
        budget: The transaction's budget for work that depends on the state.
        history_id: The id that a twin's history has for the operation: that of its effect if a rule
            or an approval generated it, else that of its transaction.
        rebuilding: Whether the ledger has committed the operation, and a reader applies it again to
            rebuild its twin (``queries.rebuilding``). The state then holds only that twin and
            the authors only their names, so checks that need more must be left out.
        details: The list to which operations add what the rules after them need
            (``twins.change.Detail``). None under protocol 1, and where no rule will run.
        protocol: The version under which the block is executed.
        answers: In an approval: for each author, the height and the reservation of its answer.
    """

    __slots__ = (
        "agreed",
        "answers",
        "authors",
        "budget",
        "chain_id",
        "details",
        "height",
        "history_id",
        "operation_index",
        "protocol",
        "rebuilding",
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
        budget: WorkBudget,
        details: list[Any] | None = None,
        protocol: int = FIRST_VERSION,
        *,
        rebuilding: bool = False,
        effect_id: bytes = b"",
        answers: tuple[tuple[int, str], ...] = (),
    ) -> None:
        self.answers: Final = answers
        self.chain_id: Final = chain_id
        self.agreed: Final = agreed
        self.height: Final = height
        self.time_us: Final = time_us
        self.transaction_id: Final = transaction_id
        self.salt: Final = salt
        self.authors: Final = authors
        self.transaction_index: Final = transaction_index
        self.operation_index: Final = operation_index
        self.budget: Final = budget
        self.details: Final = details
        self.protocol: Final = protocol
        self.history_id: Final[bytes] = effect_id or transaction_id
        self.rebuilding: Final = rebuilding

    def of_effect(
        self,
        effect_id: bytes,
        index: int,
        authors: tuple[IdentityRecord, ...],
        salt: bytes,
        budget: WorkBudget,
        answers: tuple[tuple[int, str], ...] = (),
    ) -> Context:
        """Returns the context of an effect of this transaction, whose event is at `index`."""
        return Context(
            self.chain_id,
            self.agreed,
            self.height,
            self.time_us,
            self.transaction_id,
            salt,
            authors,
            self.transaction_index,
            index,
            budget,
            self.details,
            self.protocol,
            effect_id=effect_id,
            answers=answers,
        )

    @property
    def limits(self) -> Limits:
        """The limits under which the block is executed."""
        return self.agreed.limits

    @property
    def first_member(self) -> MemberName:
        """The first author's member, which owns whatever the operation creates."""
        return self.authors[0].member

    def voter(
        self, consortium: Consortium, *, or_delegate: bool = False
    ) -> tuple[IdentityRecord, Member]:
        """Returns the first author who is an admin of a member, or its delegate; and that member.

        Raises:
            LedgerError: NOT_A_VOTER.
        """
        for author in self.authors:
            member = consortium.member(author.member)
            may_vote = author.role in VOTERS if or_delegate else author.role is Role.ADMIN
            if may_vote and member is not None:
                return author, member
        wanted = "not an admin or a delegate" if or_delegate else "not an admin"
        raise LedgerError(Code.NOT_A_VOTER, f"{self.authors[0].identity} is {wanted}")

    def require_voter(self, member: MemberName) -> None:
        """Raises ACCESS_DENIED unless an author is an admin or a delegate of this member."""
        if not any(a.role in VOTERS and a.member == member for a in self.authors):
            detail = f"only an admin or a delegate of {member} may do this"
            raise LedgerError(Code.ACCESS_DENIED, detail)

    def require_admin(self, member: MemberName) -> None:
        """Raises ACCESS_DENIED unless an author is an admin of this member."""
        if not any(a.role is Role.ADMIN and a.member == member for a in self.authors):
            raise LedgerError(Code.ACCESS_DENIED, f"only an admin of {member} may do this")

    def require_any_admin(self) -> None:
        """Raises ACCESS_DENIED unless an author is an admin of any member."""
        if not any(a.role is Role.ADMIN for a in self.authors):
            raise LedgerError(Code.ACCESS_DENIED, "it requires an admin of a member")

    def require_operator(self) -> None:
        """Raises ACCESS_DENIED unless an author is an admin or operator of any member."""
        if not any(a.role in VOTERS or a.role is Role.OPERATOR for a in self.authors):
            raise LedgerError(Code.ACCESS_DENIED, "it requires an admin or operator of a member")
