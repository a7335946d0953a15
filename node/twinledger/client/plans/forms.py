"""Gives operations the form that their twins need, before anything is signed.

A value must fit its twin's model (``fitting``), and a change of an object must match how that is
stored (``objects``). Nearly all do, so there are two steps. `doubts` decides from memory which
twins need a closer look. `plan` reads those, and changes the operations.
"""

import asyncio
import time
from collections import Counter
from collections.abc import Collection, Sequence
from dataclasses import replace
from typing import TYPE_CHECKING, Any, Final
from weakref import WeakValueDictionary

from twinledger.client.connection.attempts import Deadline
from twinledger.client.connection.failures import Rejected
from twinledger.client.connection.session import Session
from twinledger.client.operations import Operation
from twinledger.client.plans.fitting import WITH_CHANGES, WITH_VALUES, fits, fitted, is_routine
from twinledger.client.plans.order import changed_twin
from twinledger.client.plans.plan import WritePlan, stopped
from twinledger.client.plans.twin_models import TwinModels
from twinledger.client.reading.best_effort import best_effort
from twinledger.client.reading.plain_reads import PlainReads
from twinledger.client.records.twins import Twin
from twinledger.client.sending.guards import check_operations
from twinledger.client.sending.sender import Sender
from twinledger.core.ledger.deferred import deferred
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.twins.models.records import CHECKED_PREFIX
from twinledger.core.twins.records import SAMPLE_LEAD_US_MAX

if TYPE_CHECKING:
    from twinledger.client.plans import objects
    from twinledger.client.sending import packing
    from twinledger.core.twins.operations import registry
else:
    registry = deferred("twinledger.core.twins.operations.registry")
    objects = deferred("twinledger.client.plans.objects")
    packing = deferred("twinledger.client.sending.packing")

FORESEEN: Final = (Code.MODEL_VIOLATION, Code.BAD_SAMPLE_TIME)
"""The ledger's rejections that stop a plan."""
_ALIKE: Final = 16
"""After this many twins in a row stored an object as written, a stream assumes that of all."""
_REMEMBERED_MAX: Final = 50_000
_NAMES_MODEL: Final = ("create_twin", "migrate_twin")


