"""Caches editions (what a public page shows at one time), and gives each its matching proof.

An *edition* is a twin's content at one moment, which all visitors get for a second. It names its
proof by a random *ticket*. So Verify works minutes later although the twin has changed, and nobody
can ask for a height that no page has shown them.

A node soon forgets the states of old heights. The proof of a twin that changes often is therefore
fetched at once, and any other when it is asked for.
"""

import asyncio
import secrets
import time
from collections.abc import Awaitable, Callable, Mapping
from contextlib import suppress
from dataclasses import dataclass
from typing import Final, NamedTuple

from cachetools import FIFOCache

from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.header import BlockHeader
from twinledger.core.ledger.limits import SECOND_US
from twinledger.core.ledger.names import TwinId
from twinledger.core.proofs.bundle import Bundle
from twinledger.core.proofs.claims import PartsClaim
from twinledger.core.twins.records import TwinRecord
from twinledger.core.twins.tree import TwinLeaf
from twinledger.mirror.database.connecting import Database
from twinledger.mirror.reading.concurrency_limiter import ConcurrencyLimiter
from twinledger.mirror.reading.view import View
from twinledger.portal.public.content import Blank, PublicContent, public_content
from twinledger.portal.public.settings import PublicSettings

EDITION_US: Final = SECOND_US
TICKET_US: Final = 15 * 60 * SECOND_US
STALE_US: Final = 60 * SECOND_US
"""Members sign the newest head again every ten seconds, even on an idle ledger."""
EDITIONS_MAX: Final = 256
TICKETS_MAX: Final = 512
"""Of those without a proof. They are cheap to get, so they must not displace the others."""
PROOF_BYTES_MAX: Final = 16 << 20
READS_PER_S: Final = 100
_SHARED_TICKET_US: Final = 60 * SECOND_US
_EARLY_FETCHES_MAX: Final = 4
_READ_S: Final = 4.0
"""Less than the time for which the writer waits to cut back its log."""
_WAITING_S: Final = 10.0
_VISITOR: Final = "visitor"

Prove = Callable[[int, Mapping[str, list[str]]], Awaitable[bytes]]
"""Returns the verified bundle of some leaves of twins at a height."""


@dataclass(slots=True, eq=False)
class Ticket:
    """The promise of one proof. `proof` is None until it is fetched."""

    token: str
    twin_id: TwinId
    header: BlockHeader
    disclosed: Mapping[TwinRecord, frozenset[TwinLeaf]]
    issued_at_us: int
    proof: bytes | None = None
    is_pruned: bool = False

    def keys(self) -> dict[str, list[str]]:
        """Returns the keys of the disclosed leaves by twin."""
        return {
            record.twin_id: sorted(leaf.key.decode() for leaf in leaves)
            for record, leaves in self.disclosed.items()
        }

    def is_within(self, other: "Ticket") -> bool:
        """Returns whether another proof has all twins and keys of this one."""
        allowed = other.keys()
        return all(
            twin_id in allowed and {*keys} <= {*allowed[twin_id]}
            for twin_id, keys in self.keys().items()
        )


@dataclass(frozen=True, slots=True, eq=False)
class Edition:
    """A twin's content as visitors get it now.

    Attributes:
        content: The content.
        settings: The settings that chose it.
        ticket: Its proof, which is of an earlier block if nothing has changed since.
        current_at_us: The latest time at which the ledger is known to have had nothing newer.
        read_at_us: When it was read.
    """

    content: PublicContent
    settings: PublicSettings
    ticket: Ticket
    current_at_us: int
    read_at_us: int

    @property
    def is_stale(self) -> bool:
        """Whether the mirror is behind, or cut off from the ledger."""
        return self.read_at_us - self.current_at_us > STALE_US


class _CacheEntry(NamedTuple):
    cached_at_us: int
    edition: Edition | Blank | None


