"""`Ledger`, the connected client: the entry point of every call of the SDK."""

import asyncio
from collections.abc import AsyncGenerator, AsyncIterable, Callable, Iterable, Sequence
from contextlib import AbstractContextManager
from dataclasses import replace
from functools import cached_property, partial
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Final, TypeAlias

from twinledger.bulk.exporting.result import Export, ExportProgress
from twinledger.client.connection.nodes import RemoteNode
from twinledger.client.connection.session import Session
from twinledger.client.content.opening import Opener, opened_proof
from twinledger.client.operations import Operation
from twinledger.client.plans.plan import WritePlan, plan_or_operations
from twinledger.client.plans.planner import Planner
from twinledger.client.plans.writer import Writer
from twinledger.client.proofs import (
    OF_HOLDERS,
    Proof,
    Question,
    TrustedHead,
    prove_approval,
    prove_trace,
    verified,
)
from twinledger.client.reading.agreement import executed_height
from twinledger.client.reading.past import Moment, Past
from twinledger.client.reading.plain_reads import get_transaction
from twinledger.client.reading.single_node import read_evidence, read_status
from twinledger.client.reading.truncated_head import detecting_truncation
from twinledger.client.reading.verified_reads import Reads
from twinledger.client.records import notebook
from twinledger.client.records.chain import Block, Head
from twinledger.client.records.consortium import ConsortiumState
from twinledger.client.records.receipts import Cursor, TransactionReceipt, TransactionStatus, Wait
from twinledger.client.records.simulations import Simulation
from twinledger.client.records.twins import TwinUpdate
from twinledger.client.sending.sender import ObservedSender, Sender, receipt_of
from twinledger.client.sending.signing import sign_together
from twinledger.client.sending.transactions import SignedTransaction, TransactionInput, read_body
from twinledger.consensus import NodeId
from twinledger.core.consortium.governance.proposals import Proposal
from twinledger.core.ledger.deferred import deferred
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.escapes import watched_id
from twinledger.core.ledger.heads.endorsement import KeyEndorsement
from twinledger.system.arguments.checking import checked_methods
from twinledger.system.arguments.forms import READ_LATER, Count, FiniteSeconds, Seconds
from twinledger.system.arguments.names import TwinPrefix
from twinledger.system.consent import consenting
from twinledger.system.credentials.identity import Identity
from twinledger.system.credentials.profile import Profile
from twinledger.system.node_status import NodeStatus
from twinledger.system.warning import LedgerWarning, warn

if TYPE_CHECKING:
    from twinledger.bulk.importing import imports as imports_module
    from twinledger.bulk.readings import readings as readings_module
    from twinledger.client import access as access_module
    from twinledger.client import custody as custody_module
    from twinledger.client import identities as identities_module
    from twinledger.client import models as models_module
    from twinledger.client import operated_node, preparing, series_reads
    from twinledger.client import predictions as predictions_module
    from twinledger.client import rules as rules_module
    from twinledger.client import twins as twins_module
    from twinledger.client.approvals import approvals as approvals_module
    from twinledger.client.content import contents
    from twinledger.client.correcting import proving
    from twinledger.client.delivery import pipeline as pipeline_module
    from twinledger.client.delivery import screening as screening_module
    from twinledger.client.delivery import window as window_module
    from twinledger.client.governing import governance as governance_module
    from twinledger.client.private_series import transport
    from twinledger.client.private_series.reading import holder_calls
    from twinledger.client.private_series.reading import proving as private_proving
    from twinledger.client.records import evidence as evidence_records
    from twinledger.client.typed import calls
    from twinledger.core.consortium.operations import nodes
