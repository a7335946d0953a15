"""The loop that sends loads, and divides a rejected load until the cause is isolated.

    first load --screen--> plan --send--> recorded
        ^                         |
        `--- its parts, or <-- rejected --> given up, if it has no parts
             what is not late

Transactions are independent of each other, so order needs one in flight at a time. A load stays
first in its queue until it is recorded, given up or replaced by its parts. So after any error the
queue holds all that is left, in order. Each part is smaller than its load, so the loop ends.

A declaration covers its whole transaction, so a load is declared public only if all its names are.
Each field of a property's object is a name. A load that has other names too goes undeclared, which
keeps its rows whole. If nodes keep it out of the blocks, its declared pieces are sent apart.
"""

from abc import ABC, abstractmethod
from collections import deque
from collections.abc import Iterable, Mapping, Sequence
from typing import ClassVar, Final

from twinledger.client.connection.failures import Rejected
from twinledger.client.delivery.dividing import Divider, Part
from twinledger.client.delivery.lateness import StoredTimes, dated_twin
from twinledger.client.delivery.loads import (
    SAMPLES_PER_BLOCK,
    Batch,
    Change,
    Load,
    cut,
    operations_of,
    packed,
    stretches,
    times_of,
)
from twinledger.client.plans.plan import WritePlan
from twinledger.client.plans.writer import Writer
from twinledger.client.reading.twin_lists import for_each
from twinledger.client.reading.verified_reads import Reads
from twinledger.client.records.receipts import TransactionReceipt
from twinledger.client.records.twins import Twin
from twinledger.core.ledger.errors import Code, suppress_codes
from twinledger.system.consent import consenting

_OF_UNDECLARED: Final = (Code.PROPERTY_IS_PRIVATE, Code.SERIES_IS_PRIVATE)
"""The refusals that a declaration may lift."""


