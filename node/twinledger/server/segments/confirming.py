"""Signs this node's statements on collections, and keeps the other holders' confirmations.

As with content, every holder collects them unasked, so that they outlive a member that has left.
"""

import asyncio
from contextlib import suppress
from typing import Final

from twinledger.core.ledger.canonical import INT_MAX
from twinledger.core.ledger.content.collection_statement import CollectionStatement
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.keys import MessageSigner
from twinledger.core.ledger.names import MemberName
from twinledger.core.twins.private.collections import Collection, first_kept_day, named_holders
from twinledger.server.content.channels import Lane
from twinledger.server.content.retry_queue import RetryQueue
from twinledger.server.content.statements import holder_answer, keep_statement, kept_statement
from twinledger.server.segments.exchange import Exchange
from twinledger.server.segments.held import holders
from twinledger.server.segments.mirrors import Mirrors
from twinledger.server.segments.upkeep import Erased, Upkeep
from twinledger.server.storage.chain.reader import ChainReader
from twinledger.v1.content_pb2 import HolderStatement
from twinledger.v1.content_service_pb2 import HolderAnswer
from twinledger.v1.holder_service_pb2 import (
    GetCollectionStatementRequest,
    GetCollectionStatementResponse,
)

_PARTY: Final = "/statements"
_NO_TWIN: Final = ""
"""Statements are kept by twin and path. Those on a collection have its id as their path."""


class Confirming:
    """The statements that this node gives and gets. Used by the event loop only.

    Attributes:
        late: For each collection, the mirrors for which this member's confirmation waits.
    """

    def __init__(self, exchange: Exchange, upkeep: Upkeep, witness_key: MessageSigner) -> None:
        self._exchange, self._held, self._holdings = exchange, exchange.held, exchange.holdings
        self._upkeep, self._witness_key = upkeep, witness_key
        self.mirrors = Mirrors(exchange.held.store)
        self.retries = RetryQueue(self._collect, workers_each=1)
        self.late: dict[str, list[str]] = {}

    async def own(self, name: str) -> HolderStatement:
        """Returns this node's statement, or raises SERIES_NOT_BOUND or NOT_A_READER."""
        holdings = self._holdings
        collection, due, height = await self._due(name, holdings.member)
        done = self._upkeep.erased.get(name, Erased())
        if not done.covers(due):
            self._upkeep.erase(name)
        words = await holdings.run(_PARTY, self.mirrors.words)
        mirrors = {
            f"{mirror} ({it.identity})": Erased(it.height, _first_held_day(collection, it.time_us))
            for mirror, it in words.items()
        }
        # A named mirror may have samples from a node that this one replaces.
        unheard = self._held.mirrors - {each.identity for each in words.values()}
        mirrors |= dict.fromkeys(unheard, Erased(0, _first_held_day(collection, 0)))
        self.late[name] = [mirror for mirror, it in mirrors.items() if not it.covers(due)]
        destroyed, first_day = map(min, zip(due, done, *mirrors.values(), strict=True))
        statement = CollectionStatement(
            chain_id=holdings.chain_id,
            collection=name,
            destroyed=min(destroyed, height),
            first_day=first_day,
            height=height,
            late_mirrors=len(self.late[name]),
            member=holdings.member,
            mirrors=len(mirrors),
            missing=self._upkeep.lacking(name),
            time_us=holdings.clock.now_us(),
        )
        return await holdings.run(_PARTY, statement.sign, self._witness_key)

    async def gather(self, name: str) -> list[HolderAnswer]:
        """Asks every holder at once. A silent one's kept statement stands in."""

        def members(state: ChainReader) -> list[MemberName]:
            collection = self._held.collection(state, name)
            return sorted({*holders(state, collection), *named_holders(collection.readers)})

        answers = [
            holder_answer(self._holdings, (_NO_TWIN, name), each, self._ask(name, each))
            for each in await self._holdings.check(_PARTY, members)
        ]
        return await asyncio.gather(*answers)

    def collect(self, name: str) -> None:
        """Has the confirmations collected that the holders of a collection owe."""
        for member in self._exchange.channels.consortium().members:
            self.retries.add(member.name, (name, member.name))

    async def _collect(self, _party: str, task: tuple[str, MemberName]) -> bool:
        name, member = task
        collection, due, _ = await self._due(name, member)
        has_expired = collection.day_bits and collection.first_day < due.first_day
        is_holder = member in holders(self._holdings.chain.newest, collection)
        if not is_holder or not (due.height or has_expired):
            return True
        kept = None if member == self._holdings.member else await self._verified_kept(name, member)
        if kept is not None and kept.confirms(*due):
            return True
        return self._verify(await self._ask(name, member), name, member).confirms(*due)

    async def _due(self, name: str, member: str) -> tuple[Collection, Erased, int]:
        def read(state: ChainReader) -> tuple[Collection, Erased, int]:
            due = self._upkeep.due(name, member, state)
            return self._held.collection(state, name), due, state.applied_height or 0

        return await self._holdings.check(_PARTY, read)

    async def _ask(self, name: str, member: MemberName) -> HolderStatement:
        """Returns a holder's verified statement, and keeps it if it confirms more."""
        holdings, channels = self._holdings, self._exchange.channels
        if member == holdings.member:
            return await self.own(name)
        if channels.consortium().member(member) is None:
            raise LedgerError(Code.READER_LEFT, member)
        async with channels.lane(member, Lane.STATEMENT):
            request = GetCollectionStatementRequest(
                hello=self._exchange.hello(), collection=name, min_height=holdings.notifier.height
            )
            signed = (await channels.ask(member, request, GetCollectionStatementResponse)).statement
        new, kept = self._verify(signed, name, member), await self._verified_kept(name, member)
        before = (kept.destroyed, kept.first_day) if kept else (0, 0)
        if new.confirms(*before) and (new.destroyed, new.first_day) != before:
            await keep_statement(holdings, (_NO_TWIN, name), member, signed)
        return signed

    def _verify(
        self, signed: HolderStatement, name: str, member: MemberName
    ) -> CollectionStatement:
        record = self._exchange.channels.consortium().member(member)
        keys = [node.witness_key for node in record.nodes] if record else []
        return CollectionStatement.verify(
            signed, keys, chain_id=self._holdings.chain_id, member=member, collection=name
        )

    async def _verified_kept(self, name: str, member: MemberName) -> CollectionStatement | None:
        """Returns a kept statement, if the holder's present key has signed it."""
        with suppress(LedgerError):
            if kept := await kept_statement(self._holdings, (_NO_TWIN, name), member):
                return self._verify(kept, name, member)
        return None


def _first_held_day(collection: Collection, time_us: int) -> int:
    """Returns the first day with samples that had not expired at a time."""
    first = first_kept_day(collection.keep_days, time_us)
    return next((each for each in collection.days if each >= first), INT_MAX)
