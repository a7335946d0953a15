"""Reads that trust the node, for clients that run that node themselves.

``verified_reads``, the default, has the same methods.
"""

from collections.abc import AsyncGenerator, Sequence
from functools import partial
from typing import TYPE_CHECKING, Final, cast

from twinledger.client import proofs
from twinledger.client.connection.nodes import RemoteNode
from twinledger.client.connection.session import Session
from twinledger.client.reading.single_node import (
    read_block,
    read_consortium,
    read_height_at,
    read_proposals,
    read_twin,
)
from twinledger.client.records.access import Explanation, TwinPolicy, fleet_rule_of
from twinledger.client.records.chain import Block, Head
from twinledger.client.records.consortium import (
    ConsortiumState,
    identity_from_message,
    model_from_message,
)
from twinledger.client.records.receipts import Cursor, ProveReceipt, Stage, TransactionStatus
from twinledger.client.records.twins import (
    Trace,
    Twin,
    TwinSummary,
    TwinUpdate,
    totals_from_message,
)
from twinledger.core.consortium.governance.proposals import Proposal
from twinledger.core.consortium.identities import IdentityRecord
from twinledger.core.ledger.deferred import deferred
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.limits import HOUR_US
from twinledger.core.proofs.bundle import Bundle
from twinledger.core.proofs.claims import StateClaim
from twinledger.core.twins.access_rules import FleetRule
from twinledger.core.twins.models import ModelRecord
from twinledger.core.twins.private.bindings import PrivateSeries
from twinledger.core.twins.series.range_totals import Totals
from twinledger.core.twins.series.totals import TotalsKey
from twinledger.v1 import consortium_service_pb2, ledger_service_pb2, twin_service_pb2

if TYPE_CHECKING:
    from twinledger.client.reading import rule_pages, streams
else:
    rule_pages = deferred("twinledger.client.reading.rule_pages")
    streams = deferred("twinledger.client.reading.streams")


def _range_of(keys: Sequence[TotalsKey]) -> twin_service_pb2.GetTotalsRequest:
    twin_id, series, (from_us, _, _) = keys[0]
    return twin_service_pb2.GetTotalsRequest(
        twin_id=twin_id, series=series, from_us=from_us, to_us=keys[-1].period.to_us
    )


