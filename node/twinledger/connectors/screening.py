"""Finds the rows that must not be sent, because whatever is sent stays in a block."""

import asyncio
import time
from collections.abc import Sequence
from contextlib import suppress
from typing import Final

from twinledger.client.connection.failures import Rejected
from twinledger.client.content.private_paths import overlap
from twinledger.client.ledger import Ledger
from twinledger.client.operations import Operation
from twinledger.client.sending.recording import ABOUT_SAMPLES
from twinledger.connectors.readings import Kind, Row
from twinledger.ledger.errors import Code, LedgerError
from twinledger.twins.access_rules import Permission

REJECTIONS_PER_MINUTE: Final = 32
"""How many transactions the ledger may reject before simulations are believed in every case."""
_LOOKUPS_AT_ONCE: Final = 16
_READABLE_MAX: Final = 100_000


class Screening:
    """What one outbox has learnt about its identity's rights, mostly within the last minute."""

    def __init__(self) -> None:
        self._minute_ends_at = 0.0
        self._rejections = 0
        self._readable = set[tuple[str, str]]()
        """The properties that the identity may read, by twin and name."""
        self._writes_unseen = False
        """Whether the ledger has taken a transaction whose simulation failed."""
        self._is_doubted = False
        """Whether the transaction that is sent next failed in its simulation."""

    def _begin_minute_if_due(self) -> None:
        if time.monotonic() > self._minute_ends_at or len(self._readable) > _READABLE_MAX:
            self._minute_ends_at, self._rejections = time.monotonic() + 60, 0
            self._readable.clear()

    async def foreseen(self, ledger: Ledger, operations: Sequence[Operation]) -> Rejected | None:
        """Returns the rejection that a simulation shows, if it is to be believed.

        A simulation takes a twin that the identity may write but not read for absent. So only the
        ledger decides that one is absent, until it has agreed too often.
        """
        self._begin_minute_if_due()
        self._is_doubted = False
        with suppress(LedgerError):  # this identity may not simulate it, so the ledger decides
            try:
                await ledger.simulate(*operations)
            except Rejected as error:
                is_flood = self._rejections >= REJECTIONS_PER_MINUTE and not self._writes_unseen
                if error.code in ABOUT_SAMPLES or is_flood:
                    return error
                self._is_doubted = True
        return None

    def note_outcome(self, *, is_rejected: bool) -> None:
        """Learns from the outcome of a transaction that was sent."""
        self._begin_minute_if_due()
        self._rejections += is_rejected
        self._writes_unseen |= self._is_doubted and not is_rejected
        self._is_doubted = False

    async def perhaps_private(self, ledger: Ledger, rows: Sequence[Row]) -> dict[str, LedgerError]:
        """Returns the reason for each property among the rows that is not known to be public."""
        self._begin_minute_if_due()
        by_twin: dict[str, dict[str, Row]] = {}
        for row in rows:
            if row.kind == Kind.PROPERTY:
                by_twin.setdefault(row.twin, {})[row.name] = row
        groups, reasons = [[*each.values()] for each in by_twin.values()], {}
        for start in range(0, len(groups), _LOOKUPS_AT_ONCE):
            lookups = [self._reasons(ledger, each) for each in groups[start:][:_LOOKUPS_AT_ONCE]]
            for result in await asyncio.gather(*lookups, return_exceptions=True):
                if isinstance(result, BaseException):
                    raise result
                reasons.update(result)
        return reasons

    async def _reasons(self, ledger: Ledger, rows: Sequence[Row]) -> dict[str, LedgerError]:
        """Does the same for properties of one twin."""
        reasons, private = {}, await ledger.content.private_paths(rows[0].twin)
        for row in rows:
            if any(overlap(f"reported/{row.name}", path) for path in private):
                detail = f"{row.name} of {row.twin}; nothing was sent"
                reasons[row.subject] = LedgerError(Code.PROPERTY_IS_PRIVATE, detail)
            elif not await self._may_read(ledger, row):
                reasons[row.subject] = LedgerError(
                    Code.PROPERTY_UNSEEN, f"{row.name} of {row.twin}"
                )
        return reasons

    async def _may_read(self, ledger: Ledger, row: Row) -> bool:
        if (row.twin, row.name) in self._readable:
            return True
        try:
            explanation = await ledger.access.explain(row.twin, f"reported/{row.name}")
        except LedgerError as error:
            if error.code in (Code.TWIN_NOT_FOUND, Code.ACCESS_DENIED, Code.BAD_POLICY_PATH):
                return False
            raise
        if any(
            each.permission is Permission.READ and each.allowed for each in explanation.decisions
        ):
            self._readable.add((row.twin, row.name))
            return True
        return False
