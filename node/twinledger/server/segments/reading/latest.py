"""Finds the latest sample of each private series of a twin, from the newest segment backwards.

A segment that had no series' latest sample never will. Remembering which, by their numbers alone,
lets the next search open only the new ones, and lets a long search go on in the next call.
"""

import time
from collections import OrderedDict, defaultdict
from collections.abc import Iterable
from threading import Lock
from typing import Final, NamedTuple

from twinledger.core.ledger import names
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.limits import DAY_US, HOUR_US
from twinledger.core.segments.judge import Judge
from twinledger.core.segments.leaves import Leaf, Omission
from twinledger.core.segments.tree import meets
from twinledger.core.twins.private.bindings import (
    SeriesBinding,
    find_private_twin,
    private_series_of,
)
from twinledger.core.twins.private.collections import find_collection
from twinledger.core.twins.private.days import Seal, SegmentEntry, find_day
from twinledger.core.twins.private.keys import HOURS, PART_MASK, key_range, slot_of
from twinledger.core.twins.records import SAMPLE_LEAD_US_MAX
from twinledger.server.segments.reading.excerpts import omissions_of
from twinledger.server.segments.reading.source import ReadableFiles
from twinledger.v1 import segment_service_pb2 as pb

PAGES_A_CALL: Final = 400
_SECONDS_A_CALL: Final = 2.0
_REMEMBERED_MAX: Final = 8_192
_EXCERPT_BYTES_MAX: Final = 8 << 20


class RuledOut:
    """For a set of slots and a day, bit n is set if segment n is ruled out. Bit 0 is the seal."""

    def __init__(self) -> None:
        self._lock = Lock()
        self._bits = OrderedDict[int, int]()

    def add(self, key: int, bits: int = 0) -> int:
        """Sets more bits, and returns them all."""
        with self._lock:
            self._bits[key] = bits = self._bits.pop(key, 0) | bits
            if len(self._bits) > _REMEMBERED_MAX:
                self._bits.popitem(last=False)
            return bits


class _Best(NamedTuple):
    """A series' latest sample so far. Of equal times, the one that is listed last is greater."""

    time_us: int = -1
    from_us: int = 0
    key: int = 0
    segment: int = 0


