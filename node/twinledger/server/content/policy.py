"""The replicator's policy for private values and files.

An item is a version; a group and a subject are both a twin's path. The state names every version,
its bytes never change, and it is destroyed whole. So a statement is made from a comparison of the
store with the state, right after destroying whatever was due.
"""

import asyncio
from collections import Counter, OrderedDict
from collections.abc import AsyncIterator, Collection, Sequence
from dataclasses import dataclass
from functools import partial
from itertools import islice
from typing import Final

from twinledger.core.consortium.members import CONSORTIUM_KEY
from twinledger.core.ledger.content.reference import Reference, is_file
from twinledger.core.ledger.content.statement import Statement
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.keys import MessageSigner
from twinledger.core.ledger.names import MemberName
from twinledger.core.twins.content.records import (
    CONTENT_VERSIONS,
    CONTENTS,
    Content,
    ContentVersion,
    find_content,
    part_of_version,
    split_content_key,
)
from twinledger.core.twins.content.rights import may_hold
from twinledger.core.twins.reading import find_twin
from twinledger.server.content.erasing import Eraser
from twinledger.server.content.fetching import Fetcher
from twinledger.server.content.store_diff import StoreDiff, TwinPath
from twinledger.server.replication.fetching import fetch_missing
from twinledger.server.replication.replicator import Replicator, Route
from twinledger.server.replication.retry_queue import succeeds
from twinledger.server.replication.statements import STATEMENTS_PARTY, Erased
from twinledger.server.storage.chain.reader import ChainReader
from twinledger.server.storage.content.store import Listing
from twinledger.v1.content_pb2 import HolderStatement
from twinledger.v1.content_service_pb2 import GetContentStatusRequest
from twinledger.v1.holder_service_pb2 import GetStatementRequest, GetStatementResponse

_BATCH: Final = 256
_WRITTEN_MAX: Final = 16_384
"""How many written keys may wait. A pass finds the changes at the others."""
_REMEMBERED_MAX: Final = 16_384
_BLOCKS: Final = "/blocks"
_ALL_PATHS: Final = "/all"
"""The parties of the work that is charged to no member. No member has such a name."""


@dataclass(frozen=True, slots=True)
class Shortfall:
    """How many versions of a path could not be fetched, and the first reason."""

    missing: int
    lost: int
    problem: Code