class Forms:
    """Finds the forms of one client's writes.

    Attributes:
        turns: A lock for each twin, held from reading an object until writing it.
    """

    def __init__(self, session: Session, models: TwinModels, sender: Sender) -> None:
        self._session = session
        self._models = models
        self._sender = sender
        self._alike = Counter[str]()
        self._reshaped: set[str] = set()
        """The twins whose last change of an object needed another form."""
        self._elsewhere: set[tuple[str, str]] = set()
        """The twins and paths whose coordinates have proved to be no degrees."""
        self.turns: WeakValueDictionary[str, asyncio.Lock] = WeakValueDictionary()

    async def doubts(
        self,
        transactions: Sequence[Sequence[Operation]],
        timeout_seconds: float | None,
        *,
        is_thorough: bool = False,
    ) -> list[set[str]]:
        """Returns for each transaction the twins that may not take it as it is."""
        hints = self._models.hints
        doubts = [set[str]() for _ in transactions]
        writes = _writes(transactions)
        read = dict[str, Twin | None]()
        until = time.monotonic() + self._session.seconds(timeout_seconds) / 3
        if unknown := {write[4] for write in writes if is_thorough or write[4] not in hints}:
            unknown -= {write[4] for write in writes if write[2] in _NAMES_MODEL}
        if unknown:
            await self._models.look_up(unknown, timeout_seconds, is_thorough=is_thorough)
        for number, operation, kind, message, twin_id in writes:
            if kind in _NAMES_MODEL:
                self._models.note(twin_id, message.model)
            model, may_read = None, time.monotonic() < until  # the ledger decides about the rest
            if may_read and (model_id := hints.get(twin_id, "")).startswith(CHECKED_PREFIX):
                model = await self._models.hinted(model_id, timeout_seconds)
            is_doubted = (model and not fits(operation, model)) or (
                kind == "record" and self._is_ahead(operation)
            )
            if not is_doubted and kind in WITH_CHANGES and (changed := changed_objects(message)):
                far = _off_globe(message)
                is_doubted = bool(far if is_thorough else far - self._elsewhere)
                if may_read and not is_doubted:
                    is_doubted = await self._is_reshaped(
                        transactions[number], twin_id, changed, read, timeout_seconds, is_thorough
                    )
            if is_doubted:
                doubts[number].add(twin_id)
        return doubts

    def is_routine(self, operation: Operation) -> bool:
        """Returns whether memory shows that an operation's values need no look at all."""
        update = operation.update_twin
        if not update.twin_id or (hint := self._models.hints.get(update.twin_id)) is None:
            return False
        model = self._models.remembered(hint)
        return bool(model or not hint.startswith(CHECKED_PREFIX)) and is_routine(update, model)

    def _is_ahead(self, operation: Operation) -> bool:
        latest_us = self._session.time.now_us + SAMPLE_LEAD_US_MAX
        columns = [batch.times_us for batch in operation.record.batches[:]]
        return max([column[-1] for column in columns if column], default=0) > latest_us

    async def _is_reshaped(
        self,
        transaction: Sequence[Operation],
        twin_id: str,
        changed: set[str],
        read: dict[str, Twin | None],
        timeout_seconds: float | None,
        is_thorough: bool,
    ) -> bool:
        """Returns whether a twin stores an object in another form. The read is unverified."""
        if twin_id in self._reshaped:
            return True
        if not is_thorough and all(self._alike[twin_id] >= _ALIKE for twin_id in changed):
            return False
        if len(self._alike) >= _REMEMBERED_MAX:
            self._alike.clear()
        async with best_effort(self._session, timeout_seconds):
            if twin_id not in read and not _creates(transaction, twin_id):
                read[twin_id] = None  # also if that fails
                read[twin_id] = await PlainReads(self._session).twin(twin_id, None)
            if objects.reshaped(transaction, twin_id, read.get(twin_id)) != [*transaction]:
                return True
        self._alike.update(changed)
        return False

    def forget(self, operations: Sequence[Operation]) -> None:
        """Notes that operations have had no effect. A twin that was missing may exist soon."""
        for operation in operations:
            twin_id = changed_twin(operation)
            hints = self._models.hints
            if operation.WhichOneof("kind") in _NAMES_MODEL or not hints.get(twin_id):
                hints.pop(twin_id, None)

    async def plan(
        self,
        plan: WritePlan,
        twin_ids: Collection[str],
        timeout_seconds: float | None,
        *,
        refuses: bool = True,
    ) -> WritePlan:
        """Returns a plan with what it means in the form that the given twins need now.

        If it `refuses`, a value that fits in no form, or a sample from the future, stops the plan.
        A node's simulation confirms that, so the error is the one that a block would give.

        Raises:
            LedgerError: BAD_VALUE for a position outside the globe; an object has no such form.
        """
        try:
            for operation in plan.meant:
                registry.read_operation(operation, self._session.limits)
        except LedgerError:  # nodes refuse it, and another form would hide the mistake
            return plan
        height = self._session.seen.height
        result, do_fit = await self._formed(plan, twin_ids, timeout_seconds)
        if refuses and (not do_fit or any(map(self._is_ahead, plan.meant))):
            async with best_effort(self._session, timeout_seconds):
                if await self._session.linearize(None) > height:  # a twin may have been migrated
                    result, _ = await self._formed(plan, twin_ids, timeout_seconds)
                try:
                    await self._sender.simulate(result.operations, None)
                except Rejected as rejection:
                    if rejection.code in FORESEEN:
                        rejection.receipt = replace(rejection.receipt, height=0)
                        return stopped(result, rejection)
        return result

    async def _formed(
        self, plan: WritePlan, twin_ids: Collection[str], timeout_seconds: float | None
    ) -> tuple[WritePlan, bool]:
        """Also returns whether all values fit. What cannot be read is left to the ledger."""
        operations = [*plan.meant]
        do_fit = True
        heights = []
        models = []
        deadline = Deadline(self._session.seconds(timeout_seconds))
        for twin_id in sorted(twin_ids):
            twin = None
            named = []
            async with best_effort(self._session, deadline.remaining):
                if not _creates(operations, twin_id):
                    twin = await self._models.twin(twin_id)
                model_id = twin.model if twin else ""
                for operation in operations:
                    model = None
                    if changed_twin(operation) == twin_id:
                        model_id = (
                            operation.create_twin.model or operation.migrate_twin.model or model_id
                        )
                        model = await self._models.get(model_id)
                    named.append(fitted(operation, model) if model else operation)
                    do_fit = do_fit and (model is None or fits(named[-1], model))
            objects.check_geometries(operations, twin_id, twin)
            if len(named) == len(operations):
                if twin and named != operations:
                    models.append((twin_id, twin.model))
                operations = objects.reshaped(named, twin_id, twin)
                self._note_form(twin_id, named, is_reshaped=operations != named)
                given, needed = map(objects.expected_versions, (named, operations))
                if twin and given != needed:
                    heights.append(twin.height)
        if operations != [*plan.meant]:
            check_operations(operations, self._session.time.now_us)
            limits = self._session.limits
            room = packing.Room.of(limits)
            if (
                heights
                and sum(room.share(packing.Cost.of(operation, limits)) for operation in operations)
                > 1
            ):
                raise LedgerError(Code.TOO_LARGE, "with each object written whole")
        height = min(heights, default=0)
        return replace(plan, operations=(*operations,), height=height, models=(*models,)), do_fit

    async def check_current(self, plan: WritePlan, timeout_seconds: float | None) -> None:
        """Raises VERSION_MISMATCH if a plan was kept while one of its `models` was replaced."""
        if plan.models:
            await self._session.linearize(timeout_seconds)
        for twin_id, model_id in plan.models:
            if (await self._models.twin(twin_id)).model != model_id:
                detail = f"the plan's values are for {model_id}, and {twin_id} was migrated since"
                raise LedgerError(Code.VERSION_MISMATCH, detail, next_step="Plan it again.")

    def _note_form(self, twin_id: str, meant: Sequence[Operation], *, is_reshaped: bool) -> None:
        if len(self._reshaped) + len(self._elsewhere) >= _REMEMBERED_MAX:
            self._reshaped, self._elsewhere = set(), set()
        own = [
            operation.update_twin for operation in meant if operation.update_twin.twin_id == twin_id
        ]
        self._elsewhere.update(*map(_off_globe, () if is_reshaped else own))
        self._reshaped.discard(twin_id)
        if is_reshaped:
            self._reshaped.add(twin_id)
            for name in {item for twin in own for item in changed_objects(twin)}:
                del self._alike[name]


