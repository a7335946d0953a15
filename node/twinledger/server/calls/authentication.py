"""Authenticates and authorizes a caller, by the call's token and the newest agreed state.

A refused caller learns nothing else: not the chain, the node, or whether an identity exists. An
admitted caller is checked again for every message of a stream, so revocation ends open streams.
"""

import re
from collections.abc import Callable, Collection, Iterable
from dataclasses import dataclass, field
from typing import Final

from cachetools import FIFOCache

from twinledger.core.consortium.governance.protocol import NEWEST_VERSION, refuse_outdated_client
from twinledger.core.consortium.identities import IdentityRecord, find_identity
from twinledger.core.consortium.members import Consortium, load_consortium
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.read_token import (
    METADATA_KEY,
    PROTOCOL_METADATA_KEY,
    UNKNOWN_SIGNER,
    ReadToken,
)
from twinledger.core.ledger.roles import Role
from twinledger.core.twins.visibility import Visibility
from twinledger.server.calls.admission_control import CallSender
from twinledger.server.calls.methods import Audience, require_audience
from twinledger.server.calls.rate_limits import Rates
from twinledger.server.calls.readers import SHARED_MAX
from twinledger.server.clock import Clock
from twinledger.server.storage.chain.reader import ChainReader
from twinledger.server.storage.chain.store import ChainStore

_TOKENS_KEPT: Final = 4096
"""The size of the cache of tokens with checked signatures. A client reuses a token for a while."""

_PROTOCOL_NUMBER: Final = re.compile("[1-9][0-9]{0,8}")

_REFLECTION: Final = "/grpc.reflection.v1alpha.ServerReflection/ServerReflectionInfo"
_OWN_METHODS: Final = "/twinledger.v1.", "/grpc.health.v1."


@dataclass(slots=True)
class Authenticator:
    """Admits the callers of one node.

    Its methods run on the event loop only. Reader threads also write `block_time`.
    """

    chain: ChainStore
    chain_id: bytes
    node_id: str
    member: str
    """The member that runs this node."""
    clock: Clock
    rates: Rates = field(default_factory=Rates)
    known_height: int = 0
    """A height that the ledger is known to have reached. Until then this node may lack a key."""
    obstacle: Callable[[], str] = str
    """Returns a sentence on why this node cannot catch up, if it knows."""
    block_time: tuple[int, int] = (-1, 0)
    """The height that was read last, and its time. Reader threads replace it as a whole."""
    _checked: "FIFOCache[bytes, tuple[ReadToken, bytes]]" = field(
        default_factory=lambda: FIFOCache(_TOKENS_KEPT)
    )
    _names_in: tuple[Consortium, frozenset[str]] | None = None

    def enter(
        self, method: str, audience: Audience, metadata: Collection[tuple[str, str | bytes]]
    ) -> "Caller":
        """Returns the authenticated caller, and counts the call against its rate limit.

        Raises:
            LedgerError: TOKEN_MISSING, TOKEN_REFUSED, TOKEN_EXPIRED, TIME_UNCERTAIN,
                IDENTITY_REVOKED, IDENTITY_NOT_VALID, ACCESS_DENIED, RATE_LIMITED,
                HEIGHT_NOT_REACHED, BAD_REQUEST or PROTOCOL_UNKNOWN.
        """
        record = self._authenticate(_token_in(metadata), method)
        require_audience(audience, record, self.member)
        if (announced := _announced_protocol(metadata)) is not None:
            refuse_outdated_client(announced)
        caller = Caller(self, record, audience)
        caller.take_one()
        return caller

    def recheck(self, caller: "Caller") -> None:
        """Refuses a caller that was revoked, or whose key or role changed, since its admission."""
        record = find_identity(self.chain.newest, caller.record.identity)
        if record is None or record.public_key != caller.record.public_key:
            raise LedgerError(Code.TOKEN_REFUSED, "its key was changed")
        self._check_valid(record)
        require_audience(caller.audience, record, self.member)
        caller.record = record

    def consortium(self) -> Consortium:
        """Returns the consortium as this node has executed it."""
        return load_consortium(self.chain.newest)

    def _authenticate(self, raw: bytes, method: str) -> IdentityRecord:
        cached = self._checked.get(raw)
        token = cached[0] if cached else ReadToken.parse(raw)
        # Tools such as grpcurl send one set of headers with a call and with the reflection for it.
        if method == _REFLECTION and token.method.startswith(_OWN_METHODS):
            method = token.method
        token.check(self.chain_id, self._names(), method)
        self._check_time(token)
        record = find_identity(self.chain.newest, token.identity)
        if record is None:
            raise self._unknown_signer()
        if cached is None or cached[1] != record.public_key:
            try:
                token.check_signature(record.public_key)
            except LedgerError:
                raise self._unknown_signer() from None
            self._cache(raw, token, record.public_key)
        self._check_valid(record)
        return record

    def _unknown_signer(self) -> LedgerError:
        if self.known_height and (self.chain.applied_height or 0) < self.known_height:
            detail = "it is still catching up, and does not know the caller yet"
            detail = f"{detail}. {self.obstacle()}".rstrip(". ")
            return LedgerError(Code.HEIGHT_NOT_REACHED, detail)
        return LedgerError(Code.TOKEN_REFUSED, UNKNOWN_SIGNER)

    def _check_time(self, token: ReadToken) -> None:
        try:
            token.check_time(self.clock.real_us(), self.clock.source)
        except LedgerError as error:
            if self.clock.is_comparing() and len(self.consortium().peers) > 1:
                raise LedgerError(Code.TIME_UNCERTAIN, error.detail) from error
            raise

    def _check_valid(self, record: IdentityRecord) -> None:
        if record.revoked:
            raise LedgerError(Code.IDENTITY_REVOKED, record.identity)
        if not record.valid_at(self.clock.now_us()):
            raise LedgerError(Code.IDENTITY_NOT_VALID, record.identity)

    def _cache(self, raw: bytes, token: ReadToken, public_key: bytes) -> None:
        self._checked[raw] = token, public_key

    def _names(self) -> frozenset[str]:
        """Returns the names that a token may use for this node: its id and its client address."""
        consortium = self.consortium()
        if self._names_in is None or self._names_in[0] is not consortium:
            own = [node for _, node in consortium.peers if node.node_id == self.node_id]
            names = frozenset([self.node_id, *(node.client_address for node in own)])
            self._names_in = consortium, names
        return self._names_in[1]


