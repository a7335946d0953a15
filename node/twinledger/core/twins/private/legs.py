"""The reader `custodian`: a series gets one binding for each leg of its twin's custody.

A binding's `readers` always name members, so nodes, mirrors and proofs need not know of custody.
Its `named` readers still have the word `custodian`, and the next leg is made from them.

A hand-over is never refused for lack of room. The series then goes on without any custodian.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from dataclasses import replace
from typing import Final

from twinledger.core.consortium.operations.context import Context
from twinledger.core.ledger.content.reference import READERS_MAX
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.names import MemberName
from twinledger.core.ledger.state import StateDraft, StateView
from twinledger.core.twins import custody, tallies
from twinledger.core.twins.access_rules import CUSTODIAN
from twinledger.core.twins.custody import CustodyEntry, CustodyKind
from twinledger.core.twins.private import bindings, changing
from twinledger.core.twins.private.bindings import PrivateSeries, PrivateTwin, SeriesBinding
from twinledger.core.twins.private.collections import Change, Collection, is_custodian
from twinledger.core.twins.records import TwinRecord

PAST_MAX: Final = 32
"""The entries that a new binding looks back, and the legs that an unsharing keeps open."""
BINDINGS_MAX: Final = 192
_COLLECTIONS_MAX: Final = 48
_BYTES_MAX: Final = 768 << 10
"""Hand-overs fill three quarters of a series and of a twin. The rest is for the owner."""
_ALL_COLLECTIONS_MAX: Final = 128
_LEG_WORK: Final = 400
"""The cost of reading an entry, and of a leg with a new collection."""
_READER_WORK: Final = 10
LEGS_WORK_MAX: Final = PAST_MAX * (_LEG_WORK + _READER_WORK * READERS_MAX)


def resolved(named: Iterable[str], owner: str, custodian: str) -> tuple[str, ...]:
    """Returns the readers of one custodian's leg. The owner has only those that name it."""
    readers = set[str]()
    for reader in named:
        if not is_custodian(reader):
            readers.add(reader)
        elif custodian != owner:
            readers.add(f"member:{custodian}{reader.removeprefix(CUSTODIAN)}")
    return tuple(sorted(readers))


def legs_left(series: PrivateSeries, all_series: Iterable[PrivateSeries]) -> int | None:
    """Returns how many more custodians are sure to get a leg; None if the readers name none."""
    if series.current is None or not series.current.named:
        return None
    collections = {
        binding.collection
        for private_series in all_series
        for binding in private_series.bindings
        if not binding.sold
    }
    return max(min(BINDINGS_MAX - len(series.bindings), _COLLECTIONS_MAX - len(collections)), 0)


def _leg(binding: SeriesBinding, custodian: str) -> SeriesBinding:
    return replace(
        binding, readers=resolved(binding.named, binding.owner, custodian), custodian=custodian
    )


def legs_of(
    state: StateView, twin: TwinRecord, new: SeriesBinding, context: Context
) -> list[SeriesBinding]:
    """Returns a new binding, cut at each hand-over in its period if its readers name the custodian.

    Raises:
        LedgerError: TOO_MANY_SERIES if the period has too many hand-overs.
    """
    if not any(map(is_custodian, new.readers)):
        return [new]
    record = custody.find_custody(state, twin.twin_id)
    rest = replace(new, named=new.readers)
    last, custodian = (0, twin.owner) if record is None else (record.entries, record.custodian)
    later = list[SeriesBinding]()
    for number in range(last, 0, -1):
        (entry,) = custody.load_entries(state, twin.twin_id, [number])
        if entry.since_us <= new.from_us:
            break
        if last - number == PAST_MAX:
            detail = (
                f"{twin.twin_id} has over {PAST_MAX} hand-overs and reports in the period of the"
                " new readers; first make the series private without the reader custodian, and"
                " then share it with custodian, which counts from then on"
            )
            raise LedgerError(Code.TOO_MANY_SERIES, detail)
        context.budget.charge(_LEG_WORK + _READER_WORK * len(new.readers))
        if not entry.kind.is_report and entry.since_us < rest.to_us:
            later.append(_leg(replace(rest, from_us=entry.since_us), custodian))
            rest = replace(rest, to_us=entry.since_us, ended=context.height)
        custodian = entry.giver
    return [_leg(rest, custodian), *reversed(later)]


def unshared(
    binding: SeriesBinding, lost: frozenset[str]
) -> tuple[tuple[str, ...], frozenset[str]]:
    """Returns a binding's `named` readers without `lost`, and the present readers that it loses."""
    named = tuple([reader for reader in binding.named if reader not in lost])
    before, after = (
        resolved(readers, binding.owner, binding.custodian) for readers in (binding.named, named)
    )
    gone = lost.union({*before} - {*after}).intersection(binding.present_readers)
    return named if any(map(is_custodian, named)) else (), gone