class PlainReads:
    """Reads that return a node's answers without proof."""

    uncertified_height: int = 0
    """Always 0: plain reads do not wait for certification."""

    def __init__(self, session: Session) -> None:
        self._session = session
        self._has_met_private = False

    async def twin(self, twin_id: str, timeout_seconds: float | None) -> Twin:
        """Returns a twin."""
        return await self.twin_at(twin_id, None, timeout_seconds)

    async def twin_at(
        self, twin_id: str, height: int | None, timeout_seconds: float | None
    ) -> Twin:
        """Returns a twin after a block, by default the newest."""

        async def attempt(node: RemoteNode, seconds: float) -> Twin:
            request = twin_service_pb2.GetTwinRequest(
                twin_id=twin_id,
                min_height=self._session.seen.height,
                height=height,
            )
            response = await read_twin(node, seconds, request)
            self._has_met_private |= bool(response.twin.private_series)
            return Twin.from_message(response.twin, response.height)

        return await self._session.read(attempt, timeout_seconds)

    async def versions_at(self, twin_ids: Sequence[str], height: int) -> dict[str, int]:
        """Omits all twins, because only a proof gives many of an earlier height at once."""
        del twin_ids, height
        return {}

    async def height_at(self, time_us: int, later: int, timeout_seconds: float | None) -> int:
        """Returns the last block at or before a time; `later` is a block after that time."""
        self._session.seen.prove(later)
        return await self._session.read(partial(read_height_at, time_us=time_us), timeout_seconds)

    async def state_record(self, key: bytes) -> bytes | None:
        """Returns the newest record at a key of the state tree, from a proof left unchecked."""
        return (await self.state_records([key])).get(key)

    async def state_records(self, keys: Sequence[bytes]) -> dict[bytes, bytes | None]:
        """Returns the newest records at up to 1,000 keys, from a proof left unchecked."""
        request = proofs.Question("state", {"keys": keys, "public_part": True}).to_message(0)
        request.settled = True

        async def attempt(node: RemoteNode, seconds: float) -> dict[bytes, bytes | None]:
            claim = Bundle.decode((await node.ledger.Prove(request, timeout=seconds)).bundle).claim
            return {proof.key: proof.value for proof in cast("StateClaim", claim).values}

        return await self._session.read(attempt)

    async def complete_twin(self, twin_id: str, timeout_seconds: float | None = None) -> Twin:
        """Returns a twin: the node is trusted to leave out no readable part."""
        return await self.twin(twin_id, timeout_seconds)

    async def summaries(
        self, request: twin_service_pb2.ListTwinsRequest, *, as_hints: bool = False
    ) -> AsyncGenerator[TwinSummary]:
        """Yields summaries of twins, page by page. They are all hints: none is proven."""
        del as_hints

        async def attempt(node: RemoteNode, seconds: float) -> tuple[list[TwinSummary], str]:
            page = await node.twins.ListTwins(request, timeout=seconds)
            twins = [TwinSummary.from_message(twin, page.height) for twin in page.twins]
            return twins, page.next_after_id

        while True:
            twins, request.after_id = await self._session.read(attempt)
            for twin in twins:
                yield twin
            if not request.after_id:
                return

    async def history(
        self, request: twin_service_pb2.GetHistoryRequest
    ) -> AsyncGenerator[TwinUpdate]:
        """Yields a twin's updates, page by page."""

        async def attempt(node: RemoteNode, seconds: float) -> tuple[list[TwinUpdate], int]:
            page = await node.twins.GetHistory(request, timeout=seconds)
            return [
                TwinUpdate.from_message(twin_update) for twin_update in page.updates
            ], page.current_version

        while True:
            updates, newest = await self._session.read(attempt)
            for update in updates:
                yield update
            if not updates or updates[-1].version >= newest:
                return
            request.after_version = updates[-1].version

    async def totals(
        self, request: twin_service_pb2.GetTotalsRequest, timeout_seconds: float | None
    ) -> list[Totals]:
        """Returns the public totals of a range, or of each of its hours."""

        async def attempt(node: RemoteNode, seconds: float) -> list[Totals]:
            request.min_height, request.public_part = self._session.seen.height, True
            response = await node.twins.GetTotals(request, timeout=seconds)
            self._has_met_private |= response.is_private
            return [totals_from_message(totals) for totals in response.totals]

        return await self._session.read(attempt, timeout_seconds)

    async def private_series(
        self, twin_id: str, series: str, timeout_seconds: float | None
    ) -> PrivateSeries | None:
        """Returns the record of a series whose twin or totals were just read, if it is private."""
        if not self._has_met_private:
            return None
        twin = await self.twin(twin_id, timeout_seconds)
        return next(
            (
                private_series
                for private_series in twin.private_series
                if private_series.name == series
            ),
            None,
        )

    async def period_totals(self, keys: Sequence[TotalsKey]) -> list[Totals]:
        """Returns the totals of up to a page of periods of one series, given oldest first."""
        request = _range_of(keys)
        if request.to_us - request.from_us == len(keys) * HOUR_US:
            request.hourly = True
        else:
            request.periods.extend(key.period.name for key in keys)
        return await self.totals(request, None)

    async def trace(
        self, request: twin_service_pb2.TraceRequest, timeout_seconds: float | None
    ) -> Trace:
        """Returns the twins that are reachable upstream or downstream."""

        async def attempt(node: RemoteNode, seconds: float) -> Trace:
            return Trace.from_message(await node.twins.Trace(request, timeout=seconds))

        return await self._session.read(attempt, timeout_seconds)

    async def watch(
        self, twin_ids: Sequence[str], prefix: str, after: Cursor | None, *, segments: bool = False
    ) -> AsyncGenerator[TwinUpdate]:
        """Yields updates as they happen."""
        begin = after or await streams.newest(self._session)
        async for update in streams.watch(
            self._session, twin_ids, prefix, begin, streams.unchecked, segments=segments
        ):
            yield update

    async def prove_receipt(
        self, status: TransactionStatus, timeout_seconds: float | None
    ) -> TransactionStatus:
        """Returns the status unchanged, because plain reads prove nothing."""
        del timeout_seconds
        return status

    async def block(self, height: int, timeout_seconds: float | None) -> Block:
        """Returns a block."""
        return await self._session.read(partial(read_block, height=height), timeout_seconds)

    async def blocks(self, from_height: int, to_height: int | None) -> AsyncGenerator[Block]:
        """Yields blocks in order."""
        async for message in streams.blocks(self._session, from_height, to_height):
            yield Block.from_message(message)

    async def head(self, timeout_seconds: float | None) -> Head:
        """Returns the newest block that a node has executed."""

        async def attempt(node: RemoteNode, seconds: float) -> Head:
            request = ledger_service_pb2.GetHeadRequest()
            return Head.from_message(await node.ledger.GetHead(request, timeout=seconds))

        return await self._session.read(attempt, timeout_seconds)

    async def policy(self, twin_id: str, timeout_seconds: float | None) -> TwinPolicy:
        """Returns a twin's policy."""
        request = twin_service_pb2.GetAccessRequest(twin_id=twin_id)

        async def attempt(node: RemoteNode, seconds: float) -> TwinPolicy:
            return TwinPolicy.from_message(await node.twins.GetAccess(request, timeout=seconds))

        return await self._session.read(attempt, timeout_seconds)

    async def fleet_rules(
        self, member: str, timeout_seconds: float | None
    ) -> tuple[FleetRule, ...]:
        """Returns a member's fleet rules."""
        request = twin_service_pb2.GetFleetRulesRequest(member=member)

        async def attempt(node: RemoteNode, seconds: float) -> tuple[FleetRule, ...]:
            answer = await node.twins.GetFleetRules(request, timeout=seconds)
            return tuple(fleet_rule_of(rule.model, rule.rule) for rule in answer.rules)

        return await self._session.read(attempt, timeout_seconds)

    async def without_policy(self, twin_ids: Sequence[str]) -> set[str]:
        """Returns no twin, because plain reads ask for each policy by itself."""
        del twin_ids
        return set()

    async def explanation(
        self, twin_id: str, path: str, identity: str, timeout_seconds: float | None
    ) -> Explanation:
        """Returns an identity's permissions at a path, with the deciding rules."""
        request = twin_service_pb2.ExplainAccessRequest(
            twin_id=twin_id, path=path, identity=identity
        )

        async def attempt(node: RemoteNode, seconds: float) -> Explanation:
            answer = await node.twins.ExplainAccess(request, timeout=seconds)
            return Explanation.from_message(answer)

        return await self._session.read(attempt, timeout_seconds)

    async def consortium(
        self, timeout_seconds: float | None, *, allow_uncertified: bool
    ) -> ConsortiumState:
        """Returns the consortium as a node reports it, which is never certified."""
        del allow_uncertified
        return await self._session.read(read_consortium, timeout_seconds)

    async def proposals(self, timeout_seconds: float | None) -> list[Proposal]:
        """Returns the newest proposals."""
        _, proposals = await self._session.read(read_proposals, timeout_seconds)
        return proposals

    async def identities(
        self, request: consortium_service_pb2.ListIdentitiesRequest
    ) -> AsyncGenerator[IdentityRecord]:
        """Yields identities, page by page."""

        async def attempt(node: RemoteNode, seconds: float) -> tuple[list[IdentityRecord], str]:
            page = await node.consortium.ListIdentities(request, timeout=seconds)
            listed = [identity_from_message(identity) for identity in page.identities]
            return listed, page.next_after_identity

        while True:
            records, request.after_identity = await self._session.read(attempt)
            for record in records:
                yield record
            if not request.after_identity:
                return

    async def models(
        self, model_ids: Sequence[str], timeout_seconds: float | None
    ) -> dict[str, ModelRecord]:
        """Returns the registered models among `model_ids`."""

        async def attempt(node: RemoteNode, seconds: float) -> ModelRecord | None:
            answer = await node.consortium.GetModel(request, timeout=seconds)
            return model_from_message(answer.record) if answer.HasField("record") else None

        records = {}
        for model_id in model_ids:
            request = consortium_service_pb2.GetModelRequest(model_id=model_id)
            if record := await self._session.read(attempt, timeout_seconds):
                records[model_id] = record
        return records

    async def rule_page(
        self, request: consortium_service_pb2.ListRulesRequest, timeout_seconds: float | None
    ) -> "rule_pages.RulePage":
        """Returns a page of rules."""
        return await rule_pages.rule_page(self._session, None, request, timeout_seconds)

    async def model_list(
        self, request: consortium_service_pb2.ListModelsRequest
    ) -> AsyncGenerator[ModelRecord]:
        """Yields models, page by page."""

        async def attempt(node: RemoteNode, seconds: float) -> tuple[list[ModelRecord], str]:
            page = await node.consortium.ListModels(request, timeout=seconds)
            return [
                model_from_message(model_record) for model_record in page.records
            ], page.next_after_id

        while True:
            records, request.after_id = await self._session.read(attempt)
            for record in records:
                yield record
            if not request.after_id:
                return