@dataclass(slots=True)
class Caller:
    """An authenticated caller.

    Attributes:
        record: Its identity record in the newest state.
        audience: The audience of the method that it calls.
    """

    _authenticator: Authenticator
    record: IdentityRecord
    audience: Audience

    @property
    def sender(self) -> CallSender:
        """The account to which its calls and reads are charged."""
        # Admins are a party of their own, so devices cannot crowd out those who may revoke them.
        party = self.record.member, self.record.role is Role.ADMIN
        return CallSender(self.record.identity, party, self.recheck)

    def recheck(self) -> None:
        """Refuses the caller if it has lost its rights; see `Authenticator.recheck`."""
        self._authenticator.recheck(self)

    def now_us(self) -> int:
        """Returns the node's time."""
        return self._authenticator.clock.now_us()

    def block_time_us(self, state: ChainReader) -> int:
        """Returns the time of a state's newest block, which most reads in a row share."""
        height = state.applied_height or 0
        known = self._authenticator.block_time
        if known[0] != height:
            known = self._authenticator.block_time = height, state.header(height).time_us
        return known[1]

    def take(self, count: int) -> int:
        """Counts up to `count` requests against the rate limit; returns how many are allowed."""
        return self._authenticator.rates.take(self.record.identity, count, self._per_second)

    def refusal(self) -> LedgerError:
        """Returns the RATE_LIMITED error, which says when the next request is allowed."""
        return self._authenticator.rates.refusal(self.record.identity, self._per_second)

    def take_one(self) -> None:
        """Counts one request against the rate limit, or raises RATE_LIMITED."""
        if not self.take(1):
            raise self.refusal()

    def take_shared(self, count: int) -> int:
        """Counts the reads that share a call against the rate limit; returns how many are allowed.

        The call itself has been counted, and pays for the first.

        Raises:
            LedgerError: BAD_REQUEST for more than SHARED_MAX.
        """
        if count > SHARED_MAX:
            raise LedgerError(Code.BAD_REQUEST, f"at most {SHARED_MAX} twins at once")
        return 1 + self.take(count - 1) if count else 0

    @property
    def _per_second(self) -> int:
        return self._authenticator.consortium().limits.max_requests_per_s


def visibility_of(caller: Caller, state: ChainReader) -> Visibility[ChainReader]:
    """Returns the twins of a state as a caller may see them. Every read of twins goes through it.

    Raises the errors of `Caller.recheck`.
    """
    caller.recheck()
    return Visibility(state, caller.record, max(caller.now_us(), caller.block_time_us(state)))


def _announced_protocol(metadata: Iterable[tuple[str, str | bytes]]) -> int | None:
    """Returns the newest protocol version that a caller says it knows; None if it does not say."""
    for key, value in metadata:
        if key == PROTOCOL_METADATA_KEY:
            if not isinstance(value, str) or not _PROTOCOL_NUMBER.fullmatch(value):
                detail = f"{key} is a version's number, such as {NEWEST_VERSION}"
                raise LedgerError(Code.BAD_REQUEST, detail)
            return int(value)
    return None


def _token_in(metadata: Iterable[tuple[str, str | bytes]]) -> bytes:
    tokens = [value for key, value in metadata if key == METADATA_KEY]
    if not tokens:
        raise LedgerError(Code.TOKEN_MISSING)
    if len(tokens) > 1 or not isinstance(tokens[0], bytes):
        raise LedgerError(Code.TOKEN_REFUSED, "a call carries one token")
    return tokens[0]
