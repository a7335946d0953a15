"""Sends an import's transactions, several at a time.

The ledger may order transactions that are in flight together in any way. So a phase ends before the
next begins, and a transaction waits for those that add to the same hour of a series, whose digest
depends on the order. On a ledger with rules it waits for all of the same twin. Otherwise they would
take the samples that it overtook as late.
"""

import asyncio
import time
from collections import Counter, defaultdict, deque
from collections.abc import Callable, Hashable, Iterable, Iterator, Sequence
from itertools import chain, groupby
from operator import add
from typing import Final

from twinledger.bulk.importing.comparison import Comparison, Write
from twinledger.bulk.importing.findings import TWIN_REFUSED, Problems, cause_of
from twinledger.bulk.importing.journal import Journal
from twinledger.bulk.importing.plan import ImportCounts, ImportResult
from twinledger.bulk.importing.route_steps import complete_migration
from twinledger.bulk.importing.routes import PRESENT
from twinledger.bulk.importing.sample_writes import PER_BLOCK, SamplePacker, position_of
from twinledger.bulk.records import Position, Refusal
from twinledger.client.connection.attempts import LATE_SECONDS
from twinledger.client.connection.failures import Expired, Rejected
from twinledger.client.delivery import loads
from twinledger.client.delivery.courier import Courier
from twinledger.client.delivery.dividing import ABOUT_SAMPLES, is_violation, refused_row
from twinledger.client.delivery.journal import commit
from twinledger.client.delivery.loads import (
    Batch,
    Change,
    Load,
    Run,
    hour_of,
    times_of,
)
from twinledger.client.delivery.private.committing import require_sure
from twinledger.client.delivery.private.courier import PrivateCourier
from twinledger.client.operations import Operation, correct_samples
from twinledger.client.plans.plan import WritePlan
from twinledger.client.plans.writer import Writer
from twinledger.client.reading.plain_reads import PlainReads
from twinledger.client.records.receipts import TransactionReceipt, Wait
from twinledger.client.records.rules import RuleFirings
from twinledger.client.sending import write_terms
from twinledger.client.sending.packing import Cost, Room
from twinledger.client.sending.sender import receipt_of
from twinledger.client.sending.transactions import SignedTransaction
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.escapes import path_name, twin_name
from twinledger.core.ledger.limits import HOUR_US, Limits
from twinledger.system.rpc import cancel_and_wait

_IN_FLIGHT: Final = range(2, 17)
"""The number grows while answers are quick. A late answer makes the client ask a second node, and
that would slow a busy ledger down further."""
_GROUP_MAX: Final = 4
"""The most operations that create one twin with relationships."""
_LIFETIMES_SECONDS: Final = (20, 60, 240)
"""A run after a crash may have to wait for an expiry, so the first attempt lives briefly."""
_REJECTIONS_MAX: Final = 500
"""Every rejected transaction stays in a block."""
_TICK_SECONDS: Final = 0.05
"""More than a timer can be early."""
_LATE: Final = "the property got a newer value during the import, which stays"


_Transaction = Sequence[Write | Batch]


def operations_of(writes: _Transaction) -> list[Operation]:
    """Returns the operations of a transaction."""
    return loads.operations_of(map(_piece, writes))


def _piece(write: Write | Batch) -> Batch | Change:
    if isinstance(write, Batch):
        return write
    removals = [Operation.FromString(write.removal)] if write.removal else []
    return Change([*removals, write.message()], write)


def transactions_of(writes: Iterable[Write], limits: Limits) -> Iterator[Sequence[Write]]:
    """Packs writes into transactions."""
    items = ((str(number), write.cost, write) for number, write in enumerate(writes))
    return Room.of(limits, per_block=PER_BLOCK).pack(items)


