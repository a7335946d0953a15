"""Decides which node may be handed a transaction, so that no private value leaves its member.

A node refuses a plain value that may be meant to be private, but by then it has seen the value.
There is one rule for that. A trusted node may see any value, so it gets every transaction while it
is up. Any other node gets a value that is not declared public only after a trusted answer has said
that its path is public. ``trusted`` says which nodes and answers those are.

No answer is remembered, since a path can turn private at any time. Concurrent calls share a
question instead.
"""

import asyncio
from collections import OrderedDict
from collections.abc import Iterable, Sequence
from typing import TYPE_CHECKING, Final, NamedTuple

from twinledger.client.connection.attempts import Deadline
from twinledger.client.connection.failures import KeptOut, deadline_exceeded
from twinledger.client.connection.nodes import RemoteNode
from twinledger.client.connection.session import Session
from twinledger.client.operations import Operation
from twinledger.client.sending.plain_values import SERIES, PlainValues, TwinPath
from twinledger.client.sending.transactions import SignedTransaction
from twinledger.core.ledger.deferred import deferred
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.twins.operations.exposure import kept_out, kept_out_operation
from twinledger.system.consent import current_consent
from twinledger.system.rpc import NotAccepted
from twinledger.v1.ledger_service_pb2 import GetTransactionRequest

if TYPE_CHECKING:
    from twinledger.client.sending import path_checks, trusted
else:
    path_checks = deferred("twinledger.client.sending.path_checks")
    trusted = deferred("twinledger.client.sending.trusted")

_CREATIONS_MAX: Final = 100_000
_OWN_CHANGE: Final = (
    "a value may turn private by its own transaction, and your member's node does not answer:"
    " send the values separately"
)
_UNSETTLED: Final = "no trusted node reports its outcome, and no other may see it"

type Refusals = dict[TwinPath, LedgerError]


class _Creation(NamedTuple):
    """A twin that a transaction of this client creates, unless that fails or expires."""

    model: str
    expires_at_us: int


class _Question(NamedTuple):
    paths: set[TwinPath]
    answer: asyncio.Task[Refusals]


