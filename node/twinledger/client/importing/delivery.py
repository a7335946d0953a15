"""Sends an import's transactions, several at a time.

The ledger may order transactions that are in flight together in any way. So a phase ends before the
next begins, and a transaction waits for those that add to the same hour of a series, whose digest
depends on the order. On a ledger with rules it waits for all of the same twin, or they would take
the samples that it overtook as late.
"""

import asyncio
import time
from collections import Counter, defaultdict
from collections.abc import Callable, Hashable, Iterable, Iterator, Sequence
from itertools import chain, groupby
from operator import add
from typing import Final

from twinledger.client.connection.attempts import LATE_SECONDS
from twinledger.client.connection.failures import Expired, NoEffect, Rejected, cancel_and_wait
from twinledger.client.connection.session import Session
from twinledger.client.connection.warning import warn
from twinledger.client.delivery.dividing import ABOUT_SAMPLES, Divider, is_violation, refused_row
from twinledger.client.importing.comparison import Comparison, Write
from twinledger.client.importing.findings import TWIN_REFUSED, Problems, cause_of
from twinledger.client.importing.journal import Journal
from twinledger.client.importing.lateness import LATE, without_late
from twinledger.client.importing.lookups import for_each
from twinledger.client.importing.plan import ImportCounts, ImportResult
from twinledger.client.importing.route_steps import completed
from twinledger.client.importing.routes import PRESENT
from twinledger.client.importing.sample_writes import (
    PER_BLOCK,
    SamplePacker,
    SampleWrite,
    samples_of,
)
from twinledger.client.importing.staging import Staging
from twinledger.client.operations import Operation, correct_samples
from twinledger.client.plans.writer import Writer
from twinledger.client.reading.plain_reads import PlainReads
from twinledger.client.records.receipts import TransactionReceipt, without_notices
from twinledger.client.records.rules import RuleFirings
from twinledger.client.records.twins import Twin
from twinledger.client.sending.packing import Cost, Room
from twinledger.client.sending.sender import receipt_of
from twinledger.exchange.records import Position, Refusal
from twinledger.ledger.errors import Code, LedgerError
from twinledger.ledger.escapes import path_name, twin_name
from twinledger.ledger.limits import HOUR_US, Limits

_IN_FLIGHT: Final = range(2, 17)
"""The number grows while answers are quick. A late answer makes the client ask a second node, and
that would slow a busy ledger down further."""
_GROUP_MAX: Final = 4
"""The most operations that create one twin with relationships."""
_LIFETIMES_SECONDS: Final = (20, 60, 240)
"""A run after a crash may have to wait for an expiry, so the first attempt lives briefly."""
_REJECTIONS_MAX: Final = 500
"""Every rejected transaction stays in a block."""


_Transaction = Sequence[Write | SampleWrite]


def operations_of(writes: _Transaction) -> list[Operation]:
    """Returns the operations of a transaction. Neighbouring batches of one twin share one."""
    operations = []
    for twins, group in groupby(writes, lambda each: each.twins):
        batches = []
        for each in group:
            if isinstance(each, SampleWrite):
                batches.append(each.batch)
            else:
                operations += [Operation.FromString(each.removal)] if each.removal else []
                operations.append(each.message())
        if batches:
            operations.append(Operation())
            operations[-1].record.twin_id = twins[0]
            operations[-1].record.batches.extend(batches)
    return operations


def transactions_of(writes: Iterable[Write], limits: Limits) -> Iterator[Sequence[Write]]:
    """Packs writes into transactions."""
    items = ((str(number), each.cost, each) for number, each in enumerate(writes))
    return Room.of(limits, per_block=PER_BLOCK).pack(items)