else:
    evidence_records = deferred("twinledger.client.records.evidence")
    transport = deferred("twinledger.client.private_series.transport")
    access_module = deferred("twinledger.client.access")
    custody_module = deferred("twinledger.client.custody")
    approvals_module = deferred("twinledger.client.approvals.approvals")
    pipeline_module = deferred("twinledger.client.delivery.pipeline")
    screening_module = deferred("twinledger.client.delivery.screening")
    window_module = deferred("twinledger.client.delivery.window")
    contents = deferred("twinledger.client.content.contents")
    proving = deferred("twinledger.client.correcting.proving")
    holder_calls = deferred("twinledger.client.private_series.reading.holder_calls")
    private_proving = deferred("twinledger.client.private_series.reading.proving")
    governance_module = deferred("twinledger.client.governing.governance")
    identities_module = deferred("twinledger.client.identities")
    imports_module = deferred("twinledger.bulk.importing.imports")
    readings_module = deferred("twinledger.bulk.readings.readings")
    operated_node = deferred("twinledger.client.operated_node")
    predictions_module = deferred("twinledger.client.predictions")
    preparing = deferred("twinledger.client.preparing")
    series_reads = deferred("twinledger.client.series_reads")
    rules_module = deferred("twinledger.client.rules")
    twins_module = deferred("twinledger.client.twins")
    calls = deferred("twinledger.client.typed.calls")
    nodes = deferred("twinledger.core.consortium.operations.nodes")
    models_module = deferred("twinledger.client.models")

Source: TypeAlias = Annotated[Iterable[TransactionInput], READ_LATER]
"""The items of `submit_many`, which may be endless."""
WINDOW: Final = 1024
"""The default number of transactions that `submit_many` keeps in flight."""

notebook.install()


