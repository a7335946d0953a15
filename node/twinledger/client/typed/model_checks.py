"""Checks that a generated class is for a twin's model, before a value is read or written with it.

The ledger cannot do that for a write: a component and its parent may have a part of the same name,
and two versions may differ only in a unit.

A write reads the twin first, unless it continues a stream of writes. Each receipt has the twin's
version, so it shows whether anybody else wrote in between. Only then can the twin have migrated,
and it is read again. These reads are unverified, because a proof waits for certification.
"""

import time
from collections.abc import Collection, Sequence
from typing import Final, TypeAlias

from cachetools import FIFOCache, LRUCache

from twinledger.client.connection.session import Session
from twinledger.client.models import Models
from twinledger.client.reading.best_effort import best_effort
from twinledger.client.reading.plain_reads import PlainReads
from twinledger.client.records.receipts import TransactionReceipt
from twinledger.client.typed.parts import Properties
from twinledger.core.inputs.findings import Finding
from twinledger.core.ledger.errors import Code, LedgerError, suppress_codes
from twinledger.core.ledger.frozen import frozen
from twinledger.core.ledger.untrusted import printable
from twinledger.core.twins.models.records import CHECKED_PREFIX
from twinledger.system.warning import warn

Kinds: TypeAlias = Collection[type[Properties]]

STREAM_SECONDS = 5.0
"""The longest pause within a stream of writes to a twin."""

_UNREADABLE_SECONDS: Final = 60.0
"""How long a twin that could not be read is written without another try."""
_LINEAGES_MAX: Final = 1024
_TWINS_MAX: Final = 50_000


@frozen
class _Known:
    """A twin's model at a version, and until when a write relies on it. None: it is unreadable."""

    model: str | None
    version: int
    until: float


class ModelChecks:
    """The checks of one connection, with a bounded memory of twins and models."""

    def __init__(self, session: Session, models: Models) -> None:
        self._session = session
        self._models = models
        self._lineages: LRUCache[str, set[str]] = LRUCache(_LINEAGES_MAX)
        self._twins: FIFOCache[str, _Known] = FIFOCache(_TWINS_MAX)
        self._height = 0
        """The newest block that the connection had seen at the end of a typed write."""

    async def require(
        self, twin_id: str, model: str, kinds: Kinds, timeout_seconds: float | None
    ) -> None:
        """Raises WRONG_CLASS unless a twin's model is that of each class, or extends it."""
        if misfit := await self._misfit(twin_id, model, kinds, timeout_seconds):
            raise LedgerError(Code.WRONG_CLASS, misfit)

    async def before_write(self, twin_id: str, kinds: Kinds, timeout_seconds: float | None) -> None:
        """As `require`, for the model that the twin has now. One that is unreadable passes."""
        known = self._twins.get(twin_id)
        if known is not None and time.monotonic() < known.until:
            if known.model is None:
                return
            # After a write of another kind, which may be a migration, a stream begins anew.
            is_stream = self._session.seen.height <= self._height
            if is_stream and not await self._misfit(twin_id, known.model, kinds, timeout_seconds):
                return
        if (model := await self._read(twin_id, timeout_seconds)) is not None:
            await self.require(twin_id, model, kinds, timeout_seconds)
        elif known is not None and known.model is None:
            self._note(twin_id, None)
        else:
            self._twins.pop(twin_id, None)

    async def after_write(
        self,
        twin_id: str,
        kinds: Kinds,
        receipts: Sequence[TransactionReceipt],
        timeout_seconds: float | None,
    ) -> None:
        """Warns if the twin has migrated meanwhile, and once if it cannot be read. Never raises."""
        self._height, known = self._session.seen.height, self._twins.get(twin_id)
        events = (event for receipt in receipts for event in receipt.events)
        own = {event.version for event in events if event.subject == twin_id and event.version}
        if not own or (known is not None and known.model is None):
            return
        if (
            known is not None
            and sum(version > known.version for version in own) == max(own) - known.version
        ):
            self._note(twin_id, known.model, max(own))
            return
        self._twins.pop(twin_id, None)
        text = (
            f"{twin_id} was written, but its model could not be read, so nothing checks that the"
            " class is the right one. For that, this identity must be able to read a part of it."
        )
        async with best_effort(self._session, timeout_seconds):
            if (model := await self._read(twin_id, timeout_seconds)) is None:
                self._note(twin_id, None)
            elif misfit := await self._misfit(twin_id, model, kinds, timeout_seconds):
                text = (
                    f"A write has met a migration: {misfit}. It took effect, so check its values."
                )
            else:
                return
        warn([Finding("CLASS_UNCHECKED", text, twin=twin_id)], may_raise=False)

    async def _read(self, twin_id: str, timeout_seconds: float | None) -> str | None:
        """Returns a twin's model; None if the twin is absent, or hidden from this identity."""
        with suppress_codes(Code.TWIN_NOT_FOUND, Code.ACCESS_DENIED):
            twin = await PlainReads(self._session).twin(twin_id, timeout_seconds)
            self._note(twin_id, twin.model, twin.version)
            return twin.model
        return None

    def _note(self, twin_id: str, model: str | None, version: int = 0) -> None:
        seconds = _UNREADABLE_SECONDS if model is None else STREAM_SECONDS
        self._twins[twin_id] = _Known(model, version, time.monotonic() + seconds)

    async def _misfit(
        self, twin_id: str, model: str, kinds: Kinds, timeout_seconds: float | None
    ) -> str:
        """Returns why one of the classes is not for a model; empty if all are."""
        for kind in kinds:
            if model != kind.MODEL and kind.MODEL not in await self._lineage(
                model, timeout_seconds
            ):
                actual = f"the model {printable(model, 200)}" if model else "no model"
                return f"{twin_id} has {actual}, and {kind.__name__} is for {kind.MODEL}"
        return ""

    async def _lineage(self, model: str, timeout_seconds: float | None) -> set[str]:
        """Returns the ids of all models that a model is or extends. They never change."""
        if not model.startswith(CHECKED_PREFIX):
            return set()
        if model not in self._lineages:
            records = await self._models.resolve(model, timeout_seconds=timeout_seconds)
            lineage = {model}
            for model_id, record in reversed(records.items()):  # each comes before its parents
                if model_id in lineage:
                    lineage.update(record.model.extends)
            self._lineages[model] = lineage
        return self._lineages[model]
