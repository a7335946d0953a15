"""A holder's signed statement of what it has and has destroyed of one path.

A statement is a member's word, not a proof: nobody can prove that no copy exists. It is not in
the ledger. The witness key signs it under a prefix with which no head's message begins.
"""

from __future__ import annotations

import re
from dataclasses import astuple, dataclass
from typing import Final

from twinledger.core.ledger import domains, keys, names
from twinledger.core.ledger.canonical import MapForm
from twinledger.core.ledger.content.reference import content_path
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.keys import MessageSigner
from twinledger.v1 import content_pb2

STATEMENT_BYTES_MAX: Final = 2048

_FORM: Final = MapForm(
    chain_id=bytes,
    destroyed=int,
    height=int,
    holds=int,
    member=str,
    missing=int,
    path=str,
    problem=str,
    time_us=int,
    twin_id=str,
)
_PROBLEM: Final = re.compile(r"[A-Z_]{0,64}")


@dataclass(frozen=True, slots=True, kw_only=True)
class Statement:
    """One holder's statement on a path. The fields are in the order of their encoding.

    Attributes:
        chain_id: The ledger.
        destroyed: The holder's ``asked`` up to which it has really destroyed its copies.
        height: The height that its node had executed.
        holds: The newest number of which it has every byte; 0 if there is none.
        member: The holder.
        missing: How many versions it should have and lacks.
        path: The content's path.
        problem: The code of the error that keeps it from having them; may be empty.
        time_us: The holder's clock, microseconds since 1970.
        twin_id: The twin.
    """

    chain_id: bytes
    destroyed: int
    height: int
    holds: int
    member: str
    missing: int
    path: str
    problem: str
    time_us: int
    twin_id: str

    def sign(self, witness_key: MessageSigner) -> content_pb2.HolderStatement:
        """Returns the signed statement."""
        body = _FORM.encode(*(str(v) if isinstance(v, str) else v for v in astuple(self)))
        signature = witness_key.sign(domains.SIGN_HOLDING + body)
        return content_pb2.HolderStatement(body=body, signature=signature)

    @classmethod
    def decode(cls, body: bytes) -> Statement:
        """Parses a statement without checking its signature, or raises MALFORMED."""
        if len(body) > STATEMENT_BYTES_MAX:
            raise LedgerError(Code.MALFORMED, "a holder's statement is too large")
        self = cls(**dict(zip(_FORM.keys, _FORM.split(body), strict=True)))
        try:
            names.member(self.member)
            names.twin_id(self.twin_id)
            content_path(self.path)
        except LedgerError:
            raise LedgerError(Code.MALFORMED, "a name in a holder's statement") from None
        numbers = (self.destroyed, self.height, self.holds, self.missing, self.time_us)
        if min(numbers) < 0 or not _PROBLEM.fullmatch(self.problem):
            raise LedgerError(Code.MALFORMED, "a field of a holder's statement is out of range")
        return self

    @classmethod
    def verify(
        cls,
        message: content_pb2.HolderStatement,
        witness_key: bytes,
        *,
        chain_id: bytes,
        member: str,
        twin_id: str,
        path: str,
    ) -> Statement:
        """Returns a statement after checking that it is this member's, about this path.

        Raises:
            LedgerError: MALFORMED, also if it is about something else; BAD_SIGNATURE.
        """
        self = cls.decode(message.body)
        about = (self.chain_id, self.member, self.twin_id, self.path)
        if about != (chain_id, member, twin_id, path):
            raise LedgerError(Code.MALFORMED, f"the statement of {member} is about something else")
        try:
            keys.verify(witness_key, domains.SIGN_HOLDING + message.body, message.signature)
        except LedgerError as error:
            raise LedgerError(error.code, f"of the statement of {member}") from None
        return self

    def confirms(self, asked: int) -> bool:
        """Returns whether the holder has destroyed what it was asked to at this twin version."""
        return self.destroyed >= asked
