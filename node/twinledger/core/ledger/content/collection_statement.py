"""A holder's signed statement of what it and its mirrors have destroyed of a collection.

It is signed like the statement on a path. Their forms differ, so neither passes for the other.
"""

from __future__ import annotations

from collections.abc import Iterable
from contextlib import suppress
from dataclasses import astuple, dataclass
from typing import Final

from twinledger.core.ledger import domains, keys
from twinledger.core.ledger.canonical import MapForm
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.v1 import content_pb2

_FORM: Final = MapForm(
    chain_id=bytes,
    collection=str,
    destroyed=int,
    first_day=int,
    height=int,
    late_mirrors=int,
    member=str,
    mirrors=int,
    missing=int,
    time_us=int,
)


@dataclass(frozen=True, slots=True, kw_only=True)
class CollectionStatement:
    """One holder's word on a collection. The fields are in the order of their encoding.

    Attributes:
        chain_id: The ledger.
        collection: The collection's id.
        destroyed: Its node and mirrors have nothing of the bindings that it lost up to this height.
        first_day: They have nothing of an earlier day.
        height: The height that its node had executed.
        late_mirrors: How many of its mirrors have not confirmed all that is due.
        member: The holder.
        mirrors: How many mirrors the statement covers.
        missing: How many files its node should have and lacks.
        time_us: The holder's clock, microseconds since 1970.
    """

    chain_id: bytes
    collection: str
    destroyed: int
    first_day: int
    height: int
    late_mirrors: int
    member: str
    mirrors: int
    missing: int
    time_us: int

    def sign(self, witness_key: keys.MessageSigner) -> content_pb2.HolderStatement:
        """Returns the signed statement."""
        body = _FORM.encode(*astuple(self))
        signature = witness_key.sign(domains.SIGN_HOLDING + body)
        return content_pb2.HolderStatement(body=body, signature=signature)

    @classmethod
    def verify(
        cls,
        message: content_pb2.HolderStatement,
        witness_keys: Iterable[bytes],
        *,
        chain_id: bytes,
        member: str,
        collection: str,
    ) -> CollectionStatement:
        """Returns a statement after checking that it is this member's, about this collection.

        Raises:
            LedgerError: MALFORMED, also if it is about something else; BAD_SIGNATURE.
        """
        self = cls(**dict(zip(_FORM.keys, _FORM.split(message.body), strict=True)))
        if (self.chain_id, self.member, self.collection) != (chain_id, member, collection):
            raise LedgerError(Code.MALFORMED, f"the statement of {member} is about something else")
        numbers = [value for value in astuple(self) if isinstance(value, int)]
        if min(numbers) < 0 or self.destroyed > self.height:
            raise LedgerError(Code.MALFORMED, "a field of a holder's statement is out of range")
        for key in witness_keys:
            with suppress(LedgerError):
                keys.verify(key, domains.SIGN_HOLDING + message.body, message.signature)
                return self
        raise LedgerError(Code.BAD_SIGNATURE, f"of the statement of {member}")

    def confirms(self, height: int, first_day: int) -> bool:
        """Returns whether it covers the losses up to a height, and the days before one."""
        return self.destroyed >= height and self.first_day >= first_day
