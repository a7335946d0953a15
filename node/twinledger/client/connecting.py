"""`connect`: opens a client, and keeps its trusted nodes in step with the ledger."""

import asyncio
import logging
from collections.abc import Callable, Sequence
from contextlib import AbstractAsyncContextManager
from dataclasses import replace
from pathlib import Path
from typing import Final, NoReturn

from twinledger.client.connection.all_members import ask_all
from twinledger.client.connection.attempts import LATE_SECONDS, Deadline
from twinledger.client.connection.failures import NotSigned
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
from twinledger.core.consortium.members import Consortium
from twinledger.core.ledger.errors import Code, LedgerError, suppress_codes
from twinledger.core.proofs.checking.trust import TrustState
from twinledger.system.arguments.checking import checked
from twinledger.system.arguments.forks import is_forked, refuse_if_forked
from twinledger.system.arguments.forms import Seconds
from twinledger.system.credentials.identity import Identity
from twinledger.system.credentials.profile import Profile, TrustedNode
from twinledger.system.rpc import RETRYABLE, TLS_MISCONFIGURED, cancel_and_wait
from twinledger.v1.consortium_service_pb2 import GetConsortiumResponse

_FIRST_HEAD_SECONDS: Final = 4.0
"""How long `connect` waits for a certified head (a node waits 3 s for one); reads wait longer."""

_REFRESH_SECONDS: Final = 15.0
"""How often a client refreshes the head even without reads, to keep its trusted nodes up to date,
and checks whether its first node is back."""

_USAGE: Final = "write `async with connect(...) as ledger:`, or without asyncio use `connect_sync`"

TEST_LEDGERS: Final[dict[bytes, Callable[[Session], None]]] = {}
"""For each test ledger in this process, by chain id, the function that attaches a new client."""

_logger = logging.getLogger(__name__)


@checked
def connect(
    addresses: str | Sequence[str] = (),
    *,
    profile: Profile | str | Path | None = None,
    identity: Identity | None = None,
    chain_id: str | bytes | None = None,
    timeout_seconds: Seconds = TIMEOUT_SECONDS,
    discover: bool = True,
    insecure: bool = False,
    verify: bool = True,
) -> AbstractAsyncContextManager[Ledger]:
    """Opens a client of a ledger, for use in `async with`.

    Args:
        addresses: Client addresses (host:port) of one or more nodes, in the order they are tried.
            With a profile, node ids work too. Default: the profile's `first_node`, or else the
            nearest node that answers.
        profile: The chain and the trusted nodes with their certificates, or the path of a profile
            file. A file is rewritten when a certified head commits to other nodes, and the newest
            verified head is saved beside it, with `.head` appended to the name. An address that
            was not the ledger's, such as a tunnel's, is kept.
        identity: The identity that calls and signs. Without one, nodes answer no call.
        chain_id: The expected chain, 32 bytes or 64 hex digits. Default: the profile's.
        timeout_seconds: The default timeout of each call.
        discover: Fall back to the other nodes that the profile and the ledger name.
        insecure: Without a profile, use plaintext and do not authenticate the nodes. Without
            `chain_id`, the first node's chain is trusted. Meant for an insecure devnet.
        verify: Check reads against a certified head; docs/sdk.md lists those that have no proof.
            If False, reads trust the node, which suits those who run that node themselves.

    Raises:
        LedgerError: BAD_REQUEST for conflicting arguments; CONFIG_INVALID for a bad profile file;
            NO_SUCH_NODE if the profile has no such node; WRONG_CHAIN if the node serves another
            chain; CONNECTION_LOST if no node answers in time; TLS_REQUIRED, TLS_MISSING or
            CERTIFICATE_MISMATCH if the server is another one or its TLS setup differs;
            HEAD_ROLLED_BACK, HEAD_CONFLICT or an error of `twinledger verify` if a node's head is
            invalid.
    """
    addresses = [addresses] if isinstance(addresses, str) else addresses
    tokens = ReadTokens(identity)
    if profile is None:
        nodes = _plain(addresses, tokens, insecure)
        session = Session(nodes, identity, _chain_id(chain_id), timeout_seconds)
        return _Connector(session, tokens, discover=discover, verify=verify)
    file = None
    if not isinstance(profile, Profile):
        file = Path(profile)
        profile = Profile.load(file)
    if insecure:
        raise LedgerError(Code.BAD_REQUEST, "with a profile, set insecure in the profile")
    expected_chain_id = _chain_id(chain_id) or profile.chain_id
    if expected_chain_id != profile.chain_id:
        raise LedgerError(Code.WRONG_CHAIN, f"the profile is for chain {profile.chain_id.hex()}")
    nodes = _pinned(addresses, profile, tokens, discover)
    session = Session(nodes, identity, expected_chain_id, timeout_seconds, profile=profile)
    session.nodes.is_named = bool(addresses)
    chosen = bool(addresses or profile.first_node)
    return _Connector(session, tokens, discover=discover, verify=verify, file=file, chosen=chosen)


