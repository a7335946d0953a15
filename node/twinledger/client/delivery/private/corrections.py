"""Sends corrections of private samples. The caller has found the samples that they change."""

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import replace
from itertools import groupby
from typing import Any, Final

from twinledger.client.delivery.private.choosing import ERASED, Fault, refusal_of
from twinledger.client.delivery.private.committing import (
    ATTEMPTS_MAX,
    commit_parcels,
    submit_surely,
)
from twinledger.client.delivery.private.sorting import Parcel, error_of, stored_value
from twinledger.client.plans.plan import WritePlan
from twinledger.client.plans.writer import Writer
from twinledger.client.records.receipts import TransactionReceipt
from twinledger.client.samples import sample_of
from twinledger.client.sending.guards import check_values
from twinledger.client.sending.write_terms import Binding, KnownTerms, SeriesTerms
from twinledger.client.wire import to_message
from twinledger.core.consortium.operations.kind import read_reason
from twinledger.core.ledger.canonical import Timestamp, encode
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.limits import DAY_US, HOUR_US
from twinledger.core.ledger.values import from_wire
from twinledger.core.segments.leaves import Leaf, correction_note
from twinledger.core.twins.numbers import double_if_equal
from twinledger.core.twins.private.collections import first_kept_day
from twinledger.core.twins.private.keys import HOURS, KeyParts, split_key
from twinledger.core.twins.series.corrections import SampleChange
from twinledger.core.twins.series.totals import sample_bytes
from twinledger.system.credentials.identity import Identity

_NOTE_BYTES_MAX: Final = 8 << 20


async def send_corrections(
    writer: Writer,
    twin_id: str,
    series: str,
    changes: Iterable[tuple[int, SampleChange]],
    reason: str,
    authors: Sequence[Identity] = (),
    timeout_seconds: float | None = None,
    *,
    dry_run: bool = False,
) -> list[TransactionReceipt]:
    """Checks all changes, and commits a segment for each day. Each comes with its sample's slot."""
    read_reason(reason, is_required=True)
    own = writer.session.identity
    others = writer.co_authors(authors)
    signers = [*filter(None, [own]), *(author for author in authors if author.name in others)]
    known = KnownTerms(
        writer.session, timeout_seconds, [*others, *writer.sender.co_authors], corrects=True
    )
    left = sorted(changes, key=_day_binding_and_hour)
    receipts: list[TransactionReceipt] = []

    async def send(plan: WritePlan, lifetimes: Iterator[float]) -> None:
        transaction = await writer.sender.sign(plan.operations, signers, next(lifetimes))
        receipts.append(await submit_surely(writer, timeout_seconds, transaction))

    for _ in range(ATTEMPTS_MAX):
        await known.refresh({twin_id: [series]})
        notes = []
        for slot, change in left:
            target = _target(known.twins[twin_id].series[series], slot, change, known.time_us)
            if isinstance(target, Fault):
                raise error_of(target, twin_id, series)
            fitted = await _fitted(writer, target, series, change)
            notes.append((target, correction_note(fitted, reason)))
        if dry_run:
            return receipts
        for parcel in _parcels(known, twin_id, series, notes):
            if not await commit_parcels(writer, [parcel], send, 0, timeout_seconds):
                break
            del left[: sum(len(leaf.notes) for leaf in parcel.leaves)]
        else:
            return receipts
    raise LedgerError(Code.COLLECTION_CHANGED, f"{twin_id} keeps changing")


def _target(terms: SeriesTerms, slot: int, change: SampleChange, now_us: int) -> Binding | Fault:
    """Returns the binding of a slot, or the successor that an unsharing has given it."""
    first, *later = terms.bindings[split_key(slot).binding :] or [None]
    if first is None:
        return Fault(Code.SERIES_NOT_BOUND)
    if first.erased or change.time_us < first_kept_day(first.keep_days, now_us) * DAY_US:
        return ERASED
    for binding in (first, *later):
        if binding and binding.from_us == first.from_us and not binding.closed:
            return refusal_of(binding) if binding.refusal else binding
    return Fault(Code.SERIES_NOT_BOUND)


async def _fitted(
    writer: Writer, binding: Binding, series: str, change: SampleChange
) -> SampleChange:
    if change.withdrawn:
        return change
    _, new = sample_of(Timestamp(writer.session.time.now_us), change.new)
    check_values({series: from_wire(to_message(new), writer.session.limits)})
    if model := await writer.planner.models.get(binding.model):
        new = stored_value(model, series, new)
    elif type(new) is int and type(change.old) is float:
        new = double_if_equal(new)
    if sample_bytes(0, new) == sample_bytes(0, change.old):
        raise LedgerError(Code.BAD_REQUEST, f"a correction of {series} changes nothing")
    return replace(change, new=new)


def _parcels(
    known: KnownTerms, twin_id: str, series: str, notes: list[tuple[Binding, list[Any]]]
) -> Iterator[Parcel]:
    """Yields parcels, each with the next few notes."""
    twin = known.twins[twin_id]
    for (binding, day), alike in groupby(notes, _binding_and_day):
        slot = KeyParts(twin.number, twin.series[series].number, binding.number).key
        parts = [dict[int, Leaf]()]
        size = 0
        for _, note in alike:
            if size > _NOTE_BYTES_MAX:
                parts = [*parts, {}]
                size = 0
            key = slot | note[0] // HOUR_US % HOURS
            size = size + len(encode(note))
            parts[-1].setdefault(key, Leaf(key)).notes.append(note)
        for part in parts:
            yield Parcel(
                binding, day, known.height, twin.until_us, [part[key] for key in sorted(part)]
            )


def _day_binding_and_hour(located: tuple[int, SampleChange]) -> tuple[int, int, int]:
    binding_number, change = located
    return change.time_us // DAY_US, binding_number, change.time_us // HOUR_US


def _binding_and_day(bound_note: tuple[Binding, list[Any]]) -> tuple[Binding, int]:
    binding, (time_us, *_) = bound_note
    return binding, time_us // DAY_US
