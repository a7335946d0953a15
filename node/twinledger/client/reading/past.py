"""Reads twins as they were: from a state that nodes keep, or else rebuilt from their history.

``docs/time-travel.md`` says what each answer rests on.
"""

from collections.abc import AsyncGenerator, Awaitable, Callable
from contextlib import aclosing
from dataclasses import dataclass, replace
from datetime import datetime
from functools import partial
from typing import TYPE_CHECKING, TypeAlias

from twinledger.client.connection.session import Session
from twinledger.client.reading.plain_reads import PlainReads
from twinledger.client.reading.verified_reads import Reads
from twinledger.client.records.twins import Twin, TwinUpdate
from twinledger.client.wire import PAGE_SIZE
from twinledger.core.inputs.times import microseconds
from twinledger.core.ledger import names
from twinledger.core.ledger.canonical import INT_MAX, Timestamp
from twinledger.core.ledger.deferred import deferred
from twinledger.core.ledger.errors import Code, LedgerError, suppress_codes
from twinledger.core.ledger.frozen import frozen
from twinledger.core.proofs.wording.phrases import time_text
from twinledger.v1.twin_service_pb2 import GetHistoryRequest

if TYPE_CHECKING:
    from twinledger.client.reading import proven_records
    from twinledger.core.queries import rebuilding
else:
    proven_records = deferred("twinledger.client.reading.proven_records")
    rebuilding = deferred("twinledger.core.queries.rebuilding")

_Fold: TypeAlias = "rebuilding.ByBlockTime | rebuilding.ByDeviceTime"
Moment: TypeAlias = int | datetime | Timestamp
"""A height, or a time: a datetime with a time zone, or a Timestamp."""


async def if_created(read: Awaitable[Twin]) -> Twin | None:
    """Returns the twin that a read of the past gives; None if it did not exist yet."""
    with suppress_codes(Code.TWIN_NOT_YET_CREATED):
        return await read
    return None