class Editions:
    """The editions and tickets of one server, for one event loop.

    A `visitor` is a network address. Visitors take turns at the database and at the node.

    Attributes:
        confirmed: A height, and the latest time at which it is known to have been the newest.
    """

    def __init__(
        self,
        database: Database,
        identity: str,
        prove: Prove,
        now_us: Callable[[], int],
    ) -> None:
        """`identity` is the mirror's."""
        self._database = database
        self._identity = identity
        self._prove = prove
        self._now_us = now_us
        self.confirmed = (0, 0)
        self._settings: PublicSettings | None = None
        self._editions: FIFOCache[TwinId, _CacheEntry] = FIFOCache(EDITIONS_MAX)
        self._tickets: FIFOCache[str, Ticket] = FIFOCache(TICKETS_MAX)
        self._fetched: FIFOCache[str, Ticket] = FIFOCache(PROOF_BYTES_MAX, _proof_bytes)
        self._reads = ConcurrencyLimiter("visitors", 1, 1, _WAITING_S, own_member=_VISITOR)
        self._fetches = ConcurrencyLimiter("proofs", 1, 1, _WAITING_S, own_member=_VISITOR)
        self._early: dict[str, asyncio.Task[None]] = {}
        self._read_at_s = 0.0

    @property
    def settings(self) -> PublicSettings | None:
        """The settings in force. Other ones empty every cache.

        Equal ones leave this very object in force, so `is` tells whether they have changed.
        """
        return self._settings

    @settings.setter
    def settings(self, settings: PublicSettings | None) -> None:
        if settings is not self._settings and settings != self._settings:
            self._settings = settings
            self._editions.clear()
            self._tickets.clear()
            self._fetched.clear()

    async def current(self, twin_id: TwinId, visitor: str) -> Edition | Blank | None:
        """Returns a twin's edition, or its blank page; None if it has no page.

        Raises:
            LedgerError: OVERLOADED, or an error of the database.
        """
        if self._is_cached(twin_id):
            return self._editions[twin_id].edition
        with await self._reads.take(f"{_VISITOR}/{visitor}"):
            while not self._is_cached(twin_id) and (settings := self._settings):
                await asyncio.sleep(self._read_at_s + 1 / READS_PER_S - time.monotonic())
                self._read_at_s, confirmed = time.monotonic(), self.confirmed
                content = await asyncio.to_thread(self._read, settings, twin_id)
                if settings is self._settings:  # otherwise it may have been withdrawn meanwhile
                    if isinstance(content, PublicContent):
                        return self._keep(twin_id, self._edit(content, settings, confirmed))
                    return self._keep(twin_id, content)
            return self._editions[twin_id].edition if self._settings else None

    def prepare_proof(self, edition: Edition, visitor: str) -> None:
        """Begins to fetch an edition's proof if its values may change soon, and there is room."""
        ticket, content = edition.ticket, edition.content
        twins = (content.twin, *(part.twin for part in content.parts))
        written_us = (
            value.origin.block_time_us for twin in twins for value in twin.values if value.origin
        )
        is_lively = max(written_us, default=0) > edition.read_at_us - TICKET_US
        has_room = visitor not in self._early and len(self._early) < _EARLY_FETCHES_MAX
        if ticket.proof is None and is_lively and has_room:
            self._early[visitor] = asyncio.create_task(self._fetch_early(ticket, visitor))

    async def proof(self, edition: Edition, token: str, visitor: str) -> bytes:
        """Returns the proof that an earlier edition promised, or else that of this one.

        An earlier one counts only while everything in it is still published.

        Raises:
            LedgerError: OVERLOADED, PROOF_DIFFERS, or the node's error.
        """
        newest = edition.ticket
        earlier = self._ticket(token)
        if (
            earlier is not None
            and earlier.twin_id == newest.twin_id
            and self._now_us() - earlier.issued_at_us < TICKET_US
            and earlier.is_within(newest)
        ):
            try:
                return await self._fetch(earlier, visitor)
            except LedgerError as error:
                if error.code is not Code.PRUNED:
                    raise
        return await self._fetch(newest, visitor)

    def _is_cached(self, twin_id: TwinId) -> bool:
        entry = self._editions.get(twin_id)
        return entry is not None and 0 <= self._now_us() - entry.cached_at_us < EDITION_US

    def _read(self, settings: PublicSettings, twin_id: TwinId) -> PublicContent | Blank | None:
        with self._database.reading(_READ_S) as connection:
            view = View.open(connection, self._identity, self._now_us())
            return public_content(view, settings, twin_id)

    def _edit(
        self, content: PublicContent, settings: PublicSettings, confirmed: tuple[int, int]
    ) -> Edition:
        now_us = self._now_us()
        header = content.header
        _, previous = self._editions.get(content.twin.record.twin_id, (0, None))
        ticket = previous.ticket if isinstance(previous, Edition) else None
        if (
            ticket is None
            or (ticket.proof is None and ticket.header != header)  # the node may forget it
            or self._ticket(ticket.token) is None
            or now_us - ticket.issued_at_us > _SHARED_TICKET_US
            or ticket.disclosed != content.disclosed()
        ):
            ticket = self._issue(content)
        height, confirmed_us = confirmed
        current_at_us = max(header.time_us, confirmed_us if header.height >= height else 0)
        return Edition(content, settings, ticket, current_at_us, now_us)

    def _ticket(self, token: str) -> Ticket | None:
        return self._fetched.get(token) or self._tickets.get(token)

    def _issue(self, content: PublicContent) -> Ticket:
        token = secrets.token_hex(16)
        twin_id = content.twin.record.twin_id
        ticket = Ticket(token, twin_id, content.header, content.disclosed(), self._now_us())
        self._tickets[token] = ticket
        return ticket

    def _keep(self, twin_id: TwinId, edition: Edition | Blank | None) -> Edition | Blank | None:
        self._editions[twin_id] = _CacheEntry(self._now_us(), edition)
        return edition

    async def _fetch_early(self, ticket: Ticket, visitor: str) -> None:
        try:
            with suppress(LedgerError):  # whoever asks for the proof will get the error
                await self._fetch(ticket, visitor)
        finally:
            del self._early[visitor]

    async def _fetch(self, ticket: Ticket, visitor: str) -> bytes:
        if ticket.proof is not None:
            return ticket.proof
        with await self._fetches.take(f"{_VISITOR}/{visitor}"):
            if ticket.is_pruned:
                raise LedgerError(Code.PRUNED)
            if ticket.proof is None:
                try:
                    raw = await self._prove(ticket.header.height, ticket.keys())
                except LedgerError as error:
                    ticket.is_pruned = error.code is Code.PRUNED
                    raise
                _require_promised(raw, ticket)
                ticket.proof = raw
                self._keep_proof(ticket)
            return ticket.proof

    def _keep_proof(self, ticket: Ticket) -> None:
        if self._tickets.pop(ticket.token, None) and _proof_bytes(ticket) <= PROOF_BYTES_MAX:
            self._fetched[ticket.token] = ticket


def _proof_bytes(ticket: Ticket) -> int:
    return len(ticket.proof or b"")


def _require_promised(raw: bytes, ticket: Ticket) -> None:
    """Raises PROOF_DIFFERS unless a bundle discloses what the page shows, and nothing else."""
    claim = Bundle.decode(raw).claim
    if isinstance(claim, PartsClaim) and claim.block.header == ticket.header.encode():
        proven = {
            TwinRecord.decode(TwinId(twin.id), twin.record): frozenset(
                TwinLeaf(leaf.leaf.key, leaf.leaf.salt, leaf.leaf.record) for leaf in twin.leaves
            )
            for twin in claim.twins
        }
        if proven == ticket.disclosed:
            return
    raise LedgerError(Code.PROOF_DIFFERS, f"the public page of {ticket.twin_id}")