class LatestSearch:
    """One call's search."""

    def __init__(self, twin: str, ruled_out: RuledOut, files: ReadableFiles) -> None:
        self._files = files
        self._ruled_out = ruled_out
        self._state = files.visibility.state
        self._response = pb.FindLatestResponse()
        self._pages = 0
        self._slots: dict[int, tuple[pb.LatestOfSeries, SeriesBinding]] = {}
        self._best = defaultdict[str, _Best](_Best)
        self._entries: dict[str, tuple[str, int, SegmentEntry]] = {}
        self._ends_s = time.monotonic() + _SECONDS_A_CALL
        self._judges: dict[str, Judge] = {}
        twin_id = files.visibility.load(names.twin_id(twin)).twin_id
        record = find_private_twin(self._state, twin_id)
        for series in private_series_of(self._state, twin_id):
            if record and files.visibility.reads_series(twin_id, series.name):
                answer = self._response.series.add(series=series.name)
                for number, (slot, binding) in enumerate(series.slots(record.number).items()):
                    if files.gives(twin_id, series.name, binding):
                        answer.bindings.append(number)
                        self._slots[slot] = answer, binding

    def run(self) -> pb.FindLatestResponse:
        """Returns the answer, or raises OVERLOADED if the search must go on in another call."""
        slots = defaultdict[str, list[int]](list)
        days = defaultdict[int, list[str]](list)
        for slot, (_, binding) in self._slots.items():
            slots[binding.collection].append(slot)
        for name in slots:
            if collection := find_collection(self._state, name):
                self._judges[name] = Judge(name)
                first = self._files.first_kept_day(collection.keep_days)
                for day in filter(first.__le__, collection.days):
                    days[day].append(name)
        for day in sorted(days, reverse=True):
            for name in days[day]:
                if pending := [slot for slot in slots[name] if self._is_pending(slot, day)]:
                    self._search_day(name, day, pending)
        self._add_excerpts()
        return self._response

    def _is_pending(self, slot: int, day: int) -> bool:
        (answer, binding), end_us = self._slots[slot], (day + 1) * DAY_US
        known_us = max(self._best[answer.series].time_us, answer.before_us - 1, binding.from_us)
        return known_us < end_us and day * DAY_US <= binding.reach_us + SAMPLE_LEAD_US_MAX

    def _search_day(self, name: str, day: int, slots: list[int]) -> None:
        record = find_day(self._state, name, day)
        seal = self._files.seal(name, day, record) if record else None
        count = record.segments if record else 0
        sealed = seal.segments if seal else 0
        key = hash((name, day, seal and seal.number, *slots, *self._slots))
        bits = self._ruled_out.add(key)
        own = [self._slots[slot][0].series for slot in slots]
        keys = [slot | hour for slot in slots for hour in range(HOURS)]
        least_us = -1
        for entry in self._files.newest_first(name, day, sealed, count):
            count -= 1
            if entry.origin.block_time_us + SAMPLE_LEAD_US_MAX < least_us:
                return
            if _bound_us(day, entry) < least_us or bits >> entry.number & 1:
                continue
            if not (meets(entry.root, keys) and self._search_segment(name, day, entry, slots)):
                self._ruled_out.add(key, 1 << entry.number)
                self._spend(meets(entry.root, keys))
            else:
                least_us = min(self._best[series].time_us for series in own)
        if count > sealed:  # this node lacks the list
            self._leave_to_claim(keys, day)
        if seal and not bits & 1 and not self._search_seal(name, day, seal, keys):
            self._ruled_out.add(key, 1)
            self._spend(10)

    def _spend(self, pages: int) -> None:
        """Counts only what was ruled out, so that every call gets further than the last."""
        self._pages += pages
        if self._pages > PAGES_A_CALL or time.monotonic() > self._ends_s:
            raise LedgerError(Code.OVERLOADED, "it is still looking for the latest samples", 1_000)

    def _search_segment(self, name: str, day: int, entry: SegmentEntry, slots: list[int]) -> bool:
        """Returns whether a segment matters."""
        file = self._files.open(name, day, entry)
        wanted = set(slots)
        hours = [hour for hour in range(HOURS) if entry.hours >> hour & 1]
        keys = [slot | hour for slot in slots for hour in hours]
        is_original = self._files.is_original(name, day, entry)
        code = Code.BAD_SEGMENT if is_original else Code.CONTENT_UNAVAILABLE
        leaves = list[Leaf]()
        omissions = list[Omission]()
        for node, page in file.pages(keys) if file else [(entry.root, None)]:
            omissions += [] if page else [Omission.of_node(entry, code, node)]
            leaves += [leaf for leaf in page.leaves if slot_of(leaf.key) in wanted] if page else []
        leaves = [
            leaf
            for leaf in leaves
            if not leaf.times_us or self._rank(leaf, entry) > self._of(leaf.key)
        ]
        leaves, refused = self._judges[name].leaves(self._state, day, entry, leaves)
        for slot in slots if omissions or refused else ():
            known = self._slots[slot][0].omitted
            if self._of(slot).time_us <= _bound_us(day, entry):
                known.extend(
                    omission
                    for omission in omissions_of(slot, day, omissions + refused)
                    if omission not in known
                )
        for leaf in leaves:
            if entry.corrects:
                self._leave_to_claim([leaf.key], day)
            elif (rank := self._rank(leaf, entry)) > self._of(leaf.key):
                series = self._slots[slot_of(leaf.key)][0].series
                self._best[series], self._entries[series] = rank, (name, day, entry)
        return bool(leaves or omissions or refused)

    def _of(self, key: int) -> _Best:
        return self._best[self._slots[slot_of(key)][0].series]

    def _rank(self, leaf: Leaf, entry: SegmentEntry) -> _Best:
        from_us = self._slots[slot_of(leaf.key)][1].from_us
        return _Best(max(leaf.times_us), from_us, leaf.key, entry.number)

    def _search_seal(self, name: str, day: int, seal: Seal, keys: list[int]) -> bool:
        """Returns whether a seal matters."""
        file = self._files.open(name, day, seal)
        wanted = set(keys)
        present = list[int]()
        for node, page in file.pages(keys) if file else [(seal.root, None)]:
            first, last = key_range(node)
            if page:
                present += [leaf.key for leaf in page.leaves if leaf.key in wanted]
            else:
                present += [key for key in keys if first <= key <= last]
        self._leave_to_claim(present, day)
        return bool(present)

    def _leave_to_claim(self, keys: Iterable[int], day: int) -> None:
        """Notes hours whose samples no single segment shows."""
        for key in keys:
            answer = self._slots[slot_of(key)][0]
            hour = day * HOURS + (key & PART_MASK)
            answer.before_us = max(answer.before_us, (hour + 1) * HOUR_US)

    def _add_excerpts(self) -> None:
        by_segment = defaultdict[tuple[str, int, SegmentEntry], list[int]](list)
        size = 0
        for answer in self._response.series:
            if (best := self._best[answer.series]).time_us >= answer.before_us:
                by_segment[self._entries[answer.series]].append(best.key)
        for (name, day, entry), keys in by_segment.items():
            self._leave_to_claim(keys, day)
            file = self._files.open(name, day, entry) if size < _EXCERPT_BYTES_MAX else None
            items = file.excerpt(sorted(keys), lambda _: True) if file else []
            if items and (size := size + sum(map(len, items))) < _EXCERPT_BYTES_MAX:
                self._response.segments.add(
                    collection=name, day=day, entry=entry.encode(), excerpt=items
                )


def _bound_us(day: int, entry: SegmentEntry) -> int:
    """Returns the greatest time that can count in a segment."""
    end_us = day * DAY_US + entry.hours.bit_length() * HOUR_US
    return min(end_us - 1, entry.origin.block_time_us + SAMPLE_LEAD_US_MAX)
