"""Sends many transactions at once: a bounded window over the client's stream to one node.

`add` puts transactions in, and `take` returns their results, in any order. When the stream is lost,
every transaction without a result is sent to the next node, in order and byte for byte. After a
temporary refusal a transaction is sent again when its delay has passed.

A transaction that the node may not get without a question (``disclosure``) waits for the answer,
and so do those behind it.

It writes to the same streams as ``sending.sender``, but retries differently. A single call asks a
second node when the first is late or full. Doing so for each transaction would double the load of a
ledger that is overloaded already. So a pipeline waits as a refusal asks, probes a late node with
one transaction, and moves to the next node as a whole.
"""

import asyncio
import math
import time
from collections.abc import (
    AsyncGenerator,
    AsyncIterable,
    Callable,
    Coroutine,
    Iterable,
    Mapping,
    Sequence,
)
from dataclasses import replace
from functools import partial
from typing import Final, Self, cast

from twinledger.client.connection.attempts import ATTEMPT_SECONDS, LATE_SECONDS, Pauses, Refusals
from twinledger.client.connection.failures import NoEffect, Rejected
from twinledger.client.connection.nodes import RemoteNode
from twinledger.client.connection.shared_streams import status_in
from twinledger.client.delivery.window import Item, TransactionResult, Window
from twinledger.client.operations import Operation
from twinledger.client.plans.fitting import WITH_CHANGES
from twinledger.client.plans.forms import changed_objects
from twinledger.client.plans.order import Ticket, needed_twins
from twinledger.client.plans.plan import WritePlan
from twinledger.client.plans.planner import names_models
from twinledger.client.plans.writer import Writer
from twinledger.client.reading.best_effort import best_effort
from twinledger.client.records.receipts import ProveReceipt, Stage, TransactionStatus, Wait
from twinledger.client.sending.sender import Sender, receipt_of, status_of
from twinledger.client.sending.signing import Draft, signed_together
from twinledger.client.sending.transactions import SignedTransaction, TransactionInput, read_body
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.trees.signed_group import TRANSACTIONS_MAX
from twinledger.system.arguments.checking import checked
from twinledger.system.rpc import RETRYABLE, cancel_and_wait, from_answer
from twinledger.v1 import ledger_service_pb2
from twinledger.v1.transaction_pb2 import TransactionBody

_CHECK_SECONDS: Final = 0.25
"""How often deadlines and late nodes are checked, and so how late they may be noticed."""

_GRACE_SECONDS: Final = 1.0
"""How much later than another node the stream's node may report an outcome."""

_SEND_AGAIN_SECONDS_MIN: Final = 0.05

_NODE_UNAVAILABLE: Final = frozenset({Code.STOPPING, Code.DRAINING, Code.DISK_LOW})
"""Refusals that concern only this node, so that another may accept the transaction at once."""

_PROVEN_AT_ONCE: Final = 8
"""How many receipts are proven concurrently, each with its own call."""

_AMENDED_AT_ONCE: Final = 32

_ASKED_AT_ONCE: Final = 512
"""How many transactions share one question for private paths."""


