"""Signs this node's statements, asks the other holders for theirs, and keeps their confirmations.

A confirmation is a statement that its holder has destroyed what it was asked to. The other holders
and the node of the twin's owner collect it unasked, so that it outlives a holder that is down or
has left. They collect it again once its holder has another witness key.
"""

import asyncio
from collections.abc import Awaitable, Callable
from contextlib import suppress
from dataclasses import dataclass, field
from functools import partial
from typing import Final

from twinledger.core.ledger.content.statement import Statement
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.keys import MessageSigner
from twinledger.core.ledger.names import MemberName
from twinledger.core.twins.content.records import Content, Holder, find_content
from twinledger.core.twins.reading import find_twin
from twinledger.server.calls.methods import error_message
from twinledger.server.content.channels import HolderChannels, Lane
from twinledger.server.content.holdings import Holdings
from twinledger.server.content.reconciling import Reconciler
from twinledger.server.content.retry_queue import RetryQueue
from twinledger.server.content.store_diff import TwinPath
from twinledger.server.storage.chain.reader import ChainReader
from twinledger.v1.content_pb2 import HolderStatement
from twinledger.v1.content_service_pb2 import GetContentStatusRequest, HolderAnswer
from twinledger.v1.holder_service_pb2 import GetStatementRequest, GetStatementResponse
from twinledger.v1.peer_service_pb2 import PeerHello

ANSWER_S: Final = 3.0
"""How long a caller waits for a holder's statement."""
_PARTY: Final = "/statements"


async def keep_statement(
    holdings: Holdings, about: tuple[str, str], member: str, signed: HolderStatement
) -> None:
    """Keeps a member's verified statement about a twin's path."""
    keep = partial(holdings.store.keep_statement, *about, member)
    with suppress(LedgerError):  # a full disk must not hide the statement from a caller
        await holdings.run(_PARTY, keep, signed.body, signed.signature)


async def kept_statement(
    holdings: Holdings, about: tuple[str, str], member: str
) -> HolderStatement | None:
    """Returns the statement that was kept last, if any."""
    kept = (await holdings.run(_PARTY, holdings.store.kept_statements, *about)).get(member)
    return HolderStatement(body=kept[0], signature=kept[1]) if kept else None


async def holder_answer(
    holdings: Holdings, about: tuple[str, str], member: str, asking: Awaitable[HolderStatement]
) -> HolderAnswer:
    """Returns a member's statement; or why it gave none in time, with the one that is kept."""
    try:
        async with asyncio.timeout(ANSWER_S):
            return HolderAnswer(member=member, statement=await asking)
    except TimeoutError:
        failure = error_message(LedgerError(Code.CONNECTION_LOST, f"{member} does not answer"))
    except LedgerError as error:
        failure = error_message(error)
    with suppress(LedgerError):
        kept = await kept_statement(holdings, about, member)
        return HolderAnswer(member=member, statement=kept, error=failure)
    return HolderAnswer(member=member, error=failure)


