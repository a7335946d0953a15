"""The ledger as a client sees it."""

import asyncio
from collections.abc import AsyncGenerator, AsyncIterable, Iterable, Sequence
from typing import Final

from twinledger.client.access import AccessControl
from twinledger.client.connection.nodes import RemoteNode
from twinledger.client.connection.session import Session
from twinledger.client.identities import Identities
from twinledger.client.operated_node import OperatedNode
from twinledger.client.operations import Operation
from twinledger.client.proofs import Proof, Question, TrustedHead, verified
from twinledger.client.reading.agreement import executed_height
from twinledger.client.reading.single_node import read_evidence, read_status
from twinledger.client.reading.truncated_head import detecting_truncation
from twinledger.client.reading.verified_reads import Reads
from twinledger.client.records.chain import Block, Head, NodeStatus
from twinledger.client.records.consortium import ConsortiumState
from twinledger.client.records.evidence import ListedEvidence
from twinledger.client.records.receipts import Cursor, TransactionReceipt, TransactionStatus, Wait
from twinledger.client.records.twins import TwinUpdate
from twinledger.client.sending.pipeline import Pipeline, TransactionInput, outcomes_of
from twinledger.client.sending.sender import Sender, receipt_of
from twinledger.client.sending.transactions import SignedTransaction
from twinledger.client.sending.window import TransactionResult
from twinledger.client.twins import Twins
from twinledger.consensus import NodeId
from twinledger.consortium.governance.proposals import Proposal
from twinledger.consortium.operations.nodes import endorse_witness
from twinledger.credentials.identity import Identity
from twinledger.credentials.profile import Profile
from twinledger.ledger.errors import Code, LedgerError
from twinledger.ledger.heads.endorsement import KeyEndorsement
from twinledger.v1 import ledger_service_pb2

WINDOW: Final = 1024
"""How many transactions `submit_many` keeps in flight unless told otherwise."""


