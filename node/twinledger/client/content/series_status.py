"""Collects and verifies the holders' statements about private series, and proves an erasure.

As with content, a node that relays statements can withhold them, but cannot invent one.
"""

from collections.abc import Sequence
from dataclasses import dataclass, field
from itertools import groupby
from typing import Final, NamedTuple

from twinledger.client import proofs
from twinledger.client.connection.attempts import ATTEMPT_SECONDS
from twinledger.client.connection.nodes import RemoteNode
from twinledger.client.connection.session import Session
from twinledger.client.content.status import witness_keys
from twinledger.client.reading.holders import Holders
from twinledger.client.reading.verified_reads import Reads
from twinledger.client.records.content import ContentStatus, HolderState, SeriesHolder, SeriesStatus
from twinledger.client.records.twins import Twin
from twinledger.core.consortium.members import Consortium
from twinledger.core.consortium.storing import DEAD_MEMBERS
from twinledger.core.ledger.content.collection_statement import CollectionStatement
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.names import MemberName
from twinledger.core.proofs.erasures import (
    Duty,
    Signed,
    encode_erasure,
    series_duties,
    verify_erasure,
)
from twinledger.core.twins.content.records import content_leaf_key
from twinledger.core.twins.private.bindings import PrivateSeries, private_leaf_key
from twinledger.system.rpc import from_message
from twinledger.v1.content_pb2 import HolderStatement
from twinledger.v1.content_service_pb2 import HolderAnswer
from twinledger.v1.segment_service_pb2 import GetCollectionStatusRequest

_RELAYS: Final = 3
"""The most nodes whose answers are combined while a holder is unaccounted for."""


class _Word(NamedTuple):
    """A holder's verified statement, and why it gave none just now."""

    statement: CollectionStatement | None
    signed: HolderStatement | None
    error: LedgerError | None


@dataclass
class SeriesInquiry:
    """One inquiry about series of a twin. It asks once about each collection."""

    session: Session
    reads: Reads
    holders: Holders
    consortium: Consortium
    twin: Twin
    _words: dict[str, dict[str, list[_Word]]] = field(default_factory=dict)

    async def run(self, all_series: Sequence[PrivateSeries]) -> list[SeriesStatus]:
        """Returns the status of each series in each of its collections."""
        members = [member.name for member in self.consortium.members]
        statuses = []
        for series in all_series:
            all_duties = series_duties(series, members, self.session.time.now_us)
            for collection, group in groupby(all_duties, lambda duty: duty.collection):
                duties = list(group)
                if collection not in self._words:
                    self._words[collection] = await self._ask(collection, duties)
                statuses.append(SeriesStatus(series.name, collection, (*map(self._best, duties),)))
        return statuses

    async def _ask(self, collection: str, duties: list[Duty]) -> dict[str, list[_Word]]:
        words = {duty.member: list[_Word]() for duty in duties}
        answered = 0
        request = GetCollectionStatusRequest(
            collection=collection, twin_id=self.twin.id, min_height=self.twin.height
        )
        for node in self.holders.nodes(words):
            if (relay := self.holders.member(node)) not in words:
                continue
            try:
                response = await node.segments.GetCollectionStatus(request, timeout=ATTEMPT_SECONDS)
            except Exception as error:  # noqa: BLE001 - a bad answer may raise anything
                words[relay].append(_Word(None, None, self.holders.failure(node, error)))
                continue
            for member, answer in {holder.member: holder for holder in response.holders}.items():
                if member in words:
                    words[member].append(await self._verified(collection, answer))
            answered += 1
            if answered == _RELAYS or all(
                any(not word.error for word in of) for of in words.values()
            ):
                break
        return words

    async def _verified(self, collection: str, answer: HolderAnswer) -> _Word:
        error = from_message(answer.error) if answer.HasField("error") else None
        keys = await witness_keys(self.reads, self.consortium, MemberName(answer.member))
        try:
            statement = CollectionStatement.verify(
                answer.statement,
                keys,
                chain_id=self.session.chain_id,
                member=answer.member,
                collection=collection,
            )
        except LedgerError as invalid:
            return _Word(None, None, error or invalid)
        return _Word(statement, answer.statement, error)

    def _best(self, duty: Duty) -> SeriesHolder:
        silence = LedgerError(Code.ANSWER_UNPROVEN, f"no statement of {duty.member} was relayed")
        words = self._words[duty.collection][duty.member] or [_Word(None, None, silence)]
        statuses = [self._judge(duty, word) for word in words]
        return min(statuses, key=lambda holder: (holder.owes_deletion, holder.error is not None))

    def _judge(self, duty: Duty, word: _Word) -> SeriesHolder:
        statement = word.statement
        owes = duty.is_due and not (statement and statement.confirms(duty.asked, duty.first_day))
        if not duty.holds and not owes:
            state = HolderState.DESTROYED
        elif self.consortium.member(MemberName(duty.member)) is None:
            state = HolderState.LEFT
        elif not duty.holds:
            state = HolderState.ASKED
        elif statement is None or word.error is not None:
            state = HolderState.UNKNOWN
        else:
            state = HolderState.FETCHING if statement.missing else HolderState.HOLDS
        return SeriesHolder(duty.member, state, *word, owes)


async def prove_erasure(
    session: Session, twin_id: str, statuses: Sequence[ContentStatus | SeriesStatus]
) -> proofs.Proof:
    """Returns the verified file with the records and the confirmations behind `statuses`."""

    async def prove(question: proofs.Question) -> proofs.Proof:
        async def attempt(node: RemoteNode, seconds: float) -> proofs.Proof:
            raw = (await node.ledger.Prove(question.to_message(0), timeout=seconds)).bundle
            return proofs.verified(raw, question, session.chain_id, None)

        return await session.read(attempt)

    keys = set[str]()
    signed = Signed()
    for status in statuses:
        if isinstance(status, SeriesStatus):
            key = private_leaf_key(status.series)
            about = status.collection
        else:
            key = content_leaf_key(status.path)
            about = status.path
        keys.add(key)
        signed |= {
            (holder.member, about): holder.signed for holder in status.holders if holder.signed
        }
    bundles = [await prove(proofs.parts({twin_id: keys})), await prove(proofs.head())]
    head = bundles[1].proven.trusted
    present = {member.name for member in head.consortium.members} if head else set()
    if left := sorted({member for member, _ in signed} - present):
        bundles.append(await prove(proofs.state(DEAD_MEMBERS + member.encode() for member in left)))
    raw = encode_erasure([bundle.raw for bundle in bundles], signed)
    return proofs.Proof(raw, verify_erasure(raw, session.chain_id))