@frozen
class Past:
    """One client's reads of the past, proven if its `reads` are."""

    session: Session
    reads: Reads

    async def height(self, at: Moment, timeout_seconds: float | None) -> int:
        """Returns a height that exists, or that of the last block at or before a time.

        Raises:
            LedgerError: OUTSIDE_LEDGER.
        """
        newest = (await self.reads.head(timeout_seconds)).header
        reach = f"the newest block is {newest.height}, of {time_text(newest.time_us)}"
        if isinstance(at, int):
            if at > newest.height:
                raise LedgerError(Code.OUTSIDE_LEDGER, f"height {at} is in the future; {reach}")
            return at
        time_us = microseconds(at)
        if time_us < newest.time_us:
            return await self.reads.height_at(time_us, newest.height, timeout_seconds)
        if time_us > max(self.session.time.now_us, newest.time_us):
            detail = f"{time_text(time_us)} is in the future; {reach}"
            raise LedgerError(Code.OUTSIDE_LEDGER, detail)
        return newest.height

    async def by_block_time(self, twin_id: str, at: Moment, timeout_seconds: float | None) -> Twin:
        """Returns a twin after a block.

        Raises:
            LedgerError: OUTSIDE_LEDGER, TWIN_NOT_FOUND, TWIN_NOT_YET_CREATED, HISTORY_INCOMPLETE.
        """
        height = await self.height(at, timeout_seconds)
        try:
            return await self.reads.twin_at(twin_id, height, timeout_seconds)
        except LedgerError as error:
            if error.code not in (Code.PRUNED, Code.TWIN_NOT_FOUND):
                raise
            refusal = error
        # The history also proves that a twin is younger than the block, and says by how much.
        try:
            return await self._at_height(twin_id, height)
        except LedgerError as gap:
            if gap.code is not Code.HISTORY_INCOMPLETE:
                raise
            if refusal.code is Code.TWIN_NOT_FOUND:
                detail = f"{twin_id} was created after height {height}"
                raise LedgerError(Code.TWIN_NOT_YET_CREATED, detail) from gap
            detail = f"{gap.detail}; the node no longer has height {height}: {refusal.detail}"
            raise LedgerError(gap.code, detail) from gap

    async def by_device_time(self, twin_id: str, at: Moment | None) -> Twin:
        """Returns a twin at a time of its devices, by default now, according to its whole history.

        Raises:
            LedgerError: BAD_REQUEST, TWIN_NOT_FOUND, TWIN_NOT_YET_CREATED, HISTORY_INCOMPLETE.
        """
        if isinstance(at, int):
            raise LedgerError(Code.BAD_REQUEST, f"{at} is a height; a device's time must be a time")
        time_us = self.session.time.now_us if at is None else microseconds(at)
        fold = partial(rebuilding.ByDeviceTime, names.twin_id(twin_id), time_us)
        twin, _ = await self._rebuild(twin_id, fold, INT_MAX)
        if twin is None:
            detail = f"every update of {twin_id} is dated after {time_text(time_us)}"
            raise LedgerError(Code.TWIN_NOT_YET_CREATED, detail)
        return await self._renumbered(twin)

    async def _at_height(self, twin_id: str, height: int) -> Twin:
        fold = partial(rebuilding.ByBlockTime, names.twin_id(twin_id))
        twin, created = await self._rebuild(twin_id, fold, height)
        if twin is None:
            detail = f"{twin_id} was created {created}, after height {height}"
            raise LedgerError(Code.TWIN_NOT_YET_CREATED, detail)
        return await self._renumbered(replace(twin, height=height))

    async def _renumbered(self, twin: Twin) -> Twin:
        """Gives private series their lasting numbers: a fold has not counted the hidden ones."""
        if not (twin.partial and twin.private_series):
            return twin
        present = await self.reads.twin(twin.id, None)
        numbers = {
            private_series.name: private_series.number for private_series in present.private_series
        }
        readable = [
            private_series
            for private_series in twin.private_series
            if private_series.name in numbers
        ]
        series = [
            replace(private_series, number=numbers[private_series.name])
            for private_series in readable
        ]
        return replace(twin, private_series=tuple(series))

    async def _rebuild(
        self,
        twin_id: str,
        fold: "Callable[[rebuilding.CorrectedTimes], _Fold]",
        height: int,
    ) -> tuple[Twin | None, str]:
        """Returns a twin from its updates up to a height, and when the next update was made."""
        first = _Rebuild(self.reads, fold({}))
        following = await self._feed(first, twin_id, height)
        try:
            return first.twin(), following
        except rebuilding.SecondPassNeededError as needed:
            second = _Rebuild(self.reads, fold(needed.corrected))
        second.fold.models.update(first.fold.models)
        await self._feed(second, twin_id, first.newest.origin.height if first.newest else 0)
        try:
            return second.twin(), following
        except rebuilding.SecondPassNeededError:
            detail = f"the history of {twin_id} had other corrections when it was read again"
            raise LedgerError(Code.HISTORY_INCOMPLETE, detail) from None

    async def _feed(self, rebuild: "_Rebuild", twin_id: str, height: int) -> str:
        async with aclosing(self._history(twin_id)) as updates:
            async for update in updates:
                origin = update.origin
                if origin.height > height:
                    return f"at height {origin.height}, {time_text(origin.block_time_us)}"
                await rebuild.add(update)
        return ""

    async def _history(self, twin_id: str) -> AsyncGenerator[TwinUpdate]:
        """Yields a twin's updates, or raises HISTORY_INCOMPLETE at the first that is unknown.

        A node that is trusted withholds only what concerns hidden parts. Otherwise nothing is
        proven of a withheld update, not even that it lies after the height in question.
        """
        request = GetHistoryRequest(twin_id=twin_id, page_size=PAGE_SIZE)
        version = 1
        try:
            async with aclosing(self.reads.history(request)) as updates:
                async for update in updates:
                    if update.withheld and not isinstance(self.reads, PlainReads):
                        break
                    yield update
                    version += 1
                else:
                    return
            gap = "is withheld from this identity"
        except LedgerError as error:
            if error.code is not Code.PRUNED:
                raise
            gap = "is in a block that no node that answered has"
        raise LedgerError(Code.HISTORY_INCOMPLETE, f"version {version} of {twin_id} {gap}")


@dataclass(slots=True)
class _Rebuild:
    """Feeds a fold with updates and the models they need, and returns its twin as the SDK's."""

    reads: Reads
    fold: _Fold
    newest: TwinUpdate | None = None
    partial: bool = False

    async def add(self, update: TwinUpdate) -> None:
        self.newest = update
        self.partial |= update.withheld
        if update.kind is None and update.withheld:
            return
        while key := self._try(update):
            self.fold.models[key] = await self.reads.state_record(key)

    def _try(self, update: TwinUpdate) -> bytes | None:
        """Applies an update, or returns the state key of a model that it needs first."""
        try:
            self.fold.add(
                rebuilding.Update(
                    update.version,
                    update.operation,
                    update.operation_index,
                    update.origin,
                    update.effect_id or b"",
                )
            )
        except rebuilding.ModelNeededError as needed:
            return needed.key
        except LedgerError as error:
            detail = f"this program cannot apply version {update.version} of {update.twin_id}"
            raise LedgerError(Code.HISTORY_INCOMPLETE, f"{detail} ({error.summary})") from error
        return None

    def twin(self) -> Twin | None:
        rebuilt = self.fold.twin()
        if rebuilt is None or self.newest is None:
            return None
        record, height = rebuilt.record, self.newest.origin.height
        if self.partial:  # the fold has not seen every update
            record = replace(record, version=self.newest.version, history_head=b"")
        return proven_records.twin_with_leaves(record, rebuilt.leaves, height, partial=self.partial)