class Disclosure:
    """Stands before every call that carries operations to a node."""

    def __init__(self, session: Session) -> None:
        self._session = session
        self._creations = OrderedDict[str, _Creation]()
        self._next: _Question | None = None
        """The question that has not begun, which concurrent calls join."""

    def forwarder(self) -> RemoteNode | None:
        """Returns a trusted node that is to be tried before the current one, if that is none."""
        if self._session.trusts(self._session.nodes.current.endpoint):
            return None
        return self._trusted_node()

    def answered(self, node: RemoteNode) -> None:
        """Moves the client to a trusted node that has taken a transaction, unless it names one.

        Any other node would have to catch up before each read.
        """
        nodes, trusts = self._session.nodes, self._session.trusts
        if not nodes.is_named and trusts(node.endpoint) and not trusts(nodes.current.endpoint):
            nodes.move_to(node.endpoint)

    def is_allowed(self, node: RemoteNode, transaction: SignedTransaction) -> bool:
        """Returns whether it is known without a question that a node may get a transaction."""
        return self._session.trusts(node.endpoint) or not self._values_of(transaction).paths

    async def allowed(
        self, transactions: Sequence[SignedTransaction], seconds: float
    ) -> list[bool]:
        """Returns for each transaction whether any node may get it. Raises as `trusted_answers`."""
        all_values = [self._values_of(transaction) for transaction in transactions]
        refusals = await self._ask(
            (path for values in all_values for path in values.paths), seconds
        )
        return [_first_refusal(values, refusals) is None for values in all_values]

    async def recipient(
        self, node: RemoteNode, transaction: SignedTransaction, seconds: float
    ) -> RemoteNode:
        """Returns an untrusted `node` if it may get a transaction, or else a trusted one.

        Raises:
            KeptOut: it has a value that may be private, and no trusted node is up.
            LedgerError: as `trusted_answers`; CONNECTION_LOST if a trusted node may yet accept it.
        """
        values = self._values_of(transaction)
        deadline = Deadline(seconds)
        try:
            refusal = _first_refusal(values, await self._ask(values.paths, seconds))
        except LedgerError as error:
            if instead := self._trusted_node():
                return instead
            if error.code is Code.NO_LEADER and await self._is_ordered(node, transaction, deadline):
                return node
            raise
        if refusal is None:
            return node
        if instead := self._trusted_node():
            return instead
        if await self._is_ordered(node, transaction, deadline):  # before its path turned private
            return node
        if transaction.expires_at_us < self._session.time.now_us:  # nodes forget such an id
            raise NotAccepted(Code.EXPIRED, "it was not sent")
        # A trusted node could accept these two, so they are no reason to stop waiting for it.
        if values.changes_privacy and any(map(self._session.trusts, self._session.nodes.endpoints)):
            raise LedgerError(Code.CONNECTION_LOST, _OWN_CHANGE)
        may_be_at_a_node = transaction.deliveries.open > 1  # the running call counts too
        if refusal.code is Code.TWIN_NOT_FOUND and may_be_at_a_node:  # with its twin's creation
            raise LedgerError(Code.CONNECTION_LOST, _UNSETTLED)
        raise KeptOut.of(refusal, transaction.id, is_final=True)

    async def simulator(
        self, node: RemoteNode, operations: Sequence[Operation], seconds: float
    ) -> RemoteNode:
        """Returns the node for a simulation: `node` if it may see the values, or a trusted one."""
        session = self._session
        values = PlainValues(operations, is_public=current_consent().public)
        if session.trusts(node.endpoint) or not values.paths:
            return node
        try:
            refusals = await path_checks.path_refusals(
                session, values.paths, seconds, values.new_models
            )
        except LedgerError:
            if instead := self._trusted_node():
                return instead
            raise
        refusal = _first_refusal(values, refusals)
        if refusal is None:
            return node
        if instead := self._trusted_node():
            return instead
        raise KeptOut.of(refusal, bytes(32), is_final=True)

    def failure(self, error: LedgerError, transaction_id: bytes, node: RemoteNode) -> LedgerError:
        """Returns a node's error for a transaction, as `KeptOut` if it is such a refusal."""
        if error.code is Code.SERIES_IS_PRIVATE:
            self._session.allows_private_series = True
        if isinstance(error, NotAccepted) and kept_out_operation(error) is not None:
            return KeptOut.of(error, transaction_id, is_final=self._session.is_own(node.endpoint))
        return error

    def forget(self, transaction: SignedTransaction) -> None:
        """Notes that a transaction has failed, so that it creates no twin."""
        if self._creations:
            for twin_id in PlainValues.of(transaction).new_models:
                self._creations.pop(twin_id, None)

    def _values_of(self, transaction: SignedTransaction) -> PlainValues:
        """Also notes the twins that it creates, since writes may follow before they exist."""
        values = PlainValues.of(transaction)
        creations = self._creations
        if values.changes_privacy:
            return values
        for twin_id, model in values.new_models.items():
            creations[twin_id] = _Creation(model, transaction.expires_at_us)
            if len(creations) > _CREATIONS_MAX:
                creations.popitem(last=False)
        return values

    def _trusted_node(self) -> RemoteNode | None:
        """Returns a trusted node that has not just failed, the own member's if possible."""
        session = self._session
        for is_fit in (session.is_own, session.trusts):
            endpoints = session.nodes.endpoints
            unfit = {
                endpoint.address
                for endpoint in endpoints
                if not is_fit(endpoint) or session.spares(endpoint)
            }
            if node := session.nodes.first(unfit):
                return node
        return None

    async def _ask(self, paths: Iterable[TwinPath], seconds: float) -> Refusals:
        """Returns the refusals for `paths`, and perhaps for the paths of other calls."""
        if self._next is None:
            asking = asyncio.create_task(self._ask_next(seconds))
            self._session.keep_until_closed(asking)
            self._next = _Question(set(), asking)
        question = self._next
        question.paths.update(paths)
        await asyncio.wait([question.answer], timeout=seconds)
        if not question.answer.done() or question.answer.cancelled():
            raise deadline_exceeded(self._session.nodes.current.address)
        return question.answer.result()

    async def _ask_next(self, seconds: float) -> Refusals:
        session = self._session
        question = self._next
        self._next = None
        paths = question.paths if question else set()
        creations = ((twin_id, self._creations.get(twin_id)) for twin_id, _ in paths)
        now_us = session.time.now_us
        new_models = {
            key: creation.model
            for key, creation in creations
            if creation and creation.expires_at_us > now_us
        }
        return await path_checks.path_refusals(session, paths, seconds, new_models)

    async def _is_ordered(
        self, node: RemoteNode, transaction: SignedTransaction, deadline: Deadline
    ) -> bool:
        """Returns whether a transaction is in a block, so that sending it discloses nothing."""
        request = GetTransactionRequest(transaction_id=transaction.id)

        async def has_receipt(asked: RemoteNode, seconds: float) -> bool:
            answer = await asked.ledger.GetTransaction(request, timeout=seconds)
            return answer.status.HasField("receipt")

        if not await has_receipt(node, deadline.remaining):
            return False
        return (
            await trusted.trusted_answers(
                self._session, has_receipt, bool.to_bytes, deadline.remaining
            )
        )[0]


def _first_refusal(values: PlainValues, refusals: Refusals) -> LedgerError | None:
    """Returns the refusal of the first value that an untrusted node must not see."""
    if values.paths and values.changes_privacy:
        path, operation = next(iter(values.paths.items()))
        code = Code.SERIES_IS_PRIVATE if path[1].startswith(SERIES) else Code.PROPERTY_IS_PRIVATE
        return kept_out(code, operation, _OWN_CHANGE)
    for path, operation in values.paths.items():
        if refusal := refusals.get(path):
            return kept_out(refusal.code, operation, refusal.detail)
    return None
