"""Collects the holders' statements about a path, and verifies them.

The ledger's record says who should hold or destroy what. A node that relays statements can
withhold them, but it cannot make a deletion seem confirmed.
"""

from collections.abc import Collection, Iterable, Mapping, Sequence
from typing import Final

from twinledger.client.connection.attempts import ATTEMPT_SECONDS
from twinledger.client.connection.session import Session
from twinledger.client.reading.holders import Holders, Patience
from twinledger.client.reading.verified_reads import Reads
from twinledger.client.records.content import ContentStatus, HolderState, HolderStatus
from twinledger.client.records.twins import Twin
from twinledger.core.consortium.members import Consortium
from twinledger.core.consortium.storing import DEAD_MEMBERS, decode_dead_member
from twinledger.core.ledger.content.statement import Statement
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.names import MemberName
from twinledger.core.twins.content.records import Content, Holder
from twinledger.core.twins.content.rights import holders_of
from twinledger.system.rpc import from_message
from twinledger.v1.content_pb2 import HolderStatement
from twinledger.v1.content_service_pb2 import GetContentStatusRequest, HolderAnswer

_RELAYS: Final = 3
"""The most nodes whose answers are combined while a holder is unaccounted for."""


async def witness_keys(reads: Reads, consortium: Consortium, member: MemberName) -> list[bytes]:
    """Returns the keys with which a member may have signed; of one that has left, its last ones."""
    if present := consortium.member(member):
        return [key for node in present.nodes for key in node.vouching_keys]
    raw = await reads.state_record(DEAD_MEMBERS + member.encode())
    return [] if raw is None else decode_dead_member(raw)[1]


class Inquiry:
    """One inquiry about one path of a twin."""

    def __init__(
        self,
        session: Session,
        consortium: Consortium,
        keys: Mapping[MemberName, Sequence[bytes]],
        twin: Twin,
        content: Content,
    ) -> None:
        self._session = session
        self._consortium = consortium
        self._keys = keys
        self._twin = twin
        self._content = content
        self._best: dict[str, HolderStatus] = {}

    async def run(self, holders: Holders, timeout_seconds: float | None) -> ContentStatus:
        """Asks the own node, and then those that keep confirmations: the holders and the owner.

        Raises:
            LedgerError: the first failure, if no node answers.
        """
        keepers = [self._twin.owner, *(holder.member for holder in self._content.holders)]
        patience = Patience(self._session, timeout_seconds)
        answered = 0
        request = GetContentStatusRequest(
            twin_id=self._twin.id, path=self._content.path, min_height=self._twin.height
        )
        failures = []
        for node in holders.nodes(keepers) or [self._session.nodes.current]:
            try:
                seconds = min(ATTEMPT_SECONDS, patience.remaining)
                response = await node.content.GetContentStatus(request, timeout=seconds)
            except Exception as error:  # noqa: BLE001 - a bad answer may raise anything
                failures.append(holders.failure(node, error))
                continue
            self._merge(response.holders)
            answered += 1
            if answered == _RELAYS or all(map(_is_accounted_for, self._best.values())):
                break
        if not answered:
            raise failures[0]
        return ContentStatus(self._content, tuple(self._best.values()))

    def _merge(self, answers: Iterable[HolderAnswer]) -> None:
        by_member = {answer.member: answer for answer in answers}
        for holder in self._content.holders:
            status = self._judge(holder, by_member.get(holder.member, HolderAnswer()))
            self._best[holder.member] = max(
                self._best.get(holder.member, status), status, key=_rank
            )

    def _judge(self, holder: Holder, answer: HolderAnswer) -> HolderStatus:
        statement = None
        error = from_message(answer.error) if answer.HasField("error") else None
        if answer.HasField("statement"):
            try:
                statement = self._verified(holder.member, answer.statement)
            except LedgerError as invalid:
                error = invalid
        elif error is None:
            error = LedgerError(
                Code.ANSWER_UNPROVEN, f"no statement of {holder.member} was relayed"
            )
        owes = bool(holder.asked) and not (statement and statement.confirms(holder.asked))
        if not holder.since and holder.asked and not owes:
            state = HolderState.DESTROYED
        elif self._consortium.member(MemberName(holder.member)) is None:
            state = HolderState.LEFT
        elif not holder.since:
            state = HolderState.ASKED
        elif statement is None or error is not None:
            state = HolderState.UNKNOWN
        elif statement.holds >= self._content.number and not statement.missing:
            state = HolderState.HOLDS
        else:
            state = HolderState.FETCHING
        signed = None if statement is None else answer.statement
        return HolderStatus(holder.member, state, statement, signed, error, owes)

    def _verified(self, member: MemberName, message: HolderStatement) -> Statement:
        """Returns a statement that one of the member's witness keys signed."""
        failure = LedgerError(Code.BAD_SIGNATURE, f"no valid key of {member} is known")
        for key in self._keys[member]:
            try:
                return Statement.verify(
                    message,
                    key,
                    chain_id=self._session.chain_id,
                    member=member,
                    twin_id=self._twin.id,
                    path=self._content.path,
                )
            except LedgerError as error:
                failure = error
        raise failure


def require_handed_over(status: ContentStatus, own: str, removed: Collection[str]) -> None:
    """Refuses to remove the own member while it has the newest version and no other that stays.

    Raises:
        LedgerError: CONTENT_UNAVAILABLE.
    """
    content = status.content
    staying = holders_of(set(content.readers).difference(removed))
    having = {
        holder.member
        for holder in status.holders
        if holder.statement and holder.statement.holds >= content.number
    }
    if own in having and own not in staying and staying and having.isdisjoint(staying):
        detail = f"{own} would destroy {content.reference}, which no remaining holder has yet"
        raise LedgerError(Code.CONTENT_UNAVAILABLE, detail)


def _is_accounted_for(status: HolderStatus) -> bool:
    """Returns whether no other node can know more. One may keep the word of a member that left."""
    return status.error is None or (status.settled and not status.owes_deletion)


def _rank(status: HolderStatus) -> tuple[bool, bool, int]:
    """Orders answers about one holder: a confirmation first, then a live one, then the newest."""
    height = status.statement.height if status.statement else -1
    return not status.owes_deletion, status.error is None, height