def losses(binding: SeriesBinding, lost: frozenset[str]) -> Iterator[tuple[tuple[str, ...], ...]]:
    """Yields each list of a binding's readers that an unsharing shortens, before and after it."""
    for before, gone in (
        (binding.present_readers, unshared(binding, lost)[1]),
        (binding.named, lost),
    ):
        if not binding.erased and not gone.isdisjoint(before):
            yield before, tuple([reader for reader in before if reader not in gone])


def hand_over_series(
    state: StateDraft, twin: TwinRecord, entry: CustodyEntry, context: Context
) -> None:
    """Does as `changing.keep_terms` for a hand-over, and gives the receiver the time from then."""
    if not tallies.private_bytes(state, twin.twin_id):
        return
    private = changing.with_kept_terms(state, twin, context, rewrites_series=True)
    cutting = _LegCutter(state, twin.twin_id, private, entry, context)
    for series in bindings.private_series_of(state, twin.twin_id):
        cutting.cut(series)
    if not context.rebuilding:
        change = Change(context.height, private.number, False)
        changing.note_in_collections(state, sorted(cutting.sold - {*private.collections}), change)
    private = replace(private, collections=tuple(cutting.listed))
    changing.store_twin(state, twin.twin_id, private, context)


class _LegCutter:
    """One hand-over's changes to the series of a twin.

    Attributes:
        listed: The twin's collections.
        sold: The collections of former owners' bindings that it has changed.
    """

    def __init__(
        self,
        state: StateDraft,
        twin_id: str,
        private: PrivateTwin,
        entry: CustodyEntry,
        context: Context,
    ) -> None:
        self._state = state
        self._twin_id = twin_id
        self._entry = entry
        self._context = context
        self._size_max = private.sold_size + _BYTES_MAX
        self.listed = [*private.collections]
        self.sold = set[str]()

    def cut(self, series: PrivateSeries) -> None:
        """Cuts each binding that would give the giver a sample from after the hand-over."""
        after = [*series.bindings]
        has_room = tallies.private_bytes(self._state, self._twin_id) <= self._size_max
        for position, old_binding in enumerate(series.bindings):
            if (
                not old_binding.named
                or old_binding.closed
                or old_binding.to_us <= max(old_binding.from_us, self._entry.since_us)
            ):
                continue
            # Without the custodian's signature, a buyer could take the leg.
            if old_binding.sold and not self._is_signed_by(old_binding.custodian):
                continue
            after[position], parts = self._parts(old_binding, self._entry.receiver)
            if not (has_room and self._fits(after, parts, BINDINGS_MAX, _COLLECTIONS_MAX)):
                readers = resolved(old_binding.named, old_binding.owner, old_binding.owner)
                plain = replace(parts[-1], readers=readers, named=(), custodian="")
                parts = [replace(plain, from_us=parts[0].from_us)]
            if self._fits(after, parts, changing.SOLD_BINDINGS_MAX, _ALL_COLLECTIONS_MAX):
                after += parts
                self._use(parts[-1])
            if old_binding.sold:
                self.sold.add(old_binding.collection)
        if after != [*series.bindings]:
            changed = PrivateSeries(series.name, series.number, tuple(after), self._entry.origin)
            changing.store_series(self._state, self._twin_id, changed, self._context)

    def _is_signed_by(self, giver: str) -> bool:
        return self._entry.kind is CustodyKind.HAND_OVER and self._entry.giver == giver

    def _parts(
        self, binding: SeriesBinding, receiver: MemberName
    ) -> tuple[SeriesBinding, list[SeriesBinding]]:
        """Returns what becomes of a binding, and those that take its samples from now on."""
        height = self._context.height
        cut_us = max(binding.from_us, self._entry.since_us)
        tail = _leg(replace(binding, from_us=cut_us, begun=height, handed_us=0), receiver)
        if not binding.ended:
            return replace(binding, to_us=cut_us, ended=height, handed_us=self._context.time_us), [
                tail
            ]
        # Moving its end again would change which of its segments count.
        head = replace(binding, to_us=cut_us, begun=height, handed_us=binding.to_us)
        return replace(binding, closed=height), [head, tail] if binding.from_us < cut_us else [tail]

    def _fits(
        self, before: list[SeriesBinding], parts: list[SeriesBinding], most: int, collections: int
    ) -> bool:
        is_new = not parts[-1].sold and parts[-1].collection not in self.listed
        return len(before) + len(parts) <= most and not (is_new and len(self.listed) >= collections)

    def _use(self, binding: SeriesBinding) -> None:
        if not binding.sold and binding.collection not in self.listed:
            self.listed.append(binding.collection)
        if not self._context.rebuilding:
            changing.add_collection(
                self._state, Collection(binding.owner, binding.readers, binding.keep_days)
            )