def planned_transactions(comparison: Comparison) -> Iterator[list[Operation]]:
    """Yields the transactions that rules will see, in an order that `Importer` could send."""
    packer = SamplePacker(comparison.staging, comparison.limits)
    yield from ([write.message()] for write in comparison.firsts)
    for stage, writes in comparison.stages:
        yield from ([write.message()] for write in writes)
        if stage != PRESENT:
            yield from map(operations_of, packer._replace(stage=stage).transactions(in_turns=True))
    yield from ([write.message()] for write in (*comparison.creations, *comparison.changes))
    yield from map(operations_of, packer.transactions(in_turns=True))
    for twin_id, series, changes in comparison.corrections.groups():
        if (twin_id, series) in comparison.staging.private:
            continue
        for _, of_hour in groupby(changes, lambda change: change.time_us // HOUR_US):
            yield [correct_samples(twin_id, series, [*of_hour], comparison.corrections.reason)]


class Delivery(Courier):
    """The transactions of one run."""

    _per_block = PER_BLOCK

    def __init__(
        self,
        writer: Writer,
        journal: Journal,
        packer: SamplePacker,
        note: Callable[[int], None],
        timeout_seconds: float | None,
        *,
        skips_rejections: bool,
    ) -> None:
        super().__init__(timeout_seconds)
        self._writer = writer
        self._journal = journal
        self._packer = packer
        self._note = note
        self._skips_rejections = skips_rejections
        self._recorded = Counter[str]()
        self._firings = Counter[str]()
        self._left_out = Counter[str]()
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
        firings = tuple(
            RuleFirings(rule, count, left_out=self._left_out[rule])
            for rule, count in sorted(self._firings.items())
        )
        rejections = self._rejections.grouped()
        return ImportResult(counts, self._transactions, self._height, rejections, firings)

    def _note_receipt(self, receipt: TransactionReceipt) -> None:
        self._transactions += 1
        self._height = max(self._height, receipt.height)
        fired = (
            notice
            for notice in receipt.firings_without_notices
            if not (notice.failed or notice.related_id)
        )
        self._firings.update(firing.rule for firing in fired)
        self._left_out.update(firing.rule for firing in receipt.firings if firing.has_left_out)

    def note_recorded(self, kind: str, count: int, receipts: Sequence[TransactionReceipt]) -> None:
        """Adds to a field of `ImportCounts` what others have sent, in these transactions."""
        self._recorded[kind] += count
        for receipt in receipts:
            self._note_receipt(receipt)
        self._note(count)

    def leaves_out_twin(self, twin_id: str, position: Position) -> bool:
        """Returns whether a twin's creation has failed. If so, it counts one item as left out."""
        if cause := self._causes.get(twin_id):  # it may be another's twin
            self._rejections.add(position, cause, "")
            self._packer.staging.spool.add_refusal(Refusal(position, cause), is_of_file=False)
            self._note(1)
        return bool(cause)

    async def send_stages(self, comparison: Comparison) -> None:
        """Leads twins to their present models, with the samples of each earlier one."""
        reads = PlainReads(self._writer.session)
        for stage, writes in comparison.stages:
            migrated = {write.message().migrate_twin.twin_id for write in writes}
            twins = await self._read(reads, migrated.difference([""], self._causes))
            steps = (
                complete_migration(write, twins.get(write.twins[0]), comparison) for write in writes
            )
            await self.send(transactions_of(steps, comparison.limits))
            if stage != PRESENT:
                packer = self._packer._replace(stage=stage)
                await self.send(packer.transactions(in_turns=True), by_twin=True)
                await self._send_private(packer)

    async def send_graph(self, comparison: Comparison) -> None:
        """Sends the new twins, and then the updates and the remaining relationships.

        A relationship whose target is known to exist goes into the transaction that creates its
        source. The nodes then write that twin's tree once instead of twice.
        """
        limits = comparison.limits
        waiting = defaultdict[str, list[Write]](list)
        for change in comparison.changes:
            waiting[change.twins[0]].append(change)
        self._existing.update(comparison.existing)
        room = Room.of(limits, per_block=PER_BLOCK)
        size = min(_GROUP_MAX, limits.max_operations)

        def groups() -> Iterator[tuple[str, Cost, list[Write]]]:
            for creation in comparison.creations:
                group = [creation]
                cost = creation.cost
                changes = waiting[creation.twins[0]]
                while changes and len(group) < size and changes[-1].kind == "relationships":
                    more = Cost(*map(add, cost, changes[-1].cost, strict=False))
                    if changes[-1].twins[1] not in self._existing or room.share(more) > 1:
                        break
                    group = [*group, changes.pop()]
                    cost = more
                yield creation.twins[0], cost, group

        grouped = room._replace(operations=room.operations // size).pack(groups())
        await self.send([*chain.from_iterable(group)] for group in grouped)
        await self.send(transactions_of(chain.from_iterable(waiting.values()), limits))
        pairs = room._replace(operations=max(room.operations // 2, 1))
        items = enumerate(comparison.replacements)
        await self.send(pairs.pack((str(number), write.cost, write) for number, write in items))

    async def send_samples(self, *, has_rules: bool) -> None:
        """Sends the samples."""
        await self.send(self._packer.transactions(in_turns=has_rules), by_twin=has_rules)
        await self._send_private(self._packer)

    async def _send_private(self, packer: SamplePacker) -> None:
        for days in {packer.staging.series[key].keep_days for key in packer.staging.private}:
            await self._send_kept(packer, days)

    async def _send_kept(self, packer: SamplePacker, days: int | None) -> None:
        staging = packer.staging
        is_strict = not self._skips_rejections
        privacy = staging.privacy._replace(keep_days=days)
        courier = PrivateCourier(
            self._writer,
            privacy,
            self._timeout_seconds,
            seen_height=staging.seen_height,
            is_strict=is_strict,
        )
        for runs in packer.private_flushes(days):
            for run in runs:
                if cause := self._causes.get(run.twin_id):  # it may be another's twin
                    self._leave_out_run(run, cause, "")
                else:
                    courier.runs.append(run)
            await courier.read_terms(write_terms.by_twin({run[:2] for run in courier.runs}))
            await courier.prepare()
            await courier.deliver(self._commit_segment)
            for run, error in courier.refused:
                self._leave_out_run(run, cause_of(error), error.detail)
            courier.refused.clear()

    async def _commit_segment(
        self, runs: Sequence[Run], plan: WritePlan, lifetimes: Iterator[float]
    ) -> None:
        clock = self._writer.session.time
        end_us = clock.now_us + next(lifetimes) * 1e6
        brief = (min(lifetime, (end_us - clock.now_us) / 1e6) for lifetime in _LIFETIMES_SECONDS)
        remaining = (lifetime for lifetime in brief if lifetime > 0)
        receipt = await commit(
            self._writer, plan, self._journal, self._submit, self._timeout_seconds, remaining
        )
        self._note_receipt(receipt)
        self._recorded["samples"] += (count := sum(len(run.samples) for run in runs))
        self._note(count)

    def _leave_out_run(self, run: Run, cause: str, detail: str) -> None:
        position = Position(*run.sources[0])
        self._rejections.add(position, cause, detail, len(run.samples))
        self._packer.staging.spool.add_refusal(Refusal(position, cause, detail), is_of_file=False)
        self._note(len(run.samples))

    async def send(
        self, transactions: Iterable[_Transaction], *, in_order: bool = False, by_twin: bool = False
    ) -> None:
        """Sends one phase. After a failure it lets those in flight end, and raises the first."""
        flying: dict[asyncio.Task[None], set[Hashable]] = {}
        try:
            for writes in transactions:
                parts = _ordered_parts(writes, by_twin)
                queue = deque[Load]([[*map(_piece, writes)]])
                while len(flying) >= (1 if in_order else self._window) or any(
                    parts & in_flight for in_flight in flying.values()
                ):
                    await _next_outcome(flying)
                flying[asyncio.create_task(self._deliver(queue))] = parts
                await asyncio.sleep(0)  # it is sent while the next one is built
            while flying:
                await _next_outcome(flying)
        except LedgerError:
            if flying:
                await asyncio.wait(flying)
            raise
        finally:
            await cancel_and_wait(*flying)

    async def _screen(self, load: Load) -> Load:
        return [write for write in load if not self._is_dropped(write)] if self._causes else load

    async def _plan(self, load: Load) -> WritePlan:
        return WritePlan(tuple(loads.operations_of(load)))  # the comparison has fitted each value

    async def _send(
        self, load: Load, plan: WritePlan, _doubt: Rejected | None
    ) -> TransactionReceipt:
        receipt = await commit(
            self._writer,
            plan,
            self._journal,
            self._submit,
            self._timeout_seconds,
            _LIFETIMES_SECONDS,
        )
        self._note_receipt(receipt)
        for write in load:
            self._recorded["samples" if isinstance(write, Batch) else write.source.kind] += _count(
                write
            )
            if isinstance(write, Change) and write.source.kind == "twins":
                self._existing.add(write.source.twins[0])
        self._note(sum(map(_count, load)))
        return receipt

    async def _submit(self, transaction: SignedTransaction) -> TransactionReceipt:
        sent_at = time.monotonic()
        clock = self._writer.session.time
        try:
            status = await self._writer.relay(transaction, Wait.COMMITTED, self._timeout_seconds)
        except Expired:  # it stays in the journal until this client's own clock agrees
            await asyncio.sleep((transaction.expires_at_us - clock.now_us) / 1e6 + _TICK_SECONDS)
            raise
        except Rejected as rejection:
            await require_sure(self._writer, transaction, rejection, self._timeout_seconds)
            raise
        step = 1 if time.monotonic() - sent_at < LATE_SECONDS / 3 else -1
        if self._window + step in _IN_FLIGHT:
            self._window += step
        return receipt_of(status)

    def _tolerate(self, load: Load, rejection: Rejected) -> None:
        """Raises a rejection, with the line of the sample that it names, unless it is skipped."""
        self._rejection_count += 1
        if not self._skips_rejections or self._rejection_count > _REJECTIONS_MAX:
            if position := refused_position(load, rejection):
                rejection.detail += f" ({position})"
            raise rejection

    async def _give_up(self, load: Load, rejection: Rejected) -> None:
        cause = cause_of(rejection)
        for write in load:
            self._leave_out(write, cause, rejection.detail, _count(write))
            if isinstance(write, Change) and write.source.kind == "twins":
                self._causes[write.source.twins[0]] = TWIN_REFUSED
            elif isinstance(write, Batch) and rejection.code not in ABOUT_SAMPLES:
                self._causes[write.twin_id, write.series] = cause

    async def _note_late(self, late: Sequence[tuple[Change, str]]) -> None:
        for change, path in late:
            subject = f"{path_name(path)} of {twin_name(change.source.twins[0])}"
            self._leave_out(change, _LATE, subject, 1)

    def _is_dropped(self, piece: Batch | Change) -> bool:
        keys = piece.source.twins if isinstance(piece, Change) else (piece.twin_id, piece[:2])
        cause = next(filter(None, map(self._causes.get, keys)), "")
        if cause:
            self._leave_out(piece, cause, "", _count(piece))
        return bool(cause)

    def _leave_out(self, piece: Batch | Change, cause: str, detail: str, count: int) -> None:
        if isinstance(piece, Batch) and count > 1:
            detail += f" ({count:,} samples of one hour, from this line on)"
        position = position_of(piece if isinstance(piece, Batch) else piece.source)
        self._rejections.add(position, cause, detail.strip(), max(count, 1))
        refusal = Refusal(position, cause, detail.strip())
        self._packer.staging.spool.add_refusal(refusal, is_of_file=False)
        self._note(count)


def _count(piece: Batch | Change) -> int:
    """Returns how much it adds to `ImportCounts`."""
    if isinstance(piece, Batch):
        return len(piece.samples)
    return max(int(piece.source.number) - piece.late_count, 0)


def refused_position(writes: _Transaction | Load, error: Rejected) -> Position | None:
    """Returns the line of the sample that a rule has rejected, if the error names its time."""
    twin_id, time_us = refused_row(error) or ("", 0)
    for write in writes:
        if isinstance(write, Batch) and write.twin_id == twin_id:
            times_us = write.samples.times_us
            if time_us in times_us and is_violation(times_of([write]), error):
                return Position(*write.sources[times_us.index(time_us)])
    return None


def incomplete(error: LedgerError, result: ImportResult) -> LedgerError:
    """Returns the error of a run that stopped."""
    detail = f"it recorded {result.recorded}, and stopped at {error.summary.removesuffix('.')}"
    if error.code is Code.TWIN_EXISTS:
        detail += ". Either it is new, or this identity may not read it, which an import requires"
    elif error.code is Code.BAD_READERS and not isinstance(error, Rejected):
        detail += ". With --skip-refused it leaves out such samples"
        return LedgerError(
            Code.IMPORT_INCOMPLETE,
            detail,
            fields={"options": "skip_refused"},
            next_step=error.next_step,
        )
    elif isinstance(error, Rejected):
        detail += ". With --skip-refused it leaves out what the ledger rejects"
        return LedgerError(Code.IMPORT_INCOMPLETE, detail, fields={"options": "skip_refused"})
    return LedgerError(Code.IMPORT_INCOMPLETE, detail)


async def _next_outcome(flying: dict[asyncio.Task[None], set[Hashable]]) -> None:
    done, _ = await asyncio.wait(flying, return_when=asyncio.FIRST_COMPLETED)
    task = done.pop()
    del flying[task]
    if task.cancelled() and flying:  # a command's first Ctrl-C stops only what is not yet sent
        await asyncio.wait(flying)
    task.result()


def _ordered_parts(writes: _Transaction, by_twin: bool) -> set[Hashable]:
    """Returns its samples' twins, or else the hours at both ends, which alone another can share."""
    if by_twin:
        return {write.twin_id for write in writes if isinstance(write, Batch)}
    return {
        (write.twin_id, hour_of(write))
        for write in (writes[0], writes[-1])
        if isinstance(write, Batch)
    }