class Pipeline:
    """One run of many transactions; used from one event loop, as an async context manager."""

    def __init__(
        self,
        writer: Writer,
        *,
        window: int,
        wait: Wait,
        timeout_seconds: float | None,
        on_signed_again: Callable[[int, SignedTransaction], None] | None = None,
    ) -> None:
        """The timeout applies to each transaction."""
        self._on_signed_again = on_signed_again
        self._session = session = writer.session
        self._writer = writer
        self._sender = Sender(session, like=writer.sender)
        """Only sends again what `add` was given, which no other sender must count as new."""
        self._drafted: set[bytes] = set()
        """The ids of the transactions from `draft`. Only they may be signed in another form."""
        self._held: dict[bytes, set[str]] = {}
        """The drafts that wait unsigned for a plan of their own, with the twins to read."""
        self._shaping: dict[tuple[str, str], bytes] = {}
        """The drafts under way that give a twin its model, or one of its objects a form."""
        self._migrating: dict[tuple[str, str], bytes] = {}
        self._queues: dict[str, Ticket] = {}
        self._prove_receipt = writer.reads.prove_receipt if wait is Wait.CERTIFIED else None
        self._refusals = Refusals(session.nodes)
        self._settling: set[asyncio.Task[None]] = set()
        self._window = Window(window)
        self._at_once = asyncio.Semaphore(_PROVEN_AT_ONCE if self._prove_receipt else window)
        self._amending = asyncio.Semaphore(_AMENDED_AT_ONCE)
        self._fitting = asyncio.Semaphore(_AMENDED_AT_ONCE)
        self._wait = wait
        self._wait_for = wait.to_message()
        self._timeout_seconds = session.seconds(timeout_seconds)
        self._ended = False
        self._key_error: Exception | None = None
        self._broken: BaseException | None = None
        self._last_failure = LedgerError(Code.CONNECTION_LOST, "no node answered")
        self._probing = False
        self._node: RemoteNode | None = None
        """The node that transactions are sent to; None between two nodes."""
        self._node_left = asyncio.Event()
        self._unasked: list[Item] = []
        """The items that wait, in order, for the answer whether that node may get them."""
        self._changed = asyncio.Event()
        self._tasks: list[asyncio.Task[None]] = []

    async def __aenter__(self) -> Self:
        self._tasks = [asyncio.create_task(work()) for work in (self._run, self._watch_deadlines)]
        for task in self._tasks:
            task.add_done_callback(self._note_end)
        return self

    async def __aexit__(self, *_: object) -> None:
        self._withdraw_all()
        # `_wait_for_change` has already raised any task's error to the caller.
        await cancel_and_wait(*self._tasks)
        for task in self._settling:
            task.cancel()

    async def results(self, items: Items) -> AsyncGenerator[TransactionResult]:
        """Feeds `items` into the pipeline, and yields each result when known, in any order.

        An error of the source or of a key is raised after the results of all that was sent.

        Raises:
            LedgerError: nothing can be sent at all.
        """
        async with self:
            feeder = _Feeder(self, items)
            try:
                while results := await self.take():
                    for result in await self.finished(results):
                        yield result
                if feeder.signing_error is not None:
                    raise feeder.signing_error
                await feeder.task
            finally:
                # Its error has been raised above, or the caller has gone away.
                await cancel_and_wait(*filter(None, (feeder.task, feeder.adding)))

    @property
    def room(self) -> int:
        """How many transactions may be added now."""
        return self._window.room

    @checked
    def draft(self, item: TransactionInput) -> Draft | SignedTransaction:
        """Checks an item of `submit_many`, and returns it ready for `signed_together`."""
        draft = self._writer.sender.draft_of(item)
        if isinstance(draft, Draft):
            self._drafted.add(draft.id)
        return draft

    def _body(self, item: Draft | SignedTransaction) -> TransactionBody:
        """Returns an empty body for what was looked at before, and would repeat only itself."""
        if isinstance(item, Draft):
            return TransactionBody.FromString(item.body)
        is_known = item.deliveries.open or item.id in self._drafted
        return TransactionBody() if is_known else read_body(item)

    async def _resolved(
        self, item: Draft | SignedTransaction, body: TransactionBody
    ) -> Draft | SignedTransaction:
        """Replaces the short names of models in a draft. Raises BAD_MODEL if it cannot."""
        planner = self._writer.planner
        if not isinstance(item, Draft):
            await planner.check_signed(body)
            return item
        meant = tuple(body.operations)
        operations = await planner.resolver.resolved(meant, item.authors[0].member)
        if operations == meant:
            return item
        self._drafted.discard(item.id)
        return self.draft(operations)

    async def _warn(self, bodies: Sequence[TransactionBody]) -> None:
        planner = self._writer.planner
        if findings := await planner.of_bodies(bodies, self._timeout_seconds, pipelined=True):
            planner.announce(
                findings, [operation for body in bodies for operation in body.operations]
            )

    async def signed(self, drafts: Sequence[Draft | SignedTransaction]) -> list[SignedTransaction]:
        """Warns of the traps of drafts, and returns them for `add`. They share their reads.

        One that is refused, or whose form depends on earlier items, stays unsigned, and `finished`
        plans and sends it. So that it is not overtaken, the same goes for the later drafts of its
        twins, and the next group waits.
        """
        bodies = [*map(self._body, drafts)]
        if names_models([operation for body in bodies for operation in body.operations[:]]):
            drafts = [await self._resolved(*pair) for pair in zip(drafts, bodies, strict=True)]
            bodies = [*map(self._body, drafts)]
        ready = [*drafts]
        meant = {
            at: bodies[at].operations[:]
            for at, draft in enumerate(drafts)
            if isinstance(draft, Draft)
        }
        while meant and self._held:
            await self._wait_for_change()
        if self._key_error and meant:
            raise self._key_error
        await self._warn(bodies)
        doubts = await self._writer.planner.forms.doubts([*meant.values()], self._timeout_seconds)
        self._shaping = {
            k: transaction_id
            for k, transaction_id in self._shaping.items()
            if transaction_id in self._drafted
        }
        self._note_migrations(
            (draft.id, bodies[at]) for at, draft in enumerate(drafts) if at not in meant
        )
        doubted = dict(zip(meant, doubts, strict=True))
        waiting = {at for at in meant if self._depends(meant[at], drafts[at].id, doubted[at])}
        plans = await self._plans(
            {
                at: (meant[at], twin_ids)
                for at, twin_ids in doubted.items()
                if twin_ids and at not in waiting
            }
        )
        blocked = set[str]()
        for at in meant if waiting or plans else ():
            plan = plans.get(at)
            draft = cast("Draft", drafts[at])
            twin_ids = needed_twins(meant[at])
            if waits := at in waiting or twin_ids & blocked or (plan and plan.height):
                blocked |= twin_ids
            if waits or (plan and plan.refusal):
                self._held[draft.id], ready[at] = doubted[at], draft.with_signatures([])
            elif plan and plan.operations != plan.meant:
                self._drafted.discard(draft.id)
                ready[at] = self.draft(plan.operations)
                self._depends(plan.operations, ready[at].id, set())
        return await signed_together(ready)

    def _note_migrations(self, signed: Iterable[tuple[bytes, TransactionBody]]) -> None:
        """Has doubted drafts wait for the migrations that came signed, as for drafted ones."""
        if self._migrating:
            unsettled = {item.transaction.id for item in self._window.unsettled.values()}
            self._migrating = {
                k: transaction_id
                for k, transaction_id in self._migrating.items()
                if transaction_id in unsettled
            }
        for transaction_id, body in signed:
            for operation in (
                operation for operation in body.operations[:] if operation.HasField("migrate_twin")
            ):
                self._migrating[operation.migrate_twin.twin_id, ""] = transaction_id
        self._shaping = self._migrating | self._shaping

    def _depends(self, operations: Sequence[Operation], draft_id: bytes, doubted: set[str]) -> bool:
        """Notes a draft; returns whether its form depends on another. Its twin is then doubted."""
        depends = bool(doubted) and any((twin_id, "") in self._shaping for twin_id in doubted)
        for operation in operations:
            if (kind := operation.WhichOneof("kind") or "") in WITH_CHANGES:
                message = getattr(operation, kind)
                if kind != "update_twin":
                    self._shaping[message.twin_id, ""] = draft_id
                for form in changed_objects(message):
                    other = form[:-1] if form.endswith("/") else f"{form}/"
                    if self._shaping.get((message.twin_id, other), draft_id) != draft_id:
                        depends = True
                        doubted.add(message.twin_id)
                    self._shaping[message.twin_id, form] = draft_id
        return depends

    async def _plans(
        self, doubted: Mapping[int, tuple[Sequence[Operation], set[str]]]
    ) -> dict[int, WritePlan]:
        """Plans operations for the twins that were doubted, as far as nodes answer in time."""
        plans: dict[int, WritePlan] = {}

        async def fit(at: int) -> None:
            meant = tuple(doubted[at][0])
            twin_ids = doubted[at][1]
            async with self._fitting:
                plans[at] = await self._writer.planner.refit(
                    WritePlan(meant, meant=meant), twin_ids, None
                )

        if doubted:
            async with best_effort(self._session, self._timeout_seconds):
                await asyncio.gather(*map(fit, doubted))
        return plans

    async def finished(self, results: list[TransactionResult]) -> list[TransactionResult]:
        """Sends again what needs another form, warns of failed rules, and returns the results."""
        failed = [transaction_result for transaction_result in results if transaction_result.error]
        if failed:
            again = {
                transaction_result.position: transaction_result
                for transaction_result in await asyncio.gather(*map(self._amend, failed))
            }
            results = [
                again.get(transaction_result.position, transaction_result)
                for transaction_result in results
            ]
        for result in results:
            if result.status and result.status.receipt:
                await self._writer.warn_after(result.status.receipt)
        return results

    async def _amend(self, result: TransactionResult) -> TransactionResult:
        is_own = result.transaction.id in self._drafted
        self._drafted.discard(result.transaction.id)
        meant = tuple(read_body(result.transaction).operations)
        seconds = self._timeout_seconds
        planner = self._writer.planner
        plan = WritePlan(meant, meant=meant)
        twin_ids = self._held.get(first_id := result.transaction.id)
        rejection = result.error if is_own and isinstance(result.error, Rejected) else None
        if twin_ids is None and rejection is None:
            planner.forget(meant)
            return result

        async def attempt(operations: Sequence[Operation]) -> TransactionStatus:
            nonlocal result
            try:
                signed = await self.sign_again(result.position, operations)
                result = replace(result, transaction=signed)
            except LedgerError:
                raise
            except Exception as error:  # a key that is kept elsewhere may fail
                self._key_error = error
                raise NoEffect(Code.INTERNAL, f"it was not signed: {error!r}") from error
            return await self._sender.submit(
                result.transaction, self._wait, seconds, prove_receipt=self._prove_receipt
            )

        ticket = Ticket(self._queues, () if rejection else meant)
        try:
            await ticket.wait()
            # An earlier item may create its twin, or give it another model.
            while not rejection and next(iter(self._window.unsettled), math.inf) < result.position:
                await self._wait_for_change()
            async with self._amending:
                plan = await planner.refit(plan, twin_ids, seconds) if twin_ids else plan
                status = await self._writer.send(plan, attempt, seconds, rejection=rejection)
        except Rejected as error:
            error.receipt = replace(error.receipt, transaction_id=result.transaction.id)
            status = TransactionStatus(result.transaction.id, Stage.REJECTED, error.receipt)
            return replace(result, status=status, error=error)
        except LedgerError as error:
            return replace(result, status=None, error=error)
        finally:
            ticket.leave()
            self._held.pop(first_id, None)
            self._changed.set()
        return replace(result, status=status, error=None)

    async def sign_again(self, position: int, operations: Sequence[Operation]) -> SignedTransaction:
        """Signs the item of a position in another form."""
        (transaction,) = await signed_together([self._writer.sender.draft(operations)])
        if self._on_signed_again is not None:
            self._on_signed_again(position, transaction)
        return transaction

    def add(self, transactions: Sequence[SignedTransaction]) -> None:
        """Adds transactions; the caller must not add more than `room`."""
        for item in self._window.add(transactions, time.monotonic() + self._timeout_seconds):
            if item.transaction.id in self._held:
                self._window.settle(item, None, NoEffect(Code.INTERNAL, "it waits for `finished`"))
            else:
                self._send(item)
        if self._window.ready:
            self._changed.set()

    def end(self) -> None:
        """Declares that nothing more will be added."""
        self._ended = True
        self._changed.set()

    async def wait_room(self) -> None:
        """Waits until there is room for another transaction.

        Raises:
            LedgerError: nothing can be sent any more.
        """
        while self._broken or not self._window.room:
            await self._wait_for_change()

    async def take(self) -> list[TransactionResult]:
        """Waits for at least one result and returns all that are ready; empty once all are taken.

        Raises:
            LedgerError: nothing can be sent any more. Every added transaction has had its result.
        """
        while not self._window.ready and (self._window.unsettled or not self._ended):
            await self._wait_for_change()
        if self._key_error and not self._window.ready:
            raise self._key_error
        return self.take_ready()

    def take_ready(self) -> list[TransactionResult]:
        """Returns the results that are ready, without waiting."""
        results = self._window.take()
        self._drafted.difference_update(
            result.transaction.id for result in results if not result.error
        )
        self._changed.set()
        return results

    async def _wait_for_change(self) -> None:
        if self._broken is not None:
            raise self._broken
        self._changed.clear()
        await self._changed.wait()

    def _note_end(self, task: asyncio.Task[None]) -> None:
        if not task.cancelled() and (broken := task.exception()) is not None:
            self._broken = broken
            # Nodes may have some of them, so each gets a result: a caller that saw only the error
            # would sign them again.
            reason = broken if isinstance(broken, LedgerError) else None
            self._window.break_off(reason or LedgerError(Code.INTERNAL, repr(broken)))
            self._changed.set()

    async def _watch_deadlines(self) -> None:
        """Gives up on transactions whose deadline has passed, and probes a node that is late."""
        while True:
            await asyncio.sleep(_CHECK_SECONDS)
            now = time.monotonic()
            self._window.give_up(now, self._last_failure)
            if self._window.ready:
                self._changed.set()
            oldest = self._window.oldest_sent
            if oldest and now - oldest.sent_at > LATE_SECONDS and not self._probing:
                self._probing = True
                self._spawn(self._probe(oldest))

    async def _probe(self, item: Item) -> None:
        """Leaves the stream's node if it withholds an outcome that is available.

        To find out, one transaction is sent on its own. If it is pending elsewhere too, moving all
        transactions to another node would only add load.
        """
        sent_at = item.sent_at
        try:
            await self._sender.submit(
                item.transaction, self._wait, item.seconds_left(time.monotonic())
            )
            await asyncio.sleep(_GRACE_SECONDS)
        except LedgerError as failure:
            if failure.code in RETRYABLE:
                return
        finally:
            self._probing = False
        if item.sent_at == sent_at:
            self._leave_node()

    async def _run(self) -> None:
        """Sends everything without a result to one node, and to the next when that one is left."""
        pauses = Pauses(self._session.nodes)
        while True:
            node = self._node = self._sender.disclosure.forwarder() or self._refusals.next()
            settled = self._window.settled
            self._node_left.clear()
            for item in self._window.unsettled.values():
                self._send(item)
            await self._node_left.wait()
            self._withdraw_all()
            self._refusals.note(node, self._last_failure)
            if self._window.settled > settled:
                pauses.reset()
            self._session.spare(node.endpoint)
            self._session.nodes.demote(node)
            await asyncio.sleep(pauses.next(self._last_failure))

    def _leave_node(self, failure: LedgerError | None = None) -> None:
        """Stops sending to the current node; `failure` is that of its stream, if it failed."""
        if self._node is not None:
            detail = "was abandoned: it accepts no transactions, or withholds outcomes"
            self._last_failure = failure or LedgerError(
                Code.CONNECTION_LOST, f"{self._node.address} {detail}"
            )
            self._node = None
            self._node_left.set()

    def _withdraw_all(self) -> None:
        self._node = None
        self._unasked = []
        for item in self._window.unsettled.values():
            item.withdraw()

    def _send(self, item: Item) -> None:
        """Sends an item, unless it is settled, is in flight, or must wait for the next node."""
        node = self._node
        if node is None or not self._is_due(item):
            return
        if self._unasked or not self._sender.disclosure.is_allowed(node, item.transaction):
            if not self._unasked:
                self._spawn(self._send_allowed(node, self._unasked))
            self._unasked.append(item)
        else:
            self._write(item, node)

    def _is_due(self, item: Item) -> bool:
        return not item.streamed and item.position in self._window.unsettled

    async def _send_allowed(self, node: RemoteNode, unasked: list[Item]) -> None:
        """Empties `unasked`, unless the node is left. `Sender` settles what it may not get."""
        while unasked and unasked is self._unasked:
            items = unasked[:_ASKED_AT_ONCE]
            transactions = [item.transaction for item in items]
            try:
                allowed = await self._sender.disclosure.allowed(transactions, ATTEMPT_SECONDS)
            except LedgerError as failure:
                if unasked is self._unasked:
                    self._leave_node(failure)
                return
            if unasked is not self._unasked or self._node is None:
                return
            del unasked[: len(items)]
            for item, is_allowed in zip(items, allowed, strict=True):
                if self._is_due(item) and is_allowed:
                    self._write(item, node)
                elif self._is_due(item):
                    self._spawn(self._submit_alone(item))

    def _write(self, item: Item, node: RemoteNode) -> None:
        item.transaction.deliveries.begin()
        item.sent_at = item.sent_at or time.monotonic()
        item.streamed = self._session.streams.send(node, item.transaction.raw, self._wait_for)
        item.streamed.on_answer = partial(self._take_answer, item, node)

    def _take_answer(
        self, item: Item, node: RemoteNode, answer: ledger_service_pb2.SubmitResult | LedgerError
    ) -> None:
        item.streamed = None
        if isinstance(answer, LedgerError):
            item.transaction.deliveries.end(answer)
            self._leave_node(answer)
            return
        self._refusals.overrule(node)
        try:
            status = status_of(item.transaction, status_in(answer), self._wait)
        except Exception as error:  # noqa: BLE001 - a bad answer may raise anything
            failure = from_answer(error, node.address)
            if failure.code in RETRYABLE:
                item.transaction.deliveries.end(failure)
                self._send_again(item, failure)
            else:
                self._spawn(self._ask_others(item, node, failure, ends_delivery=True))
            return
        if self._prove_receipt is not None:
            self._spawn(self._prove(item, node, status, self._prove_receipt))
        else:
            self._take_status(item, node, status)

    def _take_status(self, item: Item, node: RemoteNode, status: TransactionStatus) -> None:
        self._session.note(status.receipt, node)
        try:
            if status.receipt is not None:
                receipt_of(status)
            self._settle(item, status, None)
        except LedgerError as rejection:
            self._spawn(self._ask_others(item, node, rejection))

    def _spawn(self, settling: Coroutine[None, None, None]) -> None:
        task = asyncio.create_task(settling)
        self._settling.add(task)
        task.add_done_callback(self._settling.discard)

    async def _prove(
        self, item: Item, node: RemoteNode, status: TransactionStatus, prove_receipt: ProveReceipt
    ) -> None:
        """Settles a transaction by its receipt's proof or, failing that, by asking other nodes."""
        try:
            async with self._at_once:
                status = await prove_receipt(status, item.seconds_left(time.monotonic()))
        except LedgerError as failure:
            await self._ask_others(item, node, failure)
            return
        self._take_status(item, node, status)

    async def _ask_others(
        self, item: Item, node: RemoteNode, refusal: LedgerError, *, ends_delivery: bool = False
    ) -> None:
        """Settles a transaction that one node refused, by asking other nodes.

        `ends_delivery` means that the transaction itself was refused, not its proof. The refusal
        counts only once the others are being asked: a deadline or cancellation before then leaves
        the outcome open.
        """
        item.note_refusal(refusal)
        item.sent_at = 0.0
        await self._submit_alone(item, (node, refusal), refusal if ends_delivery else None)

    async def _submit_alone(
        self,
        item: Item,
        refused: tuple[RemoteNode, LedgerError] | None = None,
        delivery_end: LedgerError | None = None,
    ) -> None:
        """Settles a transaction as a single call would, and leaves a node that wrongly refused."""
        try:
            async with self._at_once:
                if delivery_end is not None:
                    item.transaction.deliveries.end(delivery_end)
                status = await self._sender.submit(
                    item.transaction,
                    self._wait,
                    item.seconds_left(time.monotonic()),
                    prove_receipt=self._prove_receipt,
                    refused=refused,
                )
            self._settle(item, status, None)
            if refused and refused[0] is self._node and refused[1].code not in RETRYABLE:
                self._leave_node()
        except Rejected as error:
            status = TransactionStatus(item.transaction.id, Stage.REJECTED, error.receipt)
            self._settle(item, status, error)
        except LedgerError as error:
            self._settle(item, None, error)

    def _settle(
        self, item: Item, status: TransactionStatus | None, error: LedgerError | None
    ) -> None:
        self._window.settle(item, status, error)
        self._changed.set()

    def _send_again(self, item: Item, refusal: LedgerError) -> None:
        item.note_refusal(refusal)
        if refusal.code in _NODE_UNAVAILABLE:
            self._leave_node()
        delay = max(refusal.retry_after_us / 1e6, _SEND_AGAIN_SECONDS_MIN)
        asyncio.get_running_loop().call_later(delay, self._send, item)