def _plain(addresses: Sequence[str], tokens: ReadTokens, insecure: bool) -> Nodes:
    if not insecure:
        detail = "pass profile=FILE, which names the nodes; insecure=True is for nodes without TLS"
        raise LedgerError(Code.BAD_REQUEST, detail)
    return Nodes((Endpoint(address) for address in addresses), tokens)


def _pinned(
    addresses: Sequence[str], profile: Profile, tokens: ReadTokens, discover: bool
) -> Nodes:
    endpoints = endpoints_of(profile)
    named = [endpoint for name in addresses for endpoint in endpoints_named(name, endpoints)]
    return Nodes(named if named and not discover else [*named, *endpoints], tokens)


def _chain_id(chain_id: str | bytes | None) -> bytes:
    if not isinstance(chain_id, str):
        return chain_id or b""
    try:
        return bytes.fromhex(chain_id)
    except ValueError as error:
        raise LedgerError(Code.BAD_REQUEST, f"chain_id is 64 hex digits: {error}") from error


class _Connector:
    """Opens a client and, while it is open, updates its trusted nodes from the ledger."""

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
        """`file` is the profile's path, if any; `chosen` is whether the user chose the node."""
        self._session = session
        self._tokens = tokens
        self._discover = discover
        self._verify = verify
        self._file = file
        self._chosen = chosen
        self._named = frozenset(session.nodes.addresses)
        self._refreshing: asyncio.Task[None] | None = None
        self._light = LightClient(session, self._update_trust)

    async def __aenter__(self) -> Ledger:
        refuse_if_forked()
        try:
            return await self._connected()
        except BaseException:
            await self.close()
            raise

    async def __aexit__(self, *_: object) -> None:
        await self.close()

    def __enter__(self) -> NoReturn:
        raise TypeError(_USAGE)

    __exit__ = __enter__  # Python looks for both before it calls either

    def __getattr__(self, name: str) -> NoReturn:
        raise AttributeError(f"{name}: {_USAGE}")

    async def _connected(self) -> Ledger:
        """Learns which chain is served and which nodes to trust, and returns the client.

        Raises:
            LedgerError: see `connect`.
        """
        session = self._session
        deadline = Deadline(self._session.timeout_seconds)
        await session.nodes.connect(deadline.remaining / 2, chosen=self._chosen)
        if session.profile is None or session.profile.insecure:
            response = await self._check_chain(deadline)
            self._begin(response.chain_id)
            if self._discover:
                session.nodes.learn(_other_endpoints(session.profile, response))
        else:
            self._begin(session.chain_id)
            # Run both concurrently, as each costs a round trip.
            self._refreshing = asyncio.create_task(self._refresh_head())
            await self._check_chain(deadline)
            await self._refreshing
            if session.time.is_unproven:
                await self._ask_for_time(deadline)
            self._refreshing = asyncio.create_task(self._keep_refreshing())
        reads = VerifiedReads(session, self._light) if self._verify else PlainReads(session)
        return Ledger(session, reads)

    async def _check_chain(self, deadline: Deadline) -> GetConsortiumResponse:
        """Returns the consortium as reported by a node that serves the expected chain."""
        session = self._session

        async def attempt(node: RemoteNode, seconds: float) -> GetConsortiumResponse:
            response = await ask_consortium(node, seconds)
            if session.chain_id not in (b"", response.chain_id):
                detail = f"{node.address} serves {response.chain_id.hex()}"
                raise LedgerError(Code.WRONG_CHAIN, detail)
            session.time.claim(*_time_of(response))
            if node.endpoint.certificate is None:
                self._believe(response)
            session.note_protocol(response.protocol)
            if session.trusts(node.endpoint):
                session.believe_protocol()
            if self._light.trust is None:
                session.limits = Consortium.decode(response.record).limits
            return response

        return await session.ask(attempt, deadline.remaining)

    def _believe(self, response: GetConsortiumResponse) -> None:
        """Takes the word of a node without TLS, for which no certified head can vouch."""
        session = self._session
        nodes = Consortium.decode(response.record).nodes
        members: dict[str, str] = {node.client_address: member for member, node in nodes}
        if not session.profile and len(set(members.values())) == 1:  # also through a tunnel
            members |= dict.fromkeys(session.nodes.addresses, nodes[0][0])
        session.nodes.learn_members(members)
        session.takes_private_writes = not response.refuses_private_writes

    async def _ask_for_time(self, deadline: Deadline) -> None:
        """Learns the ledger's time from several nodes, for when no certified head is available.

        A single node could report a time one year ahead. Honest nodes would then refuse everything
        signed here, and the liar could have it executed a year later.
        """
        session = self._session

        async def read(node: RemoteNode, seconds: float) -> tuple[int, tuple[int, int]]:
            response = await ask_consortium(node, seconds)
            return response.height, _time_of(response)

        answers = await ask_all(session.nodes, read, min(deadline.remaining, LATE_SECONDS))
        # Use values that enough nodes report or exceed for an honest one to be among them.
        needed = session.nodes.needed
        times = sorted((answer.answer[0] for answer in answers), reverse=True)[needed - 1 :] or [0]
        lifetimes = sorted(answer.answer[1] for answer in answers)[:needed] or [LIFETIME_US]
        session.time.claim(times[0], lifetimes[-1])

    def _begin(self, chain_id: bytes) -> None:
        self._session.chain_id = chain_id
        if attach := TEST_LEDGERS.get(chain_id):
            attach(self._session)
        self._tokens.learn_chain(chain_id)
        self._light.begin(HeadFile.beside(self._file) if self._file else None)

    async def close(self) -> None:
        """Saves the newest head if possible, and closes the connections."""
        if is_forked():  # the connections and the head's file are the parent's
            return
        if self._refreshing is not None:
            await cancel_and_wait(self._refreshing)
        await cancel_and_wait(*self._session.tasks)
        try:
            await self._light.save()
        except LedgerError as error:
            # Raising here would replace the result of the caller's own work.
            _logger.warning("cannot save the newest head: %s", error.message)
        finally:
            await self._session.nodes.close()
            await self._session.streams.close()

    async def _refresh_head(self) -> None:
        """Fetches the newest certified head, if there is one, to update the trusted nodes."""
        # Writing needs no certified head, and a read will ask again.
        with suppress_codes(*RETRYABLE, *TLS_MISCONFIGURED):
            await self._light.fresh(timeout_seconds=_FIRST_HEAD_SECONDS, seen=False)

    async def _keep_refreshing(self) -> None:
        """Refreshes the head regularly, so that a write-only client notices new certificates."""
        session = self._session
        while True:
            await asyncio.sleep(_REFRESH_SECONDS)
            try:
                await session.nodes.return_to_original()
                await self._refresh_head()
            except NotSigned as error:
                _logger.warning("cannot ask for the newest head: %s", error.message)
            except LedgerError as error:
                # No read is waiting for this error, and other nodes may have a valid head.
                _logger.warning("refused a node's head: %s", error.message)

    async def _update_trust(self, trust: TrustState) -> None:
        """Adopts the limits and the nodes that a certified head commits to, and no other nodes."""
        self._session.limits = trust.consortium.limits
        profile = self._session.profile
        if profile is None or profile.insecure:
            return
        nodes = trust.consortium.nodes
        self._session.nodes.learn_members({node.client_address: member for member, node in nodes})
        updated = profile.with_nodes(_nodes_for(profile, self._light.trust, trust), trust.size - 1)
        if updated.nodes == profile.nodes:
            return
        self._session.profile = updated
        endpoints = endpoints_of(updated)
        if not self._discover:
            endpoints = [endpoint for endpoint in endpoints if endpoint.address in self._named]
        if endpoints and len(nodes) == 1:
            # No other node could take the correction of a mistyped address.
            current = self._session.nodes.current.endpoint
            if current.certificate in updated.nodes[0].certificates:
                endpoints = [*endpoints, current]
        self._session.nodes.follow(endpoints)
        if self._file is not None:
            await asyncio.to_thread(_save_nodes, updated, self._file)