async def get_transaction(
    session: Session,
    transaction_id: bytes,
    timeout_seconds: float | None,
    prove_receipt: ProveReceipt,
) -> TransactionStatus:
    """Returns a transaction's status; several nodes must confirm that it has no receipt."""
    request = ledger_service_pb2.GetTransactionRequest(transaction_id=transaction_id)
    stages: dict[str, Stage] = {}  # by member

    async def attempt(node: RemoteNode, seconds: float) -> TransactionStatus:
        response = await node.ledger.GetTransaction(request, timeout=seconds)
        status = TransactionStatus.from_message(response.status)
        if status.transaction_id != transaction_id:
            raise LedgerError(Code.ANSWER_UNPROVEN, "it is about another transaction")
        if status.receipt is None:
            if status.stage not in _WITHOUT_RECEIPT:
                raise LedgerError(Code.ANSWER_UNPROVEN, f"{status.stage} without a receipt")
            stages[session.nodes.member_of(node.endpoint)] = status.stage
            raise LedgerError(Code.TRANSACTION_NOT_FOUND, transaction_id.hex())
        status = await prove_receipt(status, seconds)
        session.note(status.receipt, node)
        return status

    try:
        return await session.read(attempt, timeout_seconds)
    except LedgerError as error:
        if error.code is not Code.TRANSACTION_NOT_FOUND or not stages:
            raise
    # A caller that reads EXPIRED signs the operations again, so one liar must not suffice.
    if [*stages.values()].count(Stage.EXPIRED) >= session.nodes.needed:
        return TransactionStatus(transaction_id, Stage.EXPIRED, None)
    # It may be pending at the node that accepted it, and unknown to the others.
    is_pending = Stage.PENDING in stages.values()
    return TransactionStatus(transaction_id, Stage.PENDING if is_pending else Stage.UNKNOWN, None)


_WITHOUT_RECEIPT: Final = (Stage.UNKNOWN, Stage.PENDING, Stage.EXPIRED)