@checked_methods
class Ledger:
    """A connected client. Its parts, such as `twins`, are loaded when they are first used."""

    def __init__(
        self, session: Session, reads: Reads, shared: tuple[Writer, Opener] | None = None
    ) -> None:
        """Use `connect`, which also checks that the nodes serve the expected chain."""
        self._session = session
        self._reads = reads
        if shared is None:
            sender = Sender(session)
            writer = Writer(session, reads, Planner(session, reads, sender), sender)
            shared = writer, Opener(session)
        self._writer, self._opener = shared
        self._sender = self._writer.sender

    @cached_property
    def twins(self) -> "twins_module.Twins":
        """Changes and reads twins."""
        return twins_module.Twins(
            self._session, self._writer, self._reads, self._past, self._opener
        )

    @cached_property
    def content(self) -> "contents.Contents":
        """Writes, reads, shares and erases private properties and files."""
        return contents.Contents(self._session, self._writer, self._reads, self._opener)

    @cached_property
    def models(self) -> "models_module.Models":
        """Registers and reads the models of twins."""
        return models_module.Models(self._writer, self._reads)

    @cached_property
    def typed(self) -> "calls.TypedTwins":
        """Changes and reads twins as the classes that were generated from their models."""
        return calls.TypedTwins(self._session, self.twins, self.models, self._reads)

    @cached_property
    def rules(self) -> "rules_module.RuleRegistry":
        """Adds, accepts and reads the rules that act by themselves."""
        return rules_module.RuleRegistry(self._session, self._writer, self._reads)

    @cached_property
    def predictions(self) -> "predictions_module.Predictions":
        """Records forecasts and anomaly scores."""
        return predictions_module.Predictions(self._session, self._writer, self._reads)

    @cached_property
    def identities(self) -> "identities_module.Identities":
        """Admits, revokes and lists identities."""
        return identities_module.Identities(self._session, self._writer, self._reads)

    @cached_property
    def imports(self) -> "imports_module.Imports":
        """Brings files and DataFrames in."""
        return imports_module.Imports(
            self._session, self._writer, self._reads, self._writer.planner.history
        )

    @cached_property
    def readings(self) -> "readings_module.Readings":
        """Records one series from a typed value or from a table."""
        return readings_module.Readings(self._writer, self.twins)

    @cached_property
    def access(self) -> "access_module.AccessControl":
        """Changes, reads and explains the policies of twins."""
        return access_module.AccessControl(self._session, self._writer, self._reads)

    @cached_property
    def approvals(self) -> "approvals_module.Approvals":
        """Asks other identities to agree to a change, and answers them."""
        return approvals_module.Approvals(self._session, self._writer, self._reads)

    @cached_property
    def prepare(self) -> "preparing.Preparations":
        """Builds the operations of sales, migrations and the like, for `approvals.ask`."""
        return preparing.Preparations(self._writer, self._opener)

    @cached_property
    def custody(self) -> "custody_module.CustodyChanges":
        """Hands twins over, and reads who has them."""
        return custody_module.CustodyChanges(self._writer)

    @cached_property
    def governance(self) -> "governance_module.Governance":
        """Reviews and prepares proposals, votes, protocol upgrades and changes of nodes."""
        return governance_module.Governance(self._writer, self._past, self.content, self.prove)

    @cached_property
    def _past(self) -> Past:
        return Past(self._session, self._reads)

    @property
    def chain_id(self) -> bytes:
        """The chain's id, 32 bytes."""
        return self._session.chain_id

    @property
    def identity(self) -> Identity | None:
        """The identity that signs unless a call names other authors."""
        return self._session.identity

    @property
    def addresses(self) -> tuple[str, ...]:
        """The client addresses of the nodes that this client knows."""
        return self._session.nodes.addresses

    @property
    def profile(self) -> Profile | None:
        """The nodes that this client trusts now; None if it was connected without a profile."""
        return self._session.profile

    @property
    def uncertified_height(self) -> int:
        """The height that a node claims to have executed while certification lags far behind.

        It is 0 as long as reads are up to date. Otherwise too few members' nodes have signed recent
        heads: reads return the last certified state, and writes continue.
        """
        return self._reads.uncertified_height

    @property
    def now_us(self) -> int:
        """The ledger's time: the later of the local clock and the newest certified block's time.

        Transactions, identities, rules and proposals expire by this time.
        """
        return self._session.time.now_us

    def with_options(
        self,
        *,
        co_signers: Sequence[Identity] = (),
        refuse_misfits: bool = False,
        before_signing: Callable[[Sequence[Operation]], None] | None = None,
        around_sending: Callable[[SignedTransaction], AbstractContextManager[object]] | None = None,
    ) -> Ledger:
        """Returns a client on the same connection, with options for all of its transactions.

        They also apply to the transactions that a call builds by itself, as for an import. They
        replace this client's options. The functions are called in the event loop.

        Args:
            co_signers: The identities that sign after the authors.
            refuse_misfits: Refuse a private value that does not fit its model, instead of warning.
            before_signing: Gets the operations of each transaction, and may raise to refuse them.
            around_sending: Returns a context that lasts until a transaction's outcome is known.
                `submit_many` does not use it, since that call yields each outcome.
        """
        session = self._session
        sender = ObservedSender(session, co_signers, self._sender, before_signing, around_sending)
        writer = Writer(session, self._reads, self._writer.planner, sender, refuse_misfits)
        return Ledger(session, self._reads, (writer, self._opener))

    def sign(
        self,
        *operations: Operation,
        authors: Sequence[Identity] = (),
        lifetime_seconds: FiniteSeconds | None = None,
        public: bool = False,
    ) -> SignedTransaction:
        """Signs a transaction without sending it, as `authors` or as this client's identity.

        By default it expires after 300 s, or earlier if the consortium's `max_lifetime_us` requires
        it. `public` is as in `submit`.
        """
        with consenting(public):
            return self._sender.draft(operations, authors, lifetime_seconds).signed()

    def sign_many(self, items: Sequence[TransactionInput]) -> list[SignedTransaction]:
        """Signs items like those of `submit_many` without sending them, up to 64 at a time.

        The transactions remain independent, and nodes check them much faster than those of `sign`.
        """
        return sign_together([self._sender.draft_of(item) for item in items])

    async def plan(
        self,
        *operations: Operation,
        authors: Sequence[Identity] = (),
        public: bool = False,
        allow_commands: bool = False,
        timeout_seconds: Seconds | None = None,
    ) -> WritePlan:
        """Returns what `submit` would sign for these arguments, and its findings. It only reads.

        `submit`, `simulate` and `Approvals.ask` take the plan, and use exactly its operations.

        Raises:
            LedgerError: an operation is impossible, whatever its twin holds.
        """
        with consenting(public, allow_commands):
            plan = await self._writer.planner.plan(
                operations, timeout_seconds, authors, dry_run=True, is_thorough=True
            )
            plan = await self._writer.planner.screened(plan, timeout_seconds)
        return replace(plan, meant=())

    async def submit(
        self,
        *operations: Operation | WritePlan,
        authors: Sequence[Identity] = (),
        certified: bool = False,
        public: bool = False,
        allow_commands: bool = False,
        timeout_seconds: Seconds | None = None,
    ) -> TransactionReceipt:
        """Submits a plan, or operations that succeed or fail together, and waits for their block.

        With `certified` it waits until a quorum of the members has signed a head that covers the
        block, and the receipt is proven. Otherwise the receipt is only the node's claim.
        `public` and `allow_commands` are as in `Twins.update` and `Twins.record`.

        Raises:
            Rejected: the transaction is in a block, but had no effect; or it is kept out of
                blocks, because a value does not fit its model or is for a private path.
            Expired: it is in no block, and the ledger's time has passed its expiry.
            OutcomeUnknown: a node may have it; `send(error.transaction)` asks again.
            LedgerError: it was refused, and no node has accepted it.
        """
        wait = Wait.CERTIFIED if certified else Wait.COMMITTED
        if not isinstance(what := plan_or_operations(operations), WritePlan):
            with consenting(public, allow_commands):
                return await self._writer.commit_all(what, timeout_seconds, authors, wait)
        if authors or public or allow_commands:
            raise LedgerError(Code.BAD_REQUEST, "pass authors, public and allow_commands to `plan`")
        await self._writer.planner.forms.check_current(what, timeout_seconds)
        with consenting(what.public):
            return await self._writer.submit(what, timeout_seconds, wait)

    async def send(
        self,
        transaction: SignedTransaction,
        *,
        certified: bool = False,
        timeout_seconds: Seconds | None = None,
    ) -> TransactionReceipt:
        """Sends a signed transaction, repeatedly if necessary, and waits as `submit` does.

        Raises:
            LedgerError: as `submit` does.
        """
        wait = Wait.CERTIFIED if certified else Wait.COMMITTED
        status = await self._warn_and_send(transaction, wait, timeout_seconds)
        return await self._writer.warn_after(receipt_of(status))

    async def _warn_and_send(
        self, transaction: SignedTransaction, wait: Wait, timeout_seconds: float | None
    ) -> TransactionStatus:
        planner = self._writer.planner
        body = read_body(transaction)
        if transaction.deliveries.open:  # it may have been sent, and would repeat only itself
            body.Clear()
        try:
            await planner.check_signed(body)
            warn(await planner.of_bodies([body], timeout_seconds))
            return await self._writer.relay(transaction, wait, timeout_seconds)
        except LedgerError, LedgerWarning:
            planner.forget(body.operations)
            raise

    async def post(
        self, transaction: SignedTransaction, *, timeout_seconds: Seconds | None = None
    ) -> TransactionStatus:
        """Sends a signed transaction and returns as soon as a node has accepted it.

        Raises:
            LedgerError: as `submit` does, but `Rejected` only if a block has already rejected it.
        """
        return await self._warn_and_send(transaction, Wait.NONE, timeout_seconds)

    async def simulate(
        self,
        *operations: Operation | WritePlan,
        co_authors: Sequence[str] = (),
        public: bool = False,
        timeout_seconds: Seconds | None = None,
    ) -> Simulation:
        """A dry run: returns what `submit` would do now, and changes nothing. It is not proven.

        This client's identity is the first author. It must be allowed to read all of each twin that
        would change, and twins that are hidden from it count as absent. Only admins and auditors
        may name `co_authors`, such as `maker/admin`, whose keys they do not need.

        Raises:
            Rejected: it would have no effect; the error is the one that `submit` would raise.
            LedgerError: it would be refused; ACCESS_DENIED if this identity may not simulate it.
        """
        if isinstance(what := plan_or_operations(operations), WritePlan):
            await self._writer.planner.forms.check_current(what, timeout_seconds)
            public |= what.public
            co_authors = co_authors or self._writer.co_authors(what.authors)
        with consenting(public):
            return await self._writer.simulate(what, timeout_seconds, co_authors)

    async def prove(
        self,
        question: Question,
        *,
        trusted: TrustedHead | None = None,
        timeout_seconds: Seconds | None = None,
    ) -> Proof:
        """Requests a proof, and verifies that it is valid and answers the question.

        The proof starts at genesis, or at the `trusted` head.

        Raises:
            LedgerError: the node's refusal, such as TWIN_NOT_FOUND, PRUNED or NOT_CERTIFIED; any
                error of `twinledger verify`; PROOF_TRUNCATED if a recovery cut off the `trusted`
                head; PROOF_INVALID if the proof answers another question. For `proofs.content`,
                the errors of `Contents.get`.
        """
        prove_part = partial(self.prove, trusted=trusted, timeout_seconds=timeout_seconds)
        if question.kind == "trace":
            return await prove_trace(question, prove_part)
        if question.kind == "approval":
            # This waits until its newest answer is certified, or raises APPROVAL_NOT_FOUND.
            await self.approvals.get(question.fields["number"], timeout_seconds=timeout_seconds)
            return await prove_approval(question, prove_part)
        message = question.to_message(trusted.size if trusted else 0)

        async def attempt(node: RemoteNode, seconds: float) -> Proof:
            async with detecting_truncation(node, seconds, trusted.trust if trusted else None):
                raw = (await node.ledger.Prove(message, timeout=seconds)).bundle
                return await asyncio.to_thread(verified, raw, question, self.chain_id, trusted)

        if question.kind in OF_HOLDERS:
            message.settled, message.min_height = True, self._session.seen.height
            holders = holder_calls.HolderCalls(self._session, self._reads, timeout_seconds)
            return await private_proving.from_holders(holders, question, attempt)
        try:
            proof = await self._session.read(attempt, timeout_seconds)
        except LedgerError as error:
            if error.code is not Code.SERIES_IS_PRIVATE or question.if_private is None:
                raise
            return await prove_part(question.if_private)
        if question.details:
            return await proving.with_corrections(proof, self._session, self._reads, prove_part)
        return await opened_proof(proof, self._opener, timeout_seconds) if question.opens else proof

    async def submit_many(
        self,
        items: Source | AsyncIterable[TransactionInput],
        *,
        window: Count = WINDOW,
        wait: Wait = Wait.COMMITTED,
        timeout_seconds: Seconds | None = None,
    ) -> "AsyncGenerator[window_module.TransactionResult]":
        """Sends many transactions quickly, and yields each result when known, in any order.

        At most `window` are in flight: more `items` are read only as results are consumed. A plain
        iterable is read in the event loop, so it must not block. With `Wait.NONE` a result only
        means that a node has accepted the transaction. `timeout_seconds` applies to each
        transaction.

        Transactions are independent. Put operations that must be ordered into one transaction, or
        supply the second after the first one's result has arrived.

        Raises:
            LedgerError: nothing can be sent any more, and `items` has not ended. The error of a
                single transaction is in its result.
        """
        pipeline = self.pipeline(window=window, wait=wait, timeout_seconds=timeout_seconds)
        async for result in pipeline.results(items):
            yield result

    def pipeline(
        self,
        *,
        window: Count = WINDOW,
        wait: Wait = Wait.COMMITTED,
        timeout_seconds: Seconds | None = None,
        on_signed_again: Callable[[int, SignedTransaction], None] | None = None,
    ) -> "pipeline_module.Pipeline":
        """Returns the pipeline behind `submit_many`, for callers that drive it with `sign_many`.

        An item that needs another form is signed again. `on_signed_again` then gets its position
        and the new transaction before that is sent, and may raise a LedgerError to end the item.
        """
        return pipeline_module.Pipeline(
            self._writer,
            window=window,
            wait=wait,
            timeout_seconds=timeout_seconds,
            on_signed_again=on_signed_again,
        )

    def screening(self, *, dry_run: bool = False) -> "screening_module.Screening":
        """Returns the checks for a file of transactions, to make before `submit_many` sends any.

        With `dry_run`, old samples that would command a machine are a warning and not an error.
        """
        return screening_module.Screening(self._writer, self.content, is_dry_run=dry_run)

    async def transaction(
        self, transaction_id: bytes, *, timeout_seconds: Seconds | None = None
    ) -> TransactionStatus:
        """Returns the status of a transaction; a receipt is proven once it is certified.

        The stages UNKNOWN, PENDING and EXPIRED are not proven.

        Raises:
            LedgerError: BAD_REQUEST if the id is not 32 bytes.
        """
        prove_receipt = self._reads.prove_receipt
        return await get_transaction(self._session, transaction_id, timeout_seconds, prove_receipt)

    async def block(self, height: int, *, timeout_seconds: Seconds | None = None) -> Block:
        """Returns the block at a height; 0 is genesis.

        Raises:
            LedgerError: BLOCK_NOT_FOUND.
        """
        return await self._reads.block(height, timeout_seconds)

    def blocks(self, from_height: int = 0, to_height: int | None = None) -> AsyncGenerator[Block]:
        """Yields blocks in order, up to `to_height` or endlessly; reconnects if necessary."""
        return self._reads.blocks(from_height, to_height)

    async def head(self, *, timeout_seconds: Seconds | None = None) -> Head:
        """Returns the newest certified block or, with `verify=False`, the newest executed one."""
        return await self._reads.head(timeout_seconds)

    async def height_at(self, at: Moment, *, timeout_seconds: Seconds | None = None) -> int:
        """Returns the height of the last block at or before a time, proven; a height as it is.

        Raises:
            LedgerError: OUTSIDE_LEDGER before the first block, or in the future.
        """
        return await self._past.height(at, timeout_seconds)

    async def linearize(self, *, timeout_seconds: Seconds | None = None) -> int:
        """Makes later reads see every write acknowledged to anyone so far; returns the height.

        A majority of the nodes confirms the height, so this needs a leader. Without it, reads see
        every write acknowledged to this client.
        """
        return await self._session.linearize(timeout_seconds)

    async def catch_up(self) -> int:
        """Makes later reads see all that several members' nodes have executed; returns the height.

        Unlike `linearize` it trusts no single node, and the leader cannot make it fail. But it asks
        every node, and guarantees nothing if too few answer within three seconds.
        """
        height = await executed_height(self._session)
        self._session.seen.prove(height)  # an honest node has it, so no leader can deny it
        return height

    def watch(
        self,
        *twin_ids: str,
        prefix: TwinPrefix = "",
        after: Cursor | None = None,
        private_series: bool = True,
    ) -> AsyncGenerator[TwinUpdate]:
        """Yields, endlessly, the updates of these twins, of ids with `prefix`, or of all twins.

        It starts after the cursor `after`, or else at its first `anext`. After a lost connection it
        resumes at the same position, so nothing is left out. Save `update.cursor` to resume in
        another run. Readers also get the samples and corrections of `private_series`.

        Raises:
            LedgerError: BAD_TWIN_ID for an id or a prefix that no twin can have, such as `pump-*`.
        """
        watched = [watched_id(twin_id) for twin_id in twin_ids]
        if private_series:
            updates = series_reads.watch_with_segments(
                self._session, self._reads, watched, prefix, after
            )
        else:
            updates = self._reads.watch(watched, prefix, after)
        return self._opener.updates(updates, is_endless=True)

    async def export(
        self,
        path: Path | str,
        *,
        format: str = "",  # noqa: A002 - named like the option
        prefix: TwinPrefix = "",
        samples: bool | None = None,
        private: bool | None = None,
        partial: bool = False,
        history: bool = False,
        force: bool = False,
        progress: ExportProgress | None = None,
    ) -> Export:
        """Writes the ledger at one certified height to a file, as far as this identity may read it.

        The file appears whole or not at all, and `Export.left_out` says what it lacks. What it
        holds is proven, but the completeness of the lists of twins and models is not.

        Args:
            path: The file. With the format `csv`, a name that does not end in `.csv` is a folder.
            format: `archive`, `azure`, `xlsx` or `csv`, where by default the name's ending decides;
                or `epcis` or `fhir`.
            prefix: Only twins whose ids begin with this, and only their models.
            samples: Whether to add all samples. By default an archive has them, and tables do not.
            private: Whether to add, in clear, the private values, files and samples that this
                identity may read and the format holds. If there are any, it must be given.
            partial: Whether to go on although no holder sends a segment of a private series.
            history: Whether to add all updates, which only an archive holds.
            force: Whether to replace an existing file.
            progress: Called in the event loop with a stage, the number done, and the total or 0.

        Raises:
            LedgerError: EXPORT_FAILED, ANSWER_INCOMPLETE; BAD_REQUEST if the format is unclear.
        """
        from twinledger.bulk.exporting.exports import export  # noqa: PLC0415 - slow to load

        return await export(
            self._session,
            self._reads,
            self._past,
            Path(path),
            format_name=format,
            prefix=prefix,
            samples=samples,
            private=private,
            partial=partial,
            history=history,
            force=force,
            progress=progress,
        )

    async def consortium(
        self, *, allow_uncertified: bool = False, timeout_seconds: Seconds | None = None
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
        timeout_seconds: Seconds | None = None,
    ) -> KeyEndorsement:
        """Signs the endorsement of a new witness key, which `update_node` and `replace_node` need.

        Args:
            node_id: The node whose witness key is replaced.
            public_key: The new witness key, 32 bytes.
            successor_id: The node that has the new key, if it is another node.
            admin: The signer, an admin of the node's member; by default this client's identity.
            timeout_seconds: How long to try to read the consortium.

        Raises:
            LedgerError: NODE_NOT_FOUND; BAD_REQUEST if there is no signer; NOT_AGREED, as in
                `consortium`.
        """
        signer = self._sender.signer(admin)
        # Use the newest record even if it is uncertified: the key may be replaced precisely because
        # certification has stopped. Several nodes must agree on it, since a single one could name a
        # wrong key and so get the endorsement refused.
        state = await self.consortium(allow_uncertified=True, timeout_seconds=timeout_seconds)
        successor = NodeId(successor_id or node_id)
        return nodes.endorse_witness(
            state.consortium, self.chain_id, signer, NodeId(node_id), public_key, successor
        )

    async def proposals(self, *, timeout_seconds: Seconds | None = None) -> list[Proposal]:
        """Returns the newest proposals, at most a thousand, newest first.

        While too few members' nodes sign heads, it returns the proposals that several of them
        report alike, like `consortium` with `allow_uncertified`.

        Raises:
            LedgerError: NOT_AGREED.
        """
        return await self._reads.proposals(timeout_seconds)

    async def evidence(
        self, *, timeout_seconds: Seconds | None = None
    ) -> "list[evidence_records.ListedEvidence]":
        """Returns the checked evidence against witnesses, both the node's own and the ledger's.

        Raises:
            LedgerError: EVIDENCE_INVALID if the node accuses a key without proof.
        """
        read = partial(read_evidence, chain_id=self.chain_id)
        return await self._session.read(read, timeout_seconds)

    async def status(self, *, timeout_seconds: Seconds | None = None) -> NodeStatus:
        """Returns the status of the node that this client currently uses."""
        return await self._session.ask(read_status, timeout_seconds)

    def node(self, name: str) -> "operated_node.OperatedNode":
        """Returns one node, by id or client address, for its member's admins and operators."""
        return operated_node.OperatedNode(self._session, name)


def with_sender(ledger: Ledger, sender: Sender) -> Ledger:
    """Returns the same client with another sender. It refuses a private value that does not fit."""
    old = writer_of(ledger)
    writer = Writer(old.session, old.reads, old.planner, sender, refuses_misfits=True)
    return Ledger(old.session, old.reads, (writer, ledger._opener))  # noqa: SLF001 - its own module


def writer_of(ledger: Ledger) -> Writer:
    """Returns a client's write path, for the parts of twinledger that take its steps apart."""
    return ledger._writer  # noqa: SLF001 - its own module


def planner_of(ledger: Ledger) -> Planner:
    """Returns the planner of that path."""
    return writer_of(ledger).planner


def sender_of(ledger: Ledger) -> Sender:
    """Returns the sender of that path."""
    return writer_of(ledger).sender


def transport_of(ledger: Ledger) -> "transport.SegmentTransport":
    """Returns a client's calls about segments and seals."""
    return transport.SegmentTransport(session_of(ledger))


def session_of(ledger: Ledger) -> Session:
    """Returns a client's session, for the parts of twinledger that call RPCs outside the SDK."""
    return ledger._session  # noqa: SLF001 - its own module