class Courier(ABC):
    """Delivers the loads of one sender, which says how to send one and what to do with the rest."""

    _per_block: ClassVar[int] = SAMPLES_PER_BLOCK
    _writer: Writer

    def __init__(
        self, timeout_seconds: float | None, declared: frozenset[str] = frozenset()
    ) -> None:
        """The timeout applies to each transaction. `declared` is a result of `declared_paths`."""
        self._timeout_seconds = timeout_seconds
        self._declared = declared
        self._divider = Divider()

    async def _screen(self, load: Load) -> Load:
        """Returns what may still be sent of a load."""
        return load

    async def _plan(self, load: Load) -> WritePlan:
        return await self._writer.planner.fit(operations_of(load), self._timeout_seconds)

    async def _doubt(self, _load: Load, _plan: WritePlan, /) -> Rejected | None:
        """Returns a rejection that is to be expected. It only has the load divided sooner."""
        return None

    @abstractmethod
    async def _send(
        self, load: Load, plan: WritePlan, doubt: Rejected | None, /
    ) -> TransactionReceipt | None:
        """Commits a load, and returns the receipt to warn of, if any. Raises `Rejected`."""

    def _tolerate(self, load: Load, rejection: Rejected, /) -> None:  # noqa: B027 - it goes on
        """Hears that something in a load is at fault, and raises if that ends the delivery."""

    @abstractmethod
    async def _give_up(self, load: Load, rejection: Rejected, /) -> None:
        """Accounts for a rejected load that is divided no further."""

    @abstractmethod
    async def _note_late(self, late: Sequence[tuple[Change, str]], /) -> None:
        """Accounts for the paths that were left out of changes."""

    async def _deliver(self, queue: deque[Load]) -> None:
        """Sends loads until none is left."""
        while queue:
            load = await self._screen(queue[0])
            with consenting(public=all(map(self._is_declared, load))):
                parts, receipt = await self._attempt(load) if load else ([], None)
            queue.popleft()
            queue.extendleft(reversed(parts))
            if receipt:
                await self._writer.warn_after(receipt)

    def _is_declared(self, piece: Batch | Change) -> bool:
        if isinstance(piece, Batch):
            return piece.series in self._declared
        return bool(piece.names) and self._declared.issuperset(piece.names)

    def _by_declaration(self, load: Load) -> list[Load]:
        """Puts first the pieces that are declared like the first one; no parts if all are.

        The values of one property may differ in their fields, and must still keep their order.
        """
        is_first_declared = self._is_declared(load[0])
        first = list[Batch | Change]()
        rest = list[Batch | Change]()
        deferred_subjects = set[str]()
        for piece in load:
            is_deferred = isinstance(piece, Change) and piece.subject in deferred_subjects
            if self._is_declared(piece) == is_first_declared and not is_deferred:
                first.append(piece)
            else:
                rest.append(piece)
                if isinstance(piece, Change):
                    deferred_subjects.add(piece.subject)
        return [first, rest] if rest else []

    async def _attempt(self, load: Load) -> tuple[list[Load], TransactionReceipt | None]:
        """Returns the loads that take the place of one, or else its receipt."""
        times = times_of(load)
        if parts := self._repacked(load, self._divider.before(times)):
            return parts, None
        plan = await self._plan(load)
        doubt = None if plan.refusal else await self._doubt(load, plan)
        # A twin that the identity may write but not read is absent in every simulation.
        if doubt and doubt.code is not Code.TWIN_NOT_FOUND and (parts := self._parts(load, doubt)):
            return parts, None
        try:
            receipt = await self._send(load, plan, doubt)
        except Rejected as rejection:
            return await self._after_rejection(load, rejection), None
        self._divider.note_recorded({twin_id for twin_id, _ in times})
        return [], receipt

    async def _after_rejection(self, load: Load, rejection: Rejected) -> list[Load]:
        if rejection.code is Code.VALUE_IS_LATE:
            dated = {dated_twin(item) for item in load if isinstance(item, Change)} - {""}
            rest = await self._without_late(load, await self._read(self._writer.reads, dated))
            if rest is not load:
                return [rest]
        parts = self._parts(load, rejection)
        if not (parts and rejection.code is Code.RULE_TOO_COSTLY):  # else only its size is at fault
            self._tolerate(load, rejection)
        if not parts:
            await self._give_up(load, rejection)
        return parts

    def _parts(self, load: Load, rejection: Rejected) -> list[Load]:
        """Divides a rejected load if a part of it may be sound."""
        if rejection.code in _OF_UNDECLARED and (parts := self._by_declaration(load)):
            return parts
        if times := times_of(load):
            return self._repacked(load, self._divider.after(times, rejection))
        subjects = [item.subject or n for n, item in enumerate(load) if isinstance(item, Change)]
        return [[load[n] for n in half] for half in self._divider.halves(subjects, rejection.code)]

    def _repacked(self, load: Load, parts: Sequence[Part]) -> list[Load]:
        limits = self._writer.session.limits
        return [
            smaller_load
            for runs in cut(load, parts)
            for smaller_load in packed(stretches(runs, limits), limits, self._per_block)
        ]

    async def _read(self, reads: Reads, twin_ids: Iterable[str]) -> dict[str, Twin]:
        """Returns the twins among `twin_ids` that may be read."""
        twins = {}

        async def read(twin_id: str) -> None:
            with suppress_codes(Code.TWIN_NOT_FOUND, Code.ACCESS_DENIED):
                twins[twin_id] = await reads.twin(twin_id, self._timeout_seconds)

        await for_each([*twin_ids], read)
        return twins

    async def _without_late(self, load: Load, twins: Mapping[str, Twin]) -> Load:
        """Leaves out the values that are late for these twins; returns `load` itself if none is."""
        stored = {twin_id: StoredTimes(twin) for twin_id, twin in twins.items()}
        rest = list[Batch | Change]()
        late = list[tuple[Change, str]]()
        for item in load:
            if isinstance(item, Change) and (times := stored.get(dated_twin(item))):
                kept, paths = times.without_late(item)
                rest += [kept] if kept else []
                late += [(item, path) for path in paths]
            else:
                rest.append(item)
        if late:
            await self._note_late(late)
        return rest if late else load
