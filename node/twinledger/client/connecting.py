"""How to connect to a ledger, and how a client's trust in its nodes moves on with it."""

import asyncio
import logging
from collections.abc import AsyncIterator, Sequence
from contextlib import AbstractAsyncContextManager, asynccontextmanager
from pathlib import Path
from typing import Final

from twinledger.client.connection.all_members import ask_all
from twinledger.client.connection.attempts import LATE_SECONDS, Deadline
from twinledger.client.connection.failures import RETRYABLE, TLS_MISCONFIGURED
from twinledger.client.connection.ledger_time import LIFETIME_US
from twinledger.client.connection.nodes import (
    Endpoint,
    Nodes,
    RemoteNode,
    endpoints_named,
    endpoints_of,
)
from twinledger.client.connection.read_tokens import ReadTokens
from twinledger.client.connection.session import TIMEOUT_SECONDS, Session
from twinledger.client.ledger import Ledger
from twinledger.client.reading.head_file import HeadFile
from twinledger.client.reading.light_client import LightClient
from twinledger.client.reading.plain_reads import PlainReads
from twinledger.client.reading.single_node import ask_consortium
from twinledger.client.reading.verified_reads import VerifiedReads
from twinledger.consortium.members import Consortium
from twinledger.credentials.identity import Identity
from twinledger.credentials.profile import Profile, TrustedNode
from twinledger.ledger.errors import Code, LedgerError
from twinledger.proofs.checking.trust import TrustState
from twinledger.v1.consortium_service_pb2 import GetConsortiumResponse

_LOOK_SECONDS: Final = 4.0
"""How long connecting waits for a certified head, as a node does for 3 s; reads wait longer."""

_LOOK_EVERY_SECONDS: Final = 15.0
"""How often a client asks for the head though it reads nothing, to follow whom to trust, and looks
whether the node that it began with is back."""

_logger = logging.getLogger(__name__)


def connect(
    addresses: str | Sequence[str] = (),
    *,
    profile: Profile | str | Path | None = None,
    identity: Identity | None = None,
    chain_id: str | bytes | None = None,
    timeout_seconds: float = TIMEOUT_SECONDS,
    discover: bool = True,
    insecure: bool = False,
    verify: bool = True,
) -> AbstractAsyncContextManager[Ledger]:
    """Opens a client of a ledger, for use in `async with`.

    Args:
        addresses: Client addresses (host:port) of one or more nodes, in the order they are tried;
            of a profile's nodes also their ids. Left out: the profile's `first_node`, or else the
            nearest that answers.
        profile: The chain and the nodes that are trusted, with their certificates; or its file.
            A file follows: the nodes in it, once a certified head commits to others; and beside it,
            named as the file with `.head` after it, the newest head that was verified.
        identity: Who calls and signs. Without one, nodes answer no call.
        chain_id: The chain that is meant, 32 bytes or 64 hex digits; left out, the profile's.
        timeout_seconds: How long each call tries, unless it says otherwise.
        discover: Also use the other nodes that the profile and the ledger name, when these fail.
        insecure: Without a profile: speak plaintext, to whoever answers at the addresses. Without
            `chain_id` the first node is believed. For a devnet that was made so.
        verify: Have every read proven under a certified head. Without it reads are what a node
            says: for whoever runs that node.

    Raises:
        LedgerError: BAD_REQUEST for arguments that do not go together; CONFIG_INVALID for the
            profile's file; NO_SUCH_NODE when the profile has no such node; WRONG_CHAIN when the
            node serves another chain; CONNECTION_LOST when no node answers in time; TLS_REQUIRED,
            TLS_MISSING or CERTIFICATE_MISMATCH when another server answers, or not as it should;
            HEAD_ROLLED_BACK, HEAD_CONFLICT or what `twinledger verify` would say of a node's head
            that is not as it must be.
    """
    addresses = [addresses] if isinstance(addresses, str) else addresses
    tokens = ReadTokens(identity)
    if profile is None:
        nodes = _plain(addresses, tokens, insecure)
        session = Session(nodes, identity, _chain_id(chain_id), timeout_seconds)
        return _connected(_Connector(session, tokens, discover=discover, verify=verify))
    file = None
    if not isinstance(profile, Profile):
        file = Path(profile)
        profile = Profile.load(file)
    if insecure:
        raise LedgerError(Code.BAD_REQUEST, "the profile says whether plaintext is spoken")
    meant = _chain_id(chain_id) or profile.chain_id
    if meant != profile.chain_id:
        raise LedgerError(Code.WRONG_CHAIN, f"the profile is of {profile.chain_id.hex()}")
    nodes = _pinned(addresses, profile, tokens, discover)
    session = Session(nodes, identity, meant, timeout_seconds, profile=profile)
    chosen = bool(addresses or profile.first_node)
    return _connected(
        _Connector(session, tokens, discover=discover, verify=verify, file=file, chosen=chosen)
    )