# Feeds a pipeline from the items of `submit_many`, which are signed in groups as they come.

Items = Iterable[TransactionInput] | AsyncIterable[TransactionInput]


class _Feeder:
    """Reads items until they fill a group or the source makes it wait, and then adds them."""

    def __init__(self, pipeline: Pipeline, items: Items) -> None:
        self._pipeline = pipeline
        self._waiting: list[Draft | SignedTransaction] = []
        self._room = 0
        self.signing_error: Exception | None = None
        self.adding: asyncio.Task[None] | None = None
        """Adds the waiting items as soon as `task` pauses. It pauses itself only to read."""
        self.task = asyncio.create_task(self._read(items))
        self.task.add_done_callback(lambda _: pipeline.end())

    async def _read(self, items: Items) -> None:
        try:
            if isinstance(items, AsyncIterable):
                async for item in items:
                    await self._take(item)
            else:
                for item in items:
                    await self._take(item)
        finally:
            if self.adding:
                await self.adding

    async def _take(self, item: TransactionInput) -> None:
        if not self._waiting:
            if self.adding:
                await self.adding
            await self._pipeline.wait_room()
            self._room = min(self._pipeline.room, TRANSACTIONS_MAX)
            self.adding = asyncio.create_task(self._add_waiting())
        self._waiting.append(self._pipeline.draft(item))
        if len(self._waiting) == self._room:
            await asyncio.sleep(0)

    async def _add_waiting(self) -> None:
        waiting = self._waiting
        self._waiting = []
        try:
            self._pipeline.add(await self._pipeline.signed(waiting))
        except Exception as error:  # noqa: BLE001 - a key may fail, or a warning be an error
            self.signing_error = error
            self.task.cancel()