def _writes(
    transactions: Sequence[Sequence[Operation]],
) -> list[tuple[int, Operation, str, Any, str]]:
    """Returns each operation with values: its transaction, itself, its kind, message and twin."""
    writes: list[tuple[int, Operation, str, Any, str]] = []
    for number, transaction in enumerate(transactions):
        for operation in transaction:
            if (kind := operation.WhichOneof("kind") or "") in WITH_VALUES:
                message = getattr(operation, kind)
                twin_id = message.source_id if kind == "relate" else message.twin_id
                if kind != "relate" or message.HasField("properties"):
                    writes.append((number, operation, kind, message, twin_id))
    return writes


def changed_objects(message: Any) -> set[str]:
    """Returns the properties that may be objects: `site/` if by fields, and `site` if whole."""
    return {
        change.path[: change.path.find("/") + 1 or None]
        for change in message.changes[:]
        if "/" in change.path or change.HasField("delete") or change.set.HasField("map_value")
    }


def _off_globe(message: Any) -> set[tuple[str, str]]:
    named = (change for change in message.changes[:] if change.path.endswith("/coordinates"))
    return {(message.twin_id, change.path) for change in named if objects.may_be_off_globe(change)}


def _creates(transaction: Sequence[Operation], twin_id: str) -> bool:
    return any(operation.create_twin.twin_id == twin_id for operation in transaction)