def _save_nodes(profile: Profile, file: Path) -> None:
    """Saves a profile, with the zone and trust that its user may have edited since it was read."""
    with suppress_codes(Code.CONFIG_INVALID):  # a file that is gone or broken has none to keep
        edited = Profile.load(file)
        profile = replace(profile, zone=edited.zone, trust=edited.trust)
    profile.save(file)


def _nodes_for(profile: Profile, before: TrustState | None, now: TrustState) -> list[TrustedNode]:
    """Returns the ledger's nodes, but with the addresses that the user has put into a profile.

    An address follows the ledger only if it was the ledger's `before`. Any other may be a tunnel's.
    """
    own = {node.node_id: node for node in profile.nodes}
    former = {node.node_id: node for _, node in before.consortium.nodes} if before else {}
    nodes = []
    for _, record in now.consortium.nodes:
        node = TrustedNode.of(record)
        if known := own.get(record.node_id):
            was = former.get(record.node_id)
            if was is None or known.client_address != was.client_address:
                node = replace(node, client_address=known.client_address)
            if was is None or known.peer_address != was.peer_address:
                node = replace(node, peer_address=known.peer_address)
        nodes.append(node)
    return nodes


def _other_endpoints(profile: Profile | None, response: GetConsortiumResponse) -> list[Endpoint]:
    """Returns the plaintext endpoints of the reported nodes for which a profile has no address."""
    known = {node.node_id for node in profile.nodes} if profile else set()
    nodes = Consortium.decode(response.record).nodes
    return [Endpoint(node.client_address) for _, node in nodes if node.node_id not in known]


def _time_of(response: GetConsortiumResponse) -> tuple[int, int]:
    """Returns the newest block's time and the maximum lifetime of a transaction."""
    limits = Consortium.decode(response.record).limits
    return response.block_time_us, limits.max_lifetime_us