def planned_transactions(comparison: Comparison) -> Iterator[list[Operation]]:
    """Yields the transactions that rules will see, in an order that `Importer` could send."""
    packer = SamplePacker(comparison.staging, comparison.limits)
    for stage, writes in comparison.stages:
        yield from ([each.message()] for each in writes)
        if stage != PRESENT:
            yield from map(operations_of, packer._replace(stage=stage).transactions(in_turns=True))
    yield from ([each.message()] for each in (*comparison.creations, *comparison.changes))
    yield from map(operations_of, packer.transactions(in_turns=True))
    for twin_id, series, changes in comparison.corrections.groups():
        for _, of_hour in groupby(changes, lambda each: each.time_us // HOUR_US):
            yield [correct_samples(twin_id, series, [*of_hour], comparison.corrections.reason)]


class Delivery:
    """The transactions of one run."""

    def __init__(
        self,
        session: Session,
        writer: Writer,
        journal: Journal,
        packer: SamplePacker,
        note: Callable[[int], None],
        timeout_seconds: float | None,
        *,
        skips_rejections: bool,
    ) -> None:
        self._session = session
        self._writer = writer
        self._journal = journal
        self._packer = packer
        self._divider = Divider()
        self._note = note
        self._timeout_seconds = timeout_seconds
        self._skips_rejections = skips_rejections
        self._recorded = Counter[str]()
        self._firings = Counter[str]()
        self._transactions = self._height = self._rejection_count = 0
        self._existing: set[str] = set()
        self._window = _IN_FLIGHT[0]
        self._rejections = Problems()
        self._causes: dict[Hashable, str] = {}
        """Why nothing more is sent for a twin whose creation failed, or for a twin and series."""

    @property
    def result(self) -> ImportResult:
        """The result so far."""
        counts = ImportCounts(**self._recorded)
        firings = tuple(RuleFirings(*each) for each in sorted(self._firings.items()))
        rejections = self._rejections.grouped()
        return ImportResult(counts, self._transactions, self._height, rejections, firings)

    def _note_receipt(self, receipt: TransactionReceipt) -> None:
        self._transactions += 1
        self._height = max(self._height, receipt.height)
        fired = (each for each in without_notices(receipt) if not (each.failed or each.related_id))
        self._firings.update(each.rule for each in fired)

    def note_corrected(self, count: int, receipts: Sequence[TransactionReceipt]) -> None:
        """Counts the samples of a correction, which took these transactions."""
        self._recorded["corrections"] += count
        for each in receipts:
            self._note_receipt(each)
        self._note(count)

    async def send_stages(self, comparison: Comparison) -> None:
        """Leads twins to their present models, with the samples of each earlier one."""
        for stage, writes in comparison.stages:
            migrated = {each.message().migrate_twin.twin_id for each in writes}
            twins = await self._read(it for it in migrated if it and it not in self._causes)
            steps = (completed(it, twins.get(it.twins[0]), comparison) for it in writes)
            await self.send(transactions_of(steps, comparison.limits))
            if stage != PRESENT:
                packer = self._packer._replace(stage=stage)
                await self.send(packer.transactions(in_turns=True), by_twin=True)

    async def send_graph(self, comparison: Comparison) -> None:
        """Sends the new twins, and then the updates and the remaining relationships.

        A relationship whose target is known to exist goes into the transaction that creates its
        source. The nodes then write that twin's tree once instead of twice.
        """
        limits, waiting = comparison.limits, defaultdict[str, list[Write]](list)
        for change in comparison.changes:
            waiting[change.twins[0]].append(change)
        self._existing.update(comparison.existing)
        room, size = Room.of(limits, per_block=PER_BLOCK), min(_GROUP_MAX, limits.max_operations)

        def groups() -> Iterator[tuple[str, Cost, list[Write]]]:
            for creation in comparison.creations:
                group, cost, changes = [creation], creation.cost, waiting[creation.twins[0]]
                while changes and len(group) < size and changes[-1].kind == "relationships":
                    more = Cost(*map(add, cost, changes[-1].cost))
                    if changes[-1].twins[1] not in self._existing or room.share(more) > 1:
                        break
                    group, cost = [*group, changes.pop()], more
                yield creation.twins[0], cost, group

        packed = room._replace(operations=room.operations // size).pack(groups())
        await self.send([*chain.from_iterable(each)] for each in packed)
        await self.send(transactions_of(chain.from_iterable(waiting.values()), limits))
        pairs = room._replace(operations=max(room.operations // 2, 1))
        items = enumerate(comparison.replacements)
        await self.send(pairs.pack((str(number), each.cost, each) for number, each in items))

    async def send_samples(self, *, has_rules: bool) -> None:
        """Sends the samples."""
        await self.send(self._packer.transactions(in_turns=has_rules), by_twin=has_rules)

    async def send(
        self, transactions: Iterable[_Transaction], *, in_order: bool = False, by_twin: bool = False
    ) -> None:
        """Sends one phase. After a failure it lets those in flight end, and raises the first."""
        flying: dict[asyncio.Task[None], set[Hashable]] = {}
        try:
            for writes in transactions:
                hours: set[Hashable] = {it.twins for it in writes} if by_twin else _hours_of(writes)
                while len(flying) >= (1 if in_order else self._window) or any(
                    hours & each for each in flying.values()
                ):
                    await _next_outcome(flying)
                flying[asyncio.create_task(self._deliver(writes))] = hours
                await asyncio.sleep(0)  # it is sent while the next one is built
            while flying:
                await _next_outcome(flying)
        except LedgerError:
            if flying:
                await asyncio.wait(flying)
            raise
        finally:
            await cancel_and_wait(*flying)

    async def _deliver(self, writes: _Transaction) -> None:
        """Sends writes, and divides them if they are rejected, until the cause is alone."""
        if self._causes:
            writes = [each for each in writes if not self._is_dropped(each)]
        if not writes or await self._deliver_samples_in_parts(writes, None):
            return
        try:
            receipt = await self._commit(operations_of(writes))
        except Rejected as rejection:
            await self._deliver_rejected(writes, rejection)
            return
        self._divider.note_recorded({each.twins[0] for each in writes if each.kind == "samples"})
        self._note_receipt(receipt)
        for each in writes:
            self._recorded[each.kind] += each.number
            if each.kind == "twins":
                self._existing.add(each.twins[0])
        self._note(sum(each.number for each in writes))
        await self._writer.warn_after(receipt)

    async def _deliver_rejected(self, writes: _Transaction, rejection: Rejected) -> None:
        if rejection.code is Code.VALUE_IS_LATE and (rest := await self._timely(writes)) != writes:
            await self._deliver(rest)
            return
        is_costly = rejection.code is Code.RULE_TOO_COSTLY  # no fault of the data, if it is divided
        if not is_costly:
            self._count_rejection(writes, rejection)
        if await self._deliver_samples_in_parts(writes, rejection):
            return
        if len(writes) > 1 and not isinstance(writes[0], SampleWrite):
            await self._deliver(writes[: len(writes) // 2])
            await self._deliver(writes[len(writes) // 2 :])
            return
        if is_costly:
            self._count_rejection(writes, rejection)
        for each in writes:
            self._drop(each, rejection)

    def _count_rejection(self, writes: _Transaction, rejection: Rejected) -> None:
        """Raises a rejection, with the line of the sample that it names, unless it is skipped."""
        self._rejection_count += 1
        if not self._skips_rejections or self._rejection_count > _REJECTIONS_MAX:
            if position := refused_position(self._packer.staging, writes, rejection):
                rejection.detail += f" ({position})"
            raise rejection

    async def _deliver_samples_in_parts(
        self, writes: _Transaction, rejection: Rejected | None
    ) -> bool:
        """Returns False, and sends nothing, unless these are samples that are to be divided."""
        samples = samples_of([each for each in writes if isinstance(each, SampleWrite)])
        times = {series: each.times_us for series, each in samples.items()}
        if not times:
            return False
        parts = self._divider.after(times, rejection) if rejection else self._divider.before(times)
        for part in parts:
            for transaction in self._packer.divided(samples, part):
                await self._deliver(transaction)
        return bool(parts)

    async def _read(self, twin_ids: Iterable[str]) -> dict[str, Twin]:
        reads, twins = PlainReads(self._session), dict[str, Twin]()

        async def read(twin_id: str) -> None:
            twins[twin_id] = await reads.twin(twin_id, self._timeout_seconds)

        await for_each(twin_ids, read)
        return twins

    async def _timely(self, writes: _Transaction) -> _Transaction:
        """Leaves out all values that have become late, after one read of each updated twin."""
        twins = await self._read({each.twins[0] for each in writes if each.kind == "properties"})
        rest: list[Write | SampleWrite] = []
        for write in writes:
            if isinstance(write, SampleWrite) or not write.message().update_twin.unless_late:
                rest.append(write)
                continue
            kept, late = without_late(write, twins[write.twins[0]])
            rest += [kept if late else write] if kept else []
            for path in late:
                subject = f"{path_name(path)} of {twin_name(write.twins[0])}"
                self._leave_out(write._replace(number=1), LATE, subject)
        return rest

    def _drop(self, write: Write | SampleWrite, rejection: Rejected) -> None:
        cause = cause_of(rejection)
        self._leave_out(write, cause, rejection.detail)
        if write.kind == "twins":
            self._causes[write.twins[0]] = TWIN_REFUSED
        elif isinstance(write, SampleWrite) and rejection.code not in ABOUT_SAMPLES:
            self._causes[write.twins[0], write.batch.series] = cause

    def _is_dropped(self, write: Write | SampleWrite) -> bool:
        keys: list[Hashable] = [*write.twins]
        if isinstance(write, SampleWrite):
            keys.append((write.twins[0], write.batch.series))
        cause = next(filter(None, map(self._causes.get, keys)), "")
        if cause:
            self._leave_out(write, cause, "")
        return bool(cause)

    def _leave_out(self, write: Write | SampleWrite, cause: str, detail: str) -> None:
        if isinstance(write, SampleWrite) and write.number > 1:
            detail += f" ({write.number:,} samples of one hour, from this line on)"
        self._rejections.add(write.position, cause, detail.strip(), max(write.number, 1))
        refusal = Refusal(write.position, cause, detail.strip())
        self._packer.staging.spool.add_refusal(refusal, is_of_file=False)
        self._note(write.number)

    async def _commit(self, operations: Sequence[Operation]) -> TransactionReceipt:
        warn(await self._writer.planner.consequences(operations, self._timeout_seconds))
        *shorter, longest = _LIFETIMES_SECONDS
        for lifetime_seconds in shorter:
            try:
                return await self._attempt(operations, lifetime_seconds)
            except Expired:
                continue
        return await self._attempt(operations, longest)

    async def _attempt(self, operations: Sequence[Operation], lifetime: int) -> TransactionReceipt:
        transaction = await self._writer.sender.sign(operations, (), lifetime)
        self._journal.add(transaction)
        is_settled, sent_at = False, time.monotonic()
        try:
            status = await self._writer.sender.submit(
                transaction, timeout_seconds=self._timeout_seconds
            )
            is_settled = True
        except NoEffect as error:
            # One node's word is not enough to sign the same samples again.
            if isinstance(error, Expired):
                await asyncio.sleep((transaction.expires_at_us - self._session.time.now_us) / 1e6)
            is_settled = True
            raise
        finally:
            if is_settled or not transaction.deliveries.open:
                self._journal.remove(transaction)
        step = 1 if time.monotonic() - sent_at < LATE_SECONDS / 3 else -1
        if self._window + step in _IN_FLIGHT:
            self._window += step
        return receipt_of(status)


def refused_position(staging: Staging, writes: _Transaction, error: Rejected) -> Position | None:
    """Returns the line of the sample that a rule has rejected, if the error names its time."""
    twin_id, time_us = refused_row(error) or ("", 0)
    for each in writes:
        if isinstance(each, SampleWrite) and each.twins[0] == twin_id:
            own = each.samples
            if time_us in own.times_us and is_violation({(twin_id, each.batch.series): ()}, error):
                index = own.times_us.index(time_us)
                return Position(staging.files[own.files[index]], own.lines[index])
    return None


def incomplete(error: LedgerError, result: ImportResult) -> LedgerError:
    """Returns the error of a run that stopped."""
    detail = f"it recorded {result.recorded}, and stopped at {error.summary.removesuffix('.')}"
    if error.code is Code.TWIN_EXISTS:
        detail += ". Either it is new, or this identity may not read it, which an import requires"
    elif isinstance(error, Rejected):
        detail += ". With --skip-refused it leaves out what the ledger rejects"
    return LedgerError(Code.IMPORT_INCOMPLETE, detail)


async def _next_outcome(flying: dict[asyncio.Task[None], set[Hashable]]) -> None:
    done, _ = await asyncio.wait(flying, return_when=asyncio.FIRST_COMPLETED)
    task = done.pop()
    del flying[task]
    if task.cancelled() and flying:  # a command's first Ctrl-C stops only what is not yet sent
        await asyncio.wait(flying)
    task.result()


def _hours_of(writes: _Transaction) -> set[Hashable]:
    """Returns the hours at both ends of a transaction. Only those can be shared with another."""
    return {
        (each.twins, each.batch.times_us[0] // HOUR_US)
        for each in (writes[0], writes[-1])
        if isinstance(each, SampleWrite)
    }
