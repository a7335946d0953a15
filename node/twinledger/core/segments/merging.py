"""Puts the leaves of many segments together: into a seal, or into the samples of an hour."""

from __future__ import annotations

import heapq
from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator
from itertools import groupby, zip_longest
from operator import attrgetter
from typing import Any, NamedTuple

from twinledger.core.segments.leaves import Figures, Leaf, Omission, SealedCorrection
from twinledger.core.twins.private.days import SegmentEntry
from twinledger.core.twins.private.keys import DAY_PART, MISSING_KEY, OMITTED_PART, slot_of
from twinledger.core.twins.series.totals import sample_bytes

_key = attrgetter("key")


def as_sealed(leaf: Leaf, entry: SegmentEntry) -> Leaf:
    """Returns a segment's leaf that counts, in the form that it has in a seal."""
    notes = [[*note, entry.number, entry.details] for note in leaf.notes]
    return Leaf(leaf.key, leaf.times_us, leaf.values, [entry.number] * len(leaf.values), notes)


def merge_hours(leaves: Iterable[Leaf]) -> Iterator[Leaf]:
    """Yields one leaf for each key, given leaves in a seal's form, by key and then by segment."""
    for key, group in groupby(leaves, _key):
        merged = Leaf(key)
        for leaf in group:
            merged.times_us += leaf.times_us
            merged.values += leaf.values
            merged.segments += leaf.segments
            merged.notes += leaf.notes
        yield merged


def seal_leaves(hours: Iterable[Leaf], omissions: Iterable[Omission]) -> Iterator[Leaf]:
    """Yields all leaves of a seal, given the result of `merge_hours` and all that is left out."""
    notes = defaultdict[int, list[Any]](list)
    for omission in sorted(omissions):
        slot = slot_of(omission.first_key)
        is_of_one = slot == slot_of(omission.last_key)
        notes[slot | OMITTED_PART if is_of_one else MISSING_KEY].append(list(omission))
    omitted = [Leaf(key, notes=notes[key]) for key in sorted(notes)]
    leaves = iter(heapq.merge(_with_days(hours), omitted, key=_key))
    yield next(leaves, Leaf(MISSING_KEY))
    yield from leaves


def _with_days(hours: Iterable[Leaf]) -> Iterator[Leaf]:
    for slot, group in groupby(hours, lambda leaf: slot_of(leaf.key)):
        figures = []
        for leaf in group:
            figures.append(leaf.figures)
            yield leaf
        yield Leaf(slot | DAY_PART, notes=[list(Figures.together(figures))])


def first_difference(
    sealed: Iterable[Leaf], own: Iterable[Leaf], is_erased: Callable[[int], bool]
) -> int | None:
    """Returns the least key at which two seals differ, or None.

    `is_erased` is true for the slots that the caller's member may no longer hold.
    """

    def comparable(leaves: Iterable[Leaf]) -> Iterator[tuple[int, bytes]]:
        for leaf in leaves:
            if leaf != Leaf(MISSING_KEY) and not is_erased(slot_of(leaf.key)):
                yield leaf.key, leaf.blank or leaf.body(b"")

    for sealed_leaf, own_leaf in zip_longest(comparable(sealed), comparable(own)):
        if sealed_leaf != own_leaf:
            return min(key for key, _ in filter(None, (sealed_leaf, own_leaf)))
    return None


class CorrectedHour(NamedTuple):
    """The samples of an hour as they are now.

    Attributes:
        times_us: Their times, in the order of recording.
        values: Their values.
        positions: The position of each among the samples that were recorded.
        corrections: The corrections that met a sample, in order.
        ineffective: The corrections that met no sample.
    """

    times_us: list[int]
    values: list[Any]
    positions: list[int]
    corrections: list[SealedCorrection]
    ineffective: list[SealedCorrection]


def corrected(leaves: Iterable[Leaf]) -> CorrectedHour:
    """Applies the corrections of one hour of the bindings that have the same beginning.

    The leaves are in a seal's form, by binding and then by segment. Raises a LedgerError if a note
    is no correction.
    """
    hour = CorrectedHour([], [], [], [], [])
    corrections = []
    recorded = list[tuple[int, int]]()
    for leaf in leaves:
        hour.times_us.extend(leaf.times_us)
        hour.values.extend(leaf.values)
        recorded += [(leaf.key, segment) for segment in leaf.segments]
        corrections += [(leaf.key, SealedCorrection.read(note)) for note in leaf.notes]
    wanted = {sealed_correction.change.time_us for _, sealed_correction in corrections}
    withdrawn = set()
    heaps = defaultdict[tuple[int, bytes], list[int]](list)
    for position, time_us in enumerate(hour.times_us):
        if time_us in wanted:
            heaps[time_us, sample_bytes(0, hour.values[position])].append(position)
    for key, correction in corrections:
        change = correction.change
        candidates = heaps[change.time_us, sample_bytes(0, change.old)]
        if not candidates or recorded[candidates[0]] > (key, correction.segment):
            hour.ineffective.append(correction)
            continue
        hour.corrections.append(correction)
        position = heapq.heappop(candidates)
        if change.withdrawn:
            withdrawn.add(position)
        else:
            hour.values[position] = change.new
            heapq.heappush(heaps[change.time_us, sample_bytes(0, change.new)], position)
    kept = [position for position in range(len(hour.values)) if position not in withdrawn]
    times_us = [hour.times_us[position] for position in kept]
    values = [hour.values[position] for position in kept]
    return hour._replace(times_us=times_us, values=values, positions=kept)
