"""The token that authenticates a client's call; ``docs/formats``, "Read token".

A token is valid for one method at one node of one chain, for at most a minute. A thief can repeat a
read for that long, and do nothing else with it.
"""

from __future__ import annotations

from collections.abc import Callable, Collection
from typing import Final

from twinledger.core.ledger import domains, keys, names
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.frozen import frozen
from twinledger.core.ledger.keys import MessageSigner
from twinledger.core.ledger.names import IdentityName
from twinledger.core.ledger.wire import read_message
from twinledger.v1.read_token_pb2 import ReadToken as WireToken
from twinledger.v1.read_token_pb2 import ReadTokenBody

METADATA_KEY: Final = "twinledger-read-token-bin"
PROTOCOL_METADATA_KEY: Final = "twinledger-protocol"
"""Beside its token, a client names the newest protocol version that it knows. A node refuses an
outdated client, and takes one that names no version for a present one."""
LIFETIME_US: Final = 60_000_000
"""The longest a token may live."""
CLOCK_SKEW_US: Final = 10_000_000
"""How far the caller's clock may be ahead of the node's."""
TOKEN_BYTES_MAX: Final = 1024
UNKNOWN_SIGNER: Final = "no identity is registered with this name and key"
"""One detail for a wrong name and a wrong key, so that strangers cannot find out names."""
BOOTSTRAP_METHOD: Final = "/twinledger.v1.ConsortiumService/GetConsortium"
"""The call by which a client learns the chain's id. Only its token may omit that id."""

TILES_METHOD: Final = "/tiles"
"""The method name in tokens for reading the history tree over HTTP."""
MIRROR_METHOD: Final = "/mirror"
"""The method name in tokens for everything else that a mirror serves."""


@frozen
class ReadToken:
    """A token as it was received; nothing in it has been checked.

    Attributes:
        body: The bytes that were signed.
        signature: The signature over them.
        chain_id: The chain it is for; empty when the caller does not know it yet.
        node: The node it is for.
        method: The method it is for.
        identity: The identity that claims to have made it.
        issued_at_us: The time at which it was made.
        expires_at_us: The end of its validity.
    """

    body: bytes
    signature: bytes
    chain_id: bytes
    node: str
    method: str
    identity: IdentityName
    issued_at_us: int
    expires_at_us: int

    @classmethod
    def parse(cls, raw: bytes) -> ReadToken:
        """Reads a token, or raises TOKEN_REFUSED."""
        if len(raw) > TOKEN_BYTES_MAX:
            raise LedgerError(Code.TOKEN_REFUSED, f"it has more than {TOKEN_BYTES_MAX} bytes")
        try:
            token = read_message(WireToken, raw)
            body = read_message(ReadTokenBody, token.body)
            identity = names.identity(body.identity)
        except LedgerError as error:
            raise LedgerError(Code.TOKEN_REFUSED, f"it is no token: {error.detail}") from None
        return cls(
            body=token.body,
            signature=token.signature,
            chain_id=body.chain_id,
            node=body.node,
            method=body.method,
            identity=identity,
            issued_at_us=body.issued_at_us,
            expires_at_us=body.expires_at_us,
        )

    def check(self, chain_id: bytes, node_names: Collection[str], method: str) -> None:
        """Raises TOKEN_REFUSED if the token was made for another chain, node or method.

        The error does not reveal the expected value, because the caller is not authenticated yet.
        """
        if self.chain_id != chain_id and (self.chain_id or method != BOOTSTRAP_METHOD):
            raise LedgerError(Code.TOKEN_REFUSED, "it is for another chain")
        if self.node not in node_names:
            raise LedgerError(Code.TOKEN_REFUSED, "it is for another node")
        if self.method != method:
            raise LedgerError(Code.TOKEN_REFUSED, "it is for another method")

    def check_time(self, now_us: int, source: Callable[[], str]) -> None:
        """Raises TOKEN_EXPIRED if the token has expired, is not valid yet, or lives too long.

        `source` returns a description of the clock that `now_us` came from, for the error.
        """
        if self.expires_at_us - self.issued_at_us > LIFETIME_US:
            raise LedgerError(Code.TOKEN_EXPIRED, "it lives longer than a minute")
        if self.issued_at_us > now_us + CLOCK_SKEW_US:
            ahead_s = (self.issued_at_us - now_us) / 1e6
            raise LedgerError(
                Code.TOKEN_EXPIRED, f"the caller's clock is {ahead_s:.0f} s ahead of {source()}"
            )
        if now_us > self.expires_at_us:
            since_s = (now_us - self.expires_at_us) / 1e6
            raise LedgerError(Code.TOKEN_EXPIRED, f"it expired {since_s:.0f} s ago by {source()}")

    def check_signature(self, public_key: bytes) -> None:
        """Raises TOKEN_REFUSED unless this key signed the token."""
        try:
            keys.verify(public_key, domains.READ_TOKEN + self.body, self.signature)
        except LedgerError:
            raise LedgerError(Code.TOKEN_REFUSED, UNKNOWN_SIGNER) from None


def make_token(
    signer: MessageSigner, identity: str, chain_id: bytes, node: str, method: str, now_us: int
) -> bytes:
    """Returns a token that is valid for a minute.

    Args:
        signer: The identity's key.
        identity: The caller, member/name.
        chain_id: The chain, 32 bytes; or empty, for `BOOTSTRAP_METHOD`.
        node: The node's id, or the client address that the ledger has for it.
        method: The full method name, as gRPC sends it.
        now_us: The current time.

    Returns:
        The bytes that go into the call's metadata, under `METADATA_KEY`.
    """
    body = ReadTokenBody(
        chain_id=chain_id,
        node=node,
        method=method,
        identity=identity,
        issued_at_us=now_us,
        expires_at_us=now_us + LIFETIME_US,
    ).SerializeToString()
    signature = signer.sign(domains.READ_TOKEN + body)
    return WireToken(body=body, signature=signature).SerializeToString()