class ContentPolicy:
    """Implements `replicator.Policy`, which documents the methods. Used by the event loop only."""

    pass_every_s: Final = 900.0

    def __init__(self, fetcher: Fetcher, witness_key: MessageSigner) -> None:
        self._fetcher = fetcher
        self._holdings = fetcher.holdings
        self._eraser = Eraser(fetcher.held)
        self._written: dict[bytes, None] = {}
        """The state keys that blocks have written and that were not read yet, oldest first."""
        self._was_written = asyncio.Event()
        self._erased_for: OrderedDict[TwinPath, object] = OrderedDict()
        """The holding terms of each path at its last erasure. A mere put then needs no diff."""
        self._shortfalls: dict[TwinPath, Shortfall] = {}
        self.replicator: Replicator[TwinPath, TwinPath, Reference] = Replicator(
            self, fetcher.holdings, fetcher.channels, witness_key
        )

    async def run(self) -> None:
        """Does all background work until it is cancelled."""
        await self.replicator.run(self._follow_blocks)

    # Finding the work.

    def executed(self, written: Collection[bytes]) -> None:
        """Notes the state keys that a block wrote."""
        if CONSORTIUM_KEY in written:  # a holder may have left, or may sign with another key
            self.replicator.schedule_pass()
        for key in [key for key in written if key.startswith((CONTENTS, CONTENT_VERSIONS))]:
            if len(self._written) < _WRITTEN_MAX:
                self._written[key] = None
            else:
                self.replicator.schedule_pass()
            self._was_written.set()

    async def _follow_blocks(self) -> None:
        while True:
            await self._was_written.wait()
            self._was_written.clear()
            while keys := list(islice(self._written, _BATCH)):
                for key in keys:
                    del self._written[key]
                if not await succeeds(self._schedule_changes(keys)):
                    self.replicator.schedule_pass()

    async def _schedule_changes(self, keys: list[bytes]) -> None:
        read_changes = partial(_changes, keys, self._holdings.member)
        contents, new_versions = await self._holdings.check(_BLOCKS, read_changes)
        for content in contents:
            path = TwinPath(content.twin_id, content.path)
            if self._erased_for.get(path) != _holding_terms(content):
                self.replicator.schedule_erasure(f"review/{content.provider}", path)
        for reference in new_versions:
            self.replicator.schedule_fetch(reference)

    async def make_pass(self) -> None:
        """Tidies every path that concerns this member, and every other path in the store."""
        member = self._holdings.member
        after: bytes | None = b""
        while after is not None:
            read_page = partial(_next_paths, member, after)
            after, paths = await self._eraser.in_cpu_share(_ALL_PATHS, read_page)
            for path in paths:
                await self._erase_in_pass(path)
        previous = None
        async for listing in self._listings():
            path = TwinPath.of(listing.reference)
            if path == previous:
                continue
            previous = path
            if not await self._holdings.check(_ALL_PATHS, partial(_concerns, member, path)):
                await self._erase_in_pass(path)

    async def _erase_in_pass(self, path: TwinPath) -> None:
        if not await succeeds(self.erase(_ALL_PATHS, path)):
            self.replicator.schedule_erasure(_ALL_PATHS, path)

    async def stored_copies(self) -> AsyncIterator[AsyncIterator[bytes]]:
        """Yields the chunks of every complete version."""
        async for listing in self._listings():
            if listing.complete:
                yield self._fetcher.held.read_back(_ALL_PATHS, listing.reference)

    async def _listings(self) -> AsyncIterator[Listing]:
        listings = self._holdings.store.all_items()
        while batch := await self._holdings.run(_ALL_PATHS, lambda: list(islice(listings, _BATCH))):
            for listing in batch:
                yield listing

    # Fetching.

    def route(self, reference: Reference) -> Route[TwinPath]:
        """Charges a version to the member of its author."""
        party = _fetch_party(reference.member, reference.path)
        return Route(TwinPath.of(reference), party, party)

    async def fetch(self, _party: str, reference: Reference) -> bool:
        """Fetches a version, or raises a LedgerError."""
        await self._fetcher.fetch(reference)
        return True

    async def repair(self, party: str, path: TwinPath) -> bool:
        """Fetches the missing versions of a path, the newest one first."""
        diff = await self._eraser.diff(path, party, now_us=0)
        failures = Counter[Code]()

        async def fetch(reference: Reference) -> bool:
            try:
                await self._fetcher.fetch(reference)
            except LedgerError as error:
                failures[error.code] += 1
                return False
            return True

        newest = diff.missing[:1]
        older = diff.missing[1:]
        arrived = await fetch_missing(newest, fetch) + await fetch_missing(older, fetch)
        lacking = diff.missing_count - arrived
        shortfall = None
        if failures:
            lost = failures[Code.CONTENT_LOST]
            shortfall = Shortfall(lacking - lost, lost, problem=next(iter(failures)))
        self._note_shortfall(path, shortfall)
        return not lacking

    def _note_shortfall(self, path: TwinPath, shortfall: Shortfall | None) -> None:
        alarms = self._holdings.alarms
        if previous := self._shortfalls.pop(path, None):
            alarms.missing -= previous.missing
            alarms.lost -= previous.lost
        if shortfall is not None:
            self._shortfalls[path] = shortfall
            alarms.missing += shortfall.missing
            alarms.lost += shortfall.lost

    # Erasing.

    async def erase(self, party: str, path: TwinPath) -> bool:
        """Tidies a path, and has the confirmations of its other holders collected."""
        self._erased_for.pop(path, None)
        diff = await self._tidy(path, party)
        if diff.content is not None:
            asked = [holder.member for holder in diff.content.holders if holder.asked]
            others = [member for member in asked if member != self._holdings.member]
            self.replicator.statements.schedule_collection(path, others)
            self._erased_for[path] = _holding_terms(diff.content)
            if len(self._erased_for) > _REMEMBERED_MAX:
                self._erased_for.popitem(last=False)
        return diff.tidy

    async def _tidy(self, path: TwinPath, party: str) -> StoreDiff:
        """Destroys what must go, and has what is missing fetched. Returns the remaining diff."""
        diff = await self._eraser.tidy(path, party)
        if diff.content is not None and (diff.missing or path in self._shortfalls):
            self.replicator.schedule_repair(_fetch_party(diff.content.provider, path.path), path)
        return diff

    # Statements.

    async def own_statement(self, path: TwinPath) -> Statement:
        """Destroys whatever is due, and confirms that only if nothing of it remains.

        Raises:
            LedgerError: CONTENT_NOT_FOUND if the path's record does not name this member.
        """
        holdings = self._holdings
        content = await holdings.check(STATEMENTS_PARTY, lambda state: find_content(state, *path))
        # Not charged to the caller: a member could have every node ask about its longest path.
        diff = await self._tidy(path, f"state/{content.provider if content else ''}")
        holder = diff.content.holder(holdings.member) if diff.content else None
        if holder is None:
            raise LedgerError(Code.CONTENT_NOT_FOUND, f"{holdings.member} never held it")
        shortfall = self._shortfalls.get(path) if diff.missing else None
        return Statement(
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

    def holders(self, path: TwinPath, state: ChainReader) -> list[MemberName]:
        """Returns the members in the path's record."""
        content = find_content(state, *path)
        return [holder.member for holder in content.holders] if content else []

    def due(self, path: TwinPath, member: MemberName, state: ChainReader) -> Erased:
        """Returns the twin's version at which a member was last asked to destroy something."""
        content = find_content(state, *path)
        holder = content.holder(member) if content else None
        return Erased(holder.asked if holder else 0)

    def collects_from(self, path: TwinPath, member: MemberName, state: ChainReader) -> bool:
        """The path's holders and the twin's owner collect from the members that were asked."""
        content = find_content(state, *path)
        twin = find_twin(state, path.twin_id)
        if content is None or twin is None:
            return False
        own = self._holdings.member
        is_collector = content.holder(own) is not None or twin.owner == own
        holder = content.holder(member)
        return is_collector and holder is not None and holder.asked > 0

    async def request_statement(self, path: TwinPath, member: MemberName) -> HolderStatement:
        """Calls GetStatement."""
        about = GetContentStatusRequest(
            twin_id=path.twin_id, path=path.path, min_height=self._holdings.notifier.height
        )
        request = GetStatementRequest(hello=self._fetcher.hello(), about=about)
        return (await self._fetcher.channels.ask(member, request, GetStatementResponse)).statement

    def verify(
        self, signed: HolderStatement, path: TwinPath, member: MemberName, keys: Sequence[bytes]
    ) -> Erased:
        """Checks a statement on a path against each witness key in turn."""
        refusal = LedgerError(Code.READER_LEFT)
        for key in keys:
            try:
                statement = Statement.verify(
                    signed,
                    key,
                    chain_id=self._holdings.chain_id,
                    member=member,
                    twin_id=path.twin_id,
                    path=path.path,
                )
            except LedgerError as error:
                refusal = error
            else:
                return Erased(statement.destroyed)
        raise refusal

    def stored_under(self, path: TwinPath) -> tuple[str, str]:
        """Returns the twin and the path themselves."""
        return path


def _fetch_party(member: str, path: str) -> str:
    """Returns the party that fetches a member's content. No value waits behind a file."""
    return f"{'files' if is_file(path) else 'values'}/{member}"


def _next_paths(
    member: str, after: bytes, state: ChainReader
) -> tuple[bytes | None, list[TwinPath]]:
    """Returns the last key of the next records, and those of their paths that concern a member."""
    keys = [key for key, _ in islice(state.scan_after(CONTENTS, after), _BATCH)]
    paths = [TwinPath(*split_content_key(key)) for key in keys]
    return keys[-1] if keys else None, [path for path in paths if _concerns(member, path, state)]


def _concerns(member: str, path: TwinPath, state: ChainReader) -> bool:
    """Returns whether a member holds or held a path, or collects confirmations as its owner."""
    content = find_content(state, *path)
    if content is None:
        return False
    if content.holder(member) is not None:
        return True
    if not any(holder.asked for holder in content.holders):
        return False
    twin = find_twin(state, path.twin_id)
    return twin is not None and twin.owner == member


def _holding_terms(content: Content) -> object:
    """Returns the part of a record that decides who holds which versions."""
    return content.holders, content.erased_through


def _changes(
    keys: list[bytes], member: str, state: ChainReader
) -> tuple[list[Content], list[Reference]]:
    """Returns the records at written keys, and the new versions that a member should have."""
    contents = list[Content]()
    new_versions = list[Reference]()
    for key in keys:
        if key.startswith(CONTENTS):
            if content := find_content(state, *split_content_key(key)):
                contents.append(content)
            continue
        twin_id, path = part_of_version(key.removeprefix(CONTENT_VERSIONS).decode())
        content = find_content(state, twin_id, path)
        raw = state.get(key)
        version = None if raw is None else ContentVersion.decode(raw)
        if content and version and may_hold(content, member, version.number):
            commitment = bytes.fromhex(key.rpartition(b"#")[2].decode())
            new_versions.append(Reference(twin_id, path, version.author, commitment))
    return contents, new_versions