class Ledger:
    """A connected client.

    Attributes:
        twins: Changing and reading twins.
        identities: Admitting, revoking and reading identities.
        access: Who may do what to a twin, and why.
    """

    def __init__(self, session: Session, reads: Reads) -> None:
        """Use `connect`, which also checks that the nodes serve the chain that is meant."""
        self._session = session
        self._sender = sender = Sender(session)
        self._reads = reads
        self.twins: Twins = Twins(sender, reads)
        self.identities: Identities = Identities(session, sender, reads)
        self.access: AccessControl = AccessControl(sender, reads)

    @property
    def chain_id(self) -> bytes:
        """The chain, 32 bytes."""
        return self._session.chain_id

    @property
    def identity(self) -> Identity | None:
        """Who signs unless a call names others."""
        return self._session.identity

    @property
    def addresses(self) -> tuple[str, ...]:
        """The client addresses of the nodes that this client knows."""
        return self._session.nodes.addresses

    @property
    def profile(self) -> Profile | None:
        """The nodes that this client trusts now; None when it speaks plaintext to addresses."""
        return self._session.profile

    @property
    def uncertified_height(self) -> int:
        """The height that a node says to have executed, while what can be proven is much older.

        It is 0 as long as reads are up to date. Otherwise not enough members' nodes have
        signed yet: reads show the ledger as it was when they last did, and writes go on.
        """
        return self._reads.uncertified_height

    @property
    def now_us(self) -> int:
        """What time it is on the ledger: the later of this clock and the newest certified block's.

        By it transactions, identities, rules and proposals expire.
        """
        return self._session.time.now_us

    def sign(
        self,
        *operations: Operation,
        authors: Sequence[Identity] = (),
        lifetime_seconds: float | None = None,
    ) -> SignedTransaction:
        """Signs a transaction without sending it, as `authors` or as this client's identity.

        It expires after 300 s, or as soon as the members' `max_lifetime_us` has it.
        """
        return self._sender.sign(operations, authors, lifetime_seconds)

    async def submit(
        self,
        *operations: Operation,
        authors: Sequence[Identity] = (),
        certified: bool = False,
        timeout_seconds: float | None = None,
    ) -> TransactionReceipt:
        """Signs operations that succeed or fail together, and waits until a block holds them.

        With `certified` it waits until a quorum of the members has signed a head above that block,
        and the receipt is proven. Without it the receipt is the node's word, until it is certified.

        Raises:
            Rejected: a block holds the transaction, without effect.
            Expired: no block holds it, and the ledger's time has passed its expiry.
            OutcomeUnknown: a node may have it; `send(error.transaction)` asks again.
            LedgerError: it was refused and no node has taken it.
        """
        return await self.send(
            self.sign(*operations, authors=authors),
            certified=certified,
            timeout_seconds=timeout_seconds,
        )

    async def send(
        self,
        transaction: SignedTransaction,
        *,
        certified: bool = False,
        timeout_seconds: float | None = None,
    ) -> TransactionReceipt:
        """Sends signed bytes, again if need be, and waits as `submit` does.

        Raises:
            LedgerError: as `submit` does.
        """
        wait = Wait.CERTIFIED if certified else Wait.COMMITTED
        prove_receipt = self._reads.prove_receipt if certified else None
        return receipt_of(
            await self._sender.submit(
                transaction, wait, timeout_seconds, prove_receipt=prove_receipt
            )
        )

    async def post(
        self, transaction: SignedTransaction, *, timeout_seconds: float | None = None
    ) -> TransactionStatus:
        """Sends signed bytes and returns as soon as a node has taken charge of them.

        Raises:
            LedgerError: as `submit` does; that a block rejects it only if one has already.
        """
        return await self._sender.submit(transaction, Wait.NONE, timeout_seconds)

    async def prove(
        self,
        question: Question,
        *,
        trusted: TrustedHead | None = None,
        timeout_seconds: float | None = None,
    ) -> Proof:
        """Asks for a proof and verifies it: that it holds, and that it proves what was asked.

        It begins at genesis, or at the head that is `trusted`.

        Raises:
            LedgerError: what the node refuses, as TWIN_NOT_FOUND, PRUNED, NOT_CERTIFIED; what
                `twinledger verify` would say of the file; PROOF_TRUNCATED when a recovery cut off
                the head that is `trusted`; PROOF_INVALID for an answer to another question.
        """
        message = question.to_message(trusted.size if trusted else 0)

        async def attempt(node: RemoteNode, seconds: float) -> Proof:
            async with detecting_truncation(node, seconds, trusted.standing if trusted else None):
                raw = (await node.ledger.Prove(message, timeout=seconds)).bundle
                return await asyncio.to_thread(verified, raw, question, self.chain_id, trusted)

        return await self._session.read(attempt, timeout_seconds)

    async def submit_many(
        self,
        items: Iterable[TransactionInput] | AsyncIterable[TransactionInput],
        *,
        window: int = WINDOW,
        wait: Wait = Wait.COMMITTED,
        timeout_seconds: float | None = None,
    ) -> AsyncGenerator[TransactionResult, None]:
        """Sends many transactions fast; yields each one's outcome when known, in any order.

        At most `window` are in flight: `items` is asked for more only as outcomes are taken. A
        plain iterable is read in the event loop, so it must not block. With `Wait.NONE` an
        outcome only says that a node has taken charge. `timeout_seconds` holds for each.
        Transactions are independent: what must be ordered belongs into one transaction, or is
        given once the first outcome is there.

        Raises:
            LedgerError: nothing can be sent any more, and `items` has not ended; what befalls one
                transaction is in its outcome.
        """
        pipeline = self.pipeline(window=window, wait=wait, timeout_seconds=timeout_seconds)
        async for outcome in outcomes_of(pipeline, self.signed, items):
            yield outcome

    def signed(self, item: TransactionInput) -> SignedTransaction:
        """The signed transaction of an item of `submit_many`."""
        if isinstance(item, SignedTransaction):
            return item
        return self.sign(*([item] if isinstance(item, Operation) else item))

    def pipeline(
        self,
        *,
        window: int = WINDOW,
        wait: Wait = Wait.COMMITTED,
        timeout_seconds: float | None = None,
    ) -> Pipeline:
        """What `submit_many` works with, for callers that add and take in their own rhythm."""
        return Pipeline(
            self._session,
            self._reads.prove_receipt,
            window=window,
            wait=wait,
            timeout_seconds=timeout_seconds,
        )

    async def transaction(
        self, transaction_id: bytes, *, timeout_seconds: float | None = None
    ) -> TransactionStatus:
        """What a node knows of a transaction; a receipt is proven, once it is certified.

        That there is none, that it waits or has expired, is the node's word.

        Raises:
            LedgerError: BAD_REQUEST when the id is not 32 bytes.
        """
        return await self._reads.transaction(transaction_id, timeout_seconds)

    async def block(self, height: int, *, timeout_seconds: float | None = None) -> Block:
        """The block at a height; 0 is genesis.

        Raises:
            LedgerError: BLOCK_NOT_FOUND.
        """
        if height < 0:
            raise LedgerError(Code.BAD_REQUEST, "a height is not negative")
        return await self._reads.block(height, timeout_seconds)

    def blocks(
        self, from_height: int = 0, to_height: int | None = None
    ) -> AsyncGenerator[Block, None]:
        """Blocks in order, to `to_height` or without end; a lost connection is taken up again."""
        if from_height < 0 or (to_height is not None and to_height < 0):
            raise LedgerError(Code.BAD_REQUEST, "a height is not negative")
        return self._reads.blocks(from_height, to_height)

    async def head(self, *, timeout_seconds: float | None = None) -> Head:
        """The newest block that is certified; without verification, that a node has executed."""
        return await self._reads.head(timeout_seconds)

    async def linearize(self, *, timeout_seconds: float | None = None) -> int:
        """From now on reads see all that anybody was told before this call; returns the height.

        A majority of the nodes confirms the height, so it takes a leader. Without it reads see all
        that this client itself was told.
        """

        async def attempt(node: RemoteNode, seconds: float) -> int:
            request = ledger_service_pb2.GetReadHeightRequest()
            height = (await node.ledger.GetReadHeight(request, timeout=seconds)).height
            self._session.seen.claim(height, node.endpoint)
            return height

        return await self._session.ask(attempt, timeout_seconds)

    async def catch_up(self) -> int:
        """From now on reads see all that several members' nodes have executed; returns the height.

        Unlike `linearize` it believes no single node, nor can the leader make it fail. But it asks
        every node, and promises nothing when too few answer within three seconds.
        """
        height = await executed_height(self._session)
        self._session.seen.prove(height)  # an honest node has it: no leader may talk it away
        return height

    def watch(
        self, *twin_ids: str, prefix: str = "", after: Cursor | None = None
    ) -> AsyncGenerator[TwinUpdate, None]:
        """Updates of these twins, or of ids that begin with `prefix`, or of all; without end.

        Begins after `after`, or with what comes after its first `anext`. A lost connection is taken
        up again at the same place: nothing is left out. `update.cursor` is where to resume in
        another run.
        """
        return self._reads.watch(twin_ids, prefix, after)

    async def consortium(
        self, *, allow_uncertified: bool = False, timeout_seconds: float | None = None
    ) -> ConsortiumState:
        """Returns the members with their admins and nodes, and the limits and rules they agreed on.

        Args:
            allow_uncertified: While too few members' nodes sign heads, return the newest state that
                several of them report alike (see `ConsortiumState.basis`). Members need that state
                to plan the change that restores certification.
            timeout_seconds: How long to try.

        Raises:
            LedgerError: NOT_AGREED if an uncertified state is due and too few nodes agree on it.
        """
        return await self._reads.consortium(timeout_seconds, allow_uncertified=allow_uncertified)

    async def endorse(
        self,
        node_id: str,
        public_key: bytes,
        *,
        successor_id: str = "",
        admin: Identity | None = None,
        timeout_seconds: float | None = None,
    ) -> KeyEndorsement:
        """Signs that a witness key takes over from a node's: `update_node` and `replace_node` ask.

        Args:
            node_id: The node whose witness key goes.
            public_key: The witness key that comes, 32 bytes.
            successor_id: The node that has it, when it is another one.
            admin: Signs, as an admin of the node's member; by default this client's identity.
            timeout_seconds: For the answer of a node.

        Raises:
            LedgerError: NODE_NOT_FOUND; BAD_REQUEST when there is nobody to sign; NOT_AGREED, as
                `consortium` does.
        """
        signer = self._sender.signer(admin)
        # The newest record counts, certified or not: a key may be replaced just because nothing can
        # be certified without it. One node alone could name a wrong key, and have it refused.
        now = await self.consortium(allow_uncertified=True, timeout_seconds=timeout_seconds)
        successor = NodeId(successor_id or node_id)
        return endorse_witness(
            now.consortium, self.chain_id, signer, NodeId(node_id), public_key, successor
        )

    async def proposals(self, *, timeout_seconds: float | None = None) -> list[Proposal]:
        """The newest proposals, at most a thousand, the newest first.

        While too few members' nodes sign they are as several of them agree, as in `consortium`.

        Raises:
            LedgerError: NOT_AGREED.
        """
        return await self._reads.proposals(timeout_seconds)

    async def evidence(self, *, timeout_seconds: float | None = None) -> list[ListedEvidence]:
        """What convicts witnesses of signing two histories, checked; the node's and the ledger's.

        Raises:
            LedgerError: EVIDENCE_INVALID, when the node accuses a key without proof.
        """

        async def attempt(node: RemoteNode, seconds: float) -> list[ListedEvidence]:
            return await read_evidence(node, seconds, self.chain_id)

        return await self._session.read(attempt, timeout_seconds)

    async def status(self, *, timeout_seconds: float | None = None) -> NodeStatus:
        """How the node that this client talks to is."""
        return await self._session.ask(read_status, timeout_seconds)

    def node(self, name: str) -> OperatedNode:
        """One node, by its id or client address: for the admins and operators of its member."""
        return OperatedNode(self._session, name)
