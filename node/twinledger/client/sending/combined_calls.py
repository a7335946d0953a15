"""Combines the transactions that are sent to one node at the same moment into one call.

Each transaction keeps its own attempts and its own answer, as if it were sent alone.
"""

import asyncio
from collections.abc import Callable, Coroutine

from twinledger.client.connection.failures import FinalStatus, from_answer, from_message, is_unread
from twinledger.client.connection.nodes import RemoteNode
from twinledger.client.records.receipts import Wait
from twinledger.client.sending.transactions import TRANSACTION_BYTES_MAX, SignedTransaction
from twinledger.client.sending.window import MESSAGE_TRANSACTIONS_MAX
from twinledger.ledger.errors import Code, LedgerError
from twinledger.v1 import ledger_service_pb2

_Answer = asyncio.Future[ledger_service_pb2.SubmitResult]


class _Call:
    """The transactions of one call. More can be added until it is sent."""

    def __init__(self, node: RemoteNode, wait: Wait) -> None:
        self._node = node
        self._wait = wait
        self._raws: list[bytes] = []
        self._answers: list[_Answer] = []
        self._size = 0
        self._seconds = 0.0
        self._sent = False

    def has_room(self, raw: bytes) -> bool:
        """Returns whether this transaction can still be added."""
        return (
            not self._sent
            and len(self._raws) < MESSAGE_TRANSACTIONS_MAX
            and self._size + len(raw) <= TRANSACTION_BYTES_MAX
        )

    def add(self, raw: bytes, seconds: float) -> _Answer:
        """Adds a transaction. The call's timeout is the longest of its transactions' timeouts."""
        self._raws.append(raw)
        self._answers.append(asyncio.get_running_loop().create_future())
        self._size += len(raw)
        self._seconds = max(self._seconds, seconds)
        return self._answers[-1]

    async def send(self) -> None:
        """Sends the call, and resolves each answer as soon as it arrives."""
        self._sent = True
        request = ledger_service_pb2.SubmitStreamRequest(
            transactions=self._raws, wait_for=self._wait.to_message()
        )
        failure = LedgerError(Code.CONNECTION_LOST, f"{self._node.address} hung up")
        final_status = FinalStatus()
        try:
            call = final_status.of(
                self._node.ledger.SubmitStream(iter([request]), timeout=self._seconds)
            )
            async for response in call:
                for result in response.results:
                    if result.sequence < len(self._answers):
                        answer = self._answers[result.sequence]
                        if not answer.done():
                            answer.set_result(result)
        except Exception as error:  # noqa: BLE001 - a bad answer may raise anything
            failure = from_answer(final_status.instead_of(error), self._node.address)
            if not is_unread(failure):
                # The node may have accepted some transactions before it refused the rest.
                failure = LedgerError(failure.code, failure.detail, failure.retry_after_us)
        for answer in self._answers:
            if not answer.done():
                answer.set_exception(failure)


class CombinedCalls:
    """The open calls of one pipeline, one for each node."""

    def __init__(self, wait: Wait, spawn: Callable[[Coroutine[None, None, None]], None]) -> None:
        """`wait` applies to all transactions; `spawn` runs a call until the pipeline ends."""
        self._wait = wait
        self._spawn = spawn
        self._newest: dict[RemoteNode, _Call] = {}

    async def submit(
        self, node: RemoteNode, transaction: SignedTransaction, seconds: float
    ) -> ledger_service_pb2.TransactionStatus:
        """Submits a transaction to `node` in a combined call, and returns its status there.

        Raises:
            LedgerError: the node refused it, or the call failed.
        """
        call = self._newest.get(node)
        if call is None or not call.has_room(transaction.raw):
            call = self._newest[node] = _Call(node, self._wait)
            # It starts in the next turn of the event loop; until then others may join.
            self._spawn(call.send())
        result = await call.add(transaction.raw, seconds)
        if result.WhichOneof("result") == "error":
            raise from_message(result.error)
        return result.status
