"""Finds the rows that must not be sent, because whatever is sent stays in a block."""

import time
from collections.abc import Sequence
from contextlib import aclosing
from typing import Final

from twinledger.client import Ledger, Permission, Section, Twin
from twinledger.client.internal.reading import for_each
from twinledger.client.internal.writing import writer_of
from twinledger.connectors.readings import Kind, Row
from twinledger.core.ledger.errors import Code, LedgerError, suppress_codes
from twinledger.core.ledger.names import overlap

REJECTIONS_MAX: Final = 32
"""How many transactions the ledger may reject before one node's word sets readings aside."""
_SECONDS_PER_REJECTION: Final = 60.0
"""After those, how long it takes until one more is allowed."""
_LISTED_PER_TWIN: Final = 50
"""How many twins of a list cost about as much as the search for a missing one."""


class Screening:
    """Keeps account of one outbox's rejected transactions, and asks nodes before it sends."""

    def __init__(self) -> None:
        self._paid_off_at = 0.0
        """When all rejections so far are forgiven, by the monotonic clock."""

    @property
    def is_spent(self) -> bool:
        """Whether the budget of rejections is used up, so that a node's simulation is believed."""
        owed = (self._paid_off_at - time.monotonic()) / _SECONDS_PER_REJECTION
        return owed > REJECTIONS_MAX - 1

    def note_outcome(self, *, is_rejected: bool, was_doubted: bool) -> None:
        """Counts a transaction. If a simulation was wrong about it, the count begins anew."""
        now = time.monotonic()
        if is_rejected:
            latest = now + REJECTIONS_MAX * _SECONDS_PER_REJECTION
            self._paid_off_at = min(max(self._paid_off_at, now) + _SECONDS_PER_REJECTION, latest)
        elif was_doubted:
            self._paid_off_at = now

    async def unlisted(self, ledger: Ledger, rows: Sequence[Row]) -> list[Row]:
        """Returns rows whose twins a node's list lacks. That is far faster than a search for each.

        A list also lacks twins that the identity may only write, which is enough for most samples.
        """
        if not self.is_spent:
            rows = [row for row in rows if row.kind == Kind.PROPERTY or row.unit]
        if not (absent := {row.twin for row in rows}):
            return []
        first = min(absent)
        last = max(absent)
        left = _LISTED_PER_TWIN * len(absent)
        listing = ledger.twins.summaries(after=first[:-1])
        async with aclosing(listing) as twins:
            async for twin in twins:
                absent.discard(twin.id)
                if twin.id >= last or (left := left - 1) == 0:
                    last = twin.id
                    break
        return [row for row in rows if row.twin in absent and row.twin <= last]

    async def perhaps_private(
        self, ledger: Ledger, rows: Sequence[Row]
    ) -> tuple[dict[str, LedgerError], dict[str, Twin]]:
        """Returns the reason for each property that may be private, and the twins that it read."""
        twins: dict[str, Twin] = {}
        by_twin: dict[str, dict[str, Row]] = {}
        for row in rows:
            if row.kind == Kind.PROPERTY:
                by_twin.setdefault(row.twin, {})[row.name] = row
        reasons: dict[str, LedgerError] = {}

        async def look_up(twin_id: str) -> None:
            reasons.update(await self._reasons(ledger, [*by_twin[twin_id].values()], twins))

        await for_each(by_twin, look_up)
        return reasons, twins

    async def _reasons(
        self, ledger: Ledger, rows: Sequence[Row], twins: dict[str, Twin]
    ) -> dict[str, LedgerError]:
        """Returns why properties of one twin may be private. Adds the twin to `twins` if read."""
        reasons = {}
        private = await ledger.content.private_paths(rows[0].twin)
        public = await self._public(ledger, rows[0].twin, twins)
        for row in rows:
            if any(overlap(f"reported/{row.name}", path) for path in private):
                detail = f"{row.name} of {row.twin}; nothing was sent"
                reasons[row.subject] = LedgerError(Code.PROPERTY_IS_PRIVATE, detail)
            elif row.name not in public and not await self._may_read(ledger, row):
                reasons[row.subject] = LedgerError(
                    Code.PROPERTY_UNSEEN, f"{row.name} of {row.twin}"
                )
        return reasons

    async def _public(self, ledger: Ledger, twin_id: str, twins: dict[str, Twin]) -> set[str]:
        """Returns the reported properties that have a public value; each saves a question."""
        with suppress_codes(Code.TWIN_NOT_FOUND, Code.ACCESS_DENIED):
            # Not `twins.get`, which would wait for the holders of private values.
            twin = twins[twin_id] = await writer_of(ledger).reads.twin(twin_id, None)
            return {
                twin_property.path
                for twin_property in twin.properties
                if twin_property.section is Section.REPORTED
            }
        return set()

    async def _may_read(self, ledger: Ledger, row: Row) -> bool:
        """Asks every time: once a property is hidden, nothing shows that it became private."""
        with suppress_codes(Code.TWIN_NOT_FOUND, Code.ACCESS_DENIED, Code.BAD_POLICY_PATH):
            decisions = (await ledger.access.explain(row.twin, f"reported/{row.name}")).decisions
            return any(
                decision.permission is Permission.READ and decision.allowed
                for decision in decisions
            )
        return False