@dataclass(slots=True, kw_only=True)
class Statements:
    """The statements that this node gives and gets. Used by the event loop only."""

    holdings: Holdings
    channels: HolderChannels
    reconciler: Reconciler
    hello: Callable[[], PeerHello]
    witness_key: MessageSigner
    retries: RetryQueue[tuple[TwinPath, MemberName]] = field(init=False)

    def __post_init__(self) -> None:
        """Prepares the collecting of confirmations."""
        self.retries = RetryQueue(self._collect, workers_each=1)

    async def own(self, path: TwinPath) -> HolderStatement:
        """Returns this node's statement, after destroying whatever is due.

        Raises:
            LedgerError: CONTENT_NOT_FOUND if the path's record does not name this member.
        """
        holdings = self.holdings
        content = await holdings.check(_PARTY, lambda state: find_content(state, *path))
        # Whoever asks: a member could have every other node ask about its own longest path.
        party = f"state/{content.provider if content else ''}"
        diff = await self.reconciler.tidy(path, party)
        holder = diff.content.holder(holdings.member) if diff.content else None
        if holder is None:
            raise LedgerError(Code.CONTENT_NOT_FOUND, f"{holdings.member} never held it")
        shortfall = self.reconciler.shortfalls.get(path) if diff.missing else None
        statement = Statement(
            chain_id=holdings.chain_id,
            destroyed=holder.asked if diff.tidy else 0,
            height=diff.height,
            holds=diff.holds,
            member=holdings.member,
            missing=diff.missing_count,
            path=path.path,
            problem=str(shortfall.problem) if shortfall else "",
            time_us=holdings.clock.now_us(),
            twin_id=path.twin_id,
        )
        return await holdings.run(party, statement.sign, self.witness_key)

    async def gather(self, path: TwinPath) -> list[HolderAnswer]:
        """Asks every member in a path's record at once. A silent one's kept statement stands in."""
        content = await self.holdings.check(_PARTY, lambda state: find_content(state, *path))
        if content is None:
            return []
        return await asyncio.gather(*(self._answer(path, each) for each in content.holders))

    def collect(self, content: Content) -> None:
        """Has the confirmations collected that the other members in a record owe."""
        for holder in content.holders:
            if holder.asked and holder.member != self.holdings.member:
                path = TwinPath(content.twin_id, content.path)
                self.retries.add(holder.member, (path, holder.member))

    async def _answer(self, path: TwinPath, holder: Holder) -> HolderAnswer:
        asking = (
            self.own(path) if holder.member == self.holdings.member else self._ask(path, holder)
        )
        return await holder_answer(self.holdings, path, holder.member, asking)

    async def _ask(self, path: TwinPath, holder: Holder) -> HolderStatement:
        """Returns a holder's verified statement, and keeps it if it is a new confirmation."""
        holdings, member = self.holdings, holder.member
        if self.channels.consortium().member(member) is None:
            raise LedgerError(Code.READER_LEFT, member)
        about = GetContentStatusRequest(
            twin_id=path.twin_id, path=path.path, min_height=holdings.notifier.height
        )
        async with self.channels.lane(member, Lane.STATEMENT):
            request = GetStatementRequest(hello=self.hello(), about=about)
            signed = (await self.channels.ask(member, request, GetStatementResponse)).statement
        confirms = self._verify(signed, path, member).confirms(holder.asked)
        if holder.asked and confirms and not await self._is_confirmed(path, holder):
            await keep_statement(holdings, path, member, signed)
        return signed

    def _verify(self, signed: HolderStatement, path: TwinPath, member: MemberName) -> Statement:
        """Checks a statement against the present witness keys of a member's nodes."""
        record, refusal = self.channels.consortium().member(member), LedgerError(Code.READER_LEFT)
        for node in record.nodes if record else ():
            try:
                return Statement.verify(
                    signed,
                    node.witness_key,
                    chain_id=self.holdings.chain_id,
                    member=member,
                    twin_id=path.twin_id,
                    path=path.path,
                )
            except LedgerError as error:
                refusal = error
        raise refusal

    async def _is_confirmed(self, path: TwinPath, holder: Holder) -> bool:
        """Returns whether a confirmation is kept that the holder's present key has signed."""
        kept = await kept_statement(self.holdings, path, holder.member)
        with suppress(LedgerError):
            return bool(kept and self._verify(kept, path, holder.member).confirms(holder.asked))
        return False

    async def _collect(self, _party: str, task: tuple[TwinPath, MemberName]) -> bool:
        path, member = task
        holder = await self.holdings.check(_PARTY, partial(self._owing, path, member))
        if holder is None or self.channels.consortium().member(member) is None:
            return True
        if await self._is_confirmed(path, holder):
            return True
        await self._ask(path, holder)
        return await self._is_confirmed(path, holder)

    def _owing(self, path: TwinPath, member: MemberName, state: ChainReader) -> Holder | None:
        """Returns a member's entry, if this node is one of those that collect its confirmation."""
        content, own = find_content(state, *path), self.holdings.member
        twin = find_twin(state, path.twin_id)
        if content is None or twin is None or (content.holder(own) is None and twin.owner != own):
            return None
        return content.holder(member)