def _plain(addresses: Sequence[str], tokens: ReadTokens, insecure: bool) -> Nodes:
    if not insecure:
        said = "name a profile with the nodes' certificates, or say insecure=True"
        raise LedgerError(Code.BAD_REQUEST, said)
    return Nodes((Endpoint(address) for address in addresses), tokens)


def _pinned(
    addresses: Sequence[str], profile: Profile, tokens: ReadTokens, discover: bool
) -> Nodes:
    known = endpoints_of(profile)
    named = [way for name in addresses for way in endpoints_named(name, known)]
    return Nodes(named if named and not discover else [*named, *known], tokens)


def _chain_id(chain_id: str | bytes | None) -> bytes:
    if not isinstance(chain_id, str):
        return chain_id or b""
    try:
        return bytes.fromhex(chain_id)
    except ValueError as error:
        raise LedgerError(Code.BAD_REQUEST, f"chain_id is 64 hex digits: {error}") from error


@asynccontextmanager
async def _connected(connecting: "_Connector") -> AsyncIterator[Ledger]:
    try:
        yield await connecting.connected()
    finally:
        await connecting.close()


class _Connector:
    """Opens a client, and keeps its trust as the ledger has it while it is open."""

    def __init__(
        self,
        session: Session,
        tokens: ReadTokens,
        *,
        discover: bool,
        verify: bool,
        file: Path | None = None,
        chosen: bool = True,
    ) -> None:
        """`file` is the profile's, when it has one; `chosen` says that somebody chose the node."""
        self._session = session
        self._tokens = tokens
        self._discover = discover
        self._verify = verify
        self._file = file
        self._chosen = chosen
        self._named = frozenset(session.nodes.addresses)
        self._looking: asyncio.Task[None] | None = None
        self._light = LightClient(session, self._follow)

    async def connected(self) -> Ledger:
        """Finds out which chain is served, and whom to trust.

        Raises:
            LedgerError: as `connect` says.
        """
        session, deadline = self._session, Deadline(self._session.timeout_seconds)
        await session.nodes.connect(deadline.remaining / 2, chosen=self._chosen)
        if session.profile is None or session.profile.insecure:
            found = await self._served(deadline)
            self._begin(found.chain_id)
            # Nothing is encrypted, so an address is no more trusted than whoever told it.
            if self._discover:
                nodes = Consortium.decode(found.record).nodes
                session.nodes.learn(Endpoint(node.client_address) for _, node in nodes)
        else:
            self._begin(session.chain_id)
            # At once: each of the two costs a round trip.
            self._looking = asyncio.create_task(self._look())
            await self._served(deadline)
            await self._looking
            if session.time.rests_on_a_claim:
                await self._hear_the_time(deadline)
            self._looking = asyncio.create_task(self._keep_looking())
        reads = VerifiedReads(session, self._light) if self._verify else PlainReads(session)
        return Ledger(session, reads)

    async def _served(self, deadline: Deadline) -> GetConsortiumResponse:
        """What a node says of the consortium, once one serves the chain that is meant."""
        session = self._session

        async def attempt(node: RemoteNode, seconds: float) -> GetConsortiumResponse:
            response = await ask_consortium(node, seconds)
            if session.chain_id not in (b"", response.chain_id):
                said = f"{node.address} serves {response.chain_id.hex()}"
                raise LedgerError(Code.WRONG_CHAIN, said)
            session.time.claim(*_time_of(response))
            return response

        return await session.ask(attempt, deadline.remaining)

    async def _hear_the_time(self, deadline: Deadline) -> None:
        """Has several nodes say what time it is on the ledger, where no certified head tells.

        A node that puts it a year ahead has honest ones refuse all that is signed here, and could
        have it take effect in a year.
        """
        session = self._session

        async def read(node: RemoteNode, seconds: float) -> tuple[int, tuple[int, int]]:
            said = await ask_consortium(node, seconds)
            return said.height, _time_of(said)

        heard = await ask_all(session.nodes, read, min(deadline.remaining, LATE_SECONDS))
        # So many say the same, or more, that an honest node is among them.
        least = session.nodes.needed
        times = sorted((each.answer[0] for each in heard), reverse=True)[least - 1 :] or [0]
        lifetimes = sorted(each.answer[1] for each in heard)[:least] or [LIFETIME_US]
        session.time.claim(times[0], lifetimes[-1])

    def _begin(self, chain_id: bytes) -> None:
        self._session.chain_id = chain_id
        self._tokens.learn_chain(chain_id)
        self._light.begin(HeadFile.beside(self._file) if self._file else None)

    async def close(self) -> None:
        """Keeps the newest head, where that can be done, and closes the connections."""
        if self._looking is not None:
            self._looking.cancel()
            await asyncio.gather(self._looking, return_exceptions=True)
        try:
            await self._light.close()
        except LedgerError as error:
            # Raised, it would take the place of what the caller has done by now.
            _logger.warning("the newest head was not kept: %s", error.message)
        finally:
            await self._session.nodes.close()

    async def _look(self) -> None:
        """Learns whom to trust by now, where a quorum of the members lets it be known."""
        try:
            await self._light.fresh(timeout_seconds=_LOOK_SECONDS, seen=False)
        except LedgerError as error:
            if error.code not in RETRYABLE | TLS_MISCONFIGURED:
                raise
            # Writing needs no certified head, and a read will ask again.

    async def _keep_looking(self) -> None:
        """A client that only writes must not miss that its nodes change their certificates."""
        while True:
            await asyncio.sleep(_LOOK_EVERY_SECONDS)
            try:
                await self._session.nodes.go_back()
                await self._look()
            except LedgerError as error:
                # A read would raise it; nobody reads now, and other nodes may show what is right.
                _logger.warning("a node's head is refused: %s", error.message)

    async def _follow(self, standing: TrustState) -> None:
        """Trusts the nodes that a certified head commits to, and no others."""
        profile = self._session.profile
        if profile is None or profile.insecure:
            return
        nodes = standing.consortium.nodes
        self._session.nodes.learn_members({node.client_address: member for member, node in nodes})
        moved = profile.with_nodes((TrustedNode.of(node) for _, node in nodes), standing.size - 1)
        if moved.nodes == profile.nodes:
            return
        self._session.profile = moved
        endpoints = endpoints_of(moved)
        if not self._discover:
            endpoints = [each for each in endpoints if each.address in self._named]
        self._session.nodes.follow(endpoints)
        if self._file is not None:
            await asyncio.to_thread(moved.save, self._file)


def _time_of(said: GetConsortiumResponse) -> tuple[int, int]:
    """The newest block's time, and how long a transaction may live after it."""
    limits = Consortium.decode(said.record).limits
    return said.block_time_us, limits.max_lifetime_us
