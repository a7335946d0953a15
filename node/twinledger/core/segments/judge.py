"""Decides which leaves of a segment count, as execution would have for public samples.

A verdict depends only on the ledger before the segment's block, and any later state gives the same
one. So every reader's node and mirror agree, whenever they get to see the segment.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from typing import Any, Final, NamedTuple

from twinledger.core.consortium.identities import find_identity
from twinledger.core.consortium.operations.kind import read_reason
from twinledger.core.ledger.canonical import INT_MAX
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.limits import HOUR_US, WIDEST_LIMITS
from twinledger.core.ledger.names import PropertyPath, TwinId
from twinledger.core.ledger.state import StateView
from twinledger.core.ledger.values import from_wire, to_wire
from twinledger.core.segments.files import SegmentFile
from twinledger.core.segments.leaves import (
    NUMBER_TYPES,
    Leaf,
    Omission,
    bad_segment,
    read_correction,
)
from twinledger.core.segments.scans import greatest, least, surely_within
from twinledger.core.twins.access_rules import Permission
from twinledger.core.twins.fleets import fleet_of_twin, load_access
from twinledger.core.twins.models import model_of
from twinledger.core.twins.operations.guard import Guard
from twinledger.core.twins.operations.telemetry import checked_sample_size
from twinledger.core.twins.policy import load_policy
from twinledger.core.twins.private.bindings import SeriesBinding, find_binding
from twinledger.core.twins.private.collections import changes, find_collection
from twinledger.core.twins.private.days import SegmentEntry
from twinledger.core.twins.private.keys import HOURS, PART_MASK, TWIN_SHIFT
from twinledger.core.twins.private.terms import TwinTerms, fleet_changed, terms_before
from twinledger.core.twins.records import SAMPLE_LEAD_US_MAX, SAMPLE_MAGNITUDE_MAX
from twinledger.core.twins.series.totals import sample_bytes
from twinledger.core.twins.state_keys import series_leaf_key

_PERMITS_MAX: Final = 500_000
_Conform = Callable[[Any], object]


class _Permit(NamedTuple):
    """What an entry's authors may put into one binding, in blocks of these heights and times."""

    heights: range
    times_us: range
    from_us: int
    to_us: int
    refusal: Code | None
    conform: _Conform | None


class _Twins:
    """The records that the leaves of one page share, each read once."""

    def __init__(self, state: StateView, entry: SegmentEntry) -> None:
        self.entry = entry
        self._state = state
        self._records: dict[bytes, bytes | None] = {}
        self._rights: dict[tuple[str, int], tuple[TwinTerms, Guard, range]] = {}

    def get(self, key: bytes) -> bytes | None:
        if key not in self._records:
            self._records[key] = self._state.get(key)
        return self._records[key]

    def binding(self, slot: int) -> tuple[TwinId, str, SeriesBinding] | None:
        return find_binding(self, slot)

    def rights(self, twin_id: TwinId, binding: SeriesBinding) -> tuple[TwinTerms, Guard, range]:
        """Returns a binding's terms, the authors' guard, and the times at which that holds."""
        key = (twin_id, binding.sold)
        origin = self.entry.origin
        if key not in self._rights:
            terms = terms_before(self, twin_id, binding, origin.height)
            authors = tuple(
                filter(None, (find_identity(self, author) for author in origin.authors))
            )
            access = load_access(terms, terms.twin, origin.block_time_us)
            guard = Guard(terms.twin, access, authors, rebuilding=False)
            self._rights[key] = terms, guard, _between(expiries_us(terms), origin.block_time_us)
        return self._rights[key]


class Judge:
    """Judges the segments of one collection, in any order. It is not thread-safe.

    It remembers each series' rights until the collection's changes say that they are outdated. So a
    judge that is kept reads only a few records for a segment, however many series that has.
    """

    def __init__(self, collection: str) -> None:
        self._collection = collection
        self._revision = 0
        self._fleet_height = 0
        self._permits: dict[object, dict[int, _Permit]] = {}
        self._conforms: dict[tuple[str, str], _Conform | None] = {}

    def file(
        self, state: StateView, day: int, entry: SegmentEntry, file: SegmentFile
    ) -> Iterator[tuple[list[Leaf], list[Omission]]]:
        """Yields what `leaves` returns for each page. One that cannot be read is an omission."""
        self._forget_outdated(state)
        for node, page in file.pages():
            if page is None:
                yield [], [Omission.of_node(entry, Code.BAD_SEGMENT, node)]
            else:
                yield self._judge(state, day, entry, page.leaves)

    def leaves(
        self, state: StateView, day: int, entry: SegmentEntry, leaves: Iterable[Leaf]
    ) -> tuple[list[Leaf], list[Omission]]:
        """Returns those of a segment's leaves that count, and an omission for each other.

        The state is that of the segment's block, or any later one. A blank is omitted as
        CONTENT_UNAVAILABLE. The caller leaves out the bindings that its member may not hold.
        """
        self._forget_outdated(state)
        return self._judge(state, day, entry, leaves)

    def _judge(
        self, state: StateView, day: int, entry: SegmentEntry, leaves: Iterable[Leaf]
    ) -> tuple[list[Leaf], list[Omission]]:
        permits = self._permits.setdefault((entry.origin.authors, entry.corrects), {})
        height, time_us = entry.origin.height, entry.origin.block_time_us
        counted = []
        omitted = []
        twins = _Twins(state, entry)
        for leaf in leaves:
            slot = leaf.key & ~PART_MASK
            permit = permits.get(slot)
            if permit is None or height not in permit.heights or time_us not in permit.times_us:
                permit = self._permit(twins, slot)
                if permit is not None:
                    permits[slot] = permit
            if (code := _verdict(leaf, day, entry, permit)) is None:
                counted.append(leaf)
            else:
                omitted.append(Omission.of_leaf(entry, code, leaf.key))
        return counted, omitted

    def _forget_outdated(self, state: StateView) -> None:
        collection = find_collection(state, self._collection)
        revision = collection.revision if collection else 0
        fleet_height = fleet_changed(state, collection.owner) if collection else 0
        if (
            revision < self._revision
            or sum(map(len, self._permits.values())) + len(self._permits) > _PERMITS_MAX
            or fleet_height != self._fleet_height
        ):
            self._permits = {}
            self._conforms = {}
        if self._permits and revision > self._revision:
            revisions = range(self._revision + 1, revision + 1)
            twins = {change.twin for change in changes(state, self._collection, revisions)}
            for permits in self._permits.values():
                for slot in [permit for permit in permits if permit >> TWIN_SHIFT in twins]:
                    del permits[slot]
        self._revision, self._fleet_height = revision, fleet_height

    def _permit(self, twins: _Twins, slot: int) -> _Permit | None:
        """Returns None unless the slot is a binding of this collection that takes samples."""
        entry = twins.entry
        named = twins.binding(slot)
        if named is None:
            return None
        (twin_id, series, binding), height = named, entry.origin.height
        if (
            binding.collection != self._collection
            or binding.begun >= height
            or 0 < binding.closed < height
        ):
            return None
        terms, guard, times_us = twins.rights(twin_id, binding)
        end_us = binding.reach_us + SAMPLE_LEAD_US_MAX if entry.corrects else binding.to_us
        to_us = end_us if 0 < binding.ended < height else INT_MAX
        borders = [binding.begun + 1, binding.ended + 1, binding.closed + 1]
        heights = _between([*borders, terms.heights.start, terms.heights.stop], height)
        refusal = _refusal(guard, series, entry)
        conform = self._conform(terms, series)
        return _Permit(heights, times_us, binding.from_us, to_us, refusal, conform)

    def _conform(self, terms: TwinTerms, series: str) -> _Conform | None:
        key = terms.twin.model, series
        if key not in self._conforms:
            model = model_of(terms, terms.twin)
            conform: _Conform | None
            try:
                conform = None if model is None else model.series_type(PropertyPath(series)).conform
            except LedgerError:
                conform = _not_in_model
            self._conforms[key] = conform
        return self._conforms[key]


def expiries_us(terms: TwinTerms) -> list[int]:
    """Returns the first time at which each access rule or sign-off of a twin is out of force."""
    policies = [load_policy(terms, terms.twin.twin_id), *fleet_of_twin(terms, terms.twin).values()]
    times_us = [rule.expires_at_us for policy in policies for rule in policy.rules]
    times_us += [sign_off.expires_at_us for sign_off in policies[0].sign_offs]
    return [time_us for time_us in times_us if time_us]


def _between(borders: list[int], value: int) -> range:
    """Returns the range from the last border at or below a value to the next one."""
    start = max((border for border in borders if border <= value), default=0)
    return range(start, min((border for border in borders if border > value), default=INT_MAX))


def _not_in_model(_value: object) -> None:
    raise LedgerError(Code.MODEL_VIOLATION)


def _refusal(guard: Guard, series: str, entry: SegmentEntry) -> Code | None:
    if guard.twin.retired:
        return Code.TWIN_RETIRED
    permission = Permission.CORRECT if entry.corrects else Permission.WRITE
    try:
        guard.require(permission, [series_leaf_key(series)], None)
    except LedgerError as error:
        return error.code
    return None


def _verdict(leaf: Leaf, day: int, entry: SegmentEntry, permit: _Permit | None) -> Code | None:
    if leaf.blank:
        return Code.CONTENT_UNAVAILABLE
    try:
        first_us, last_us, values = check_form(leaf, day, entry)
    except LedgerError:
        return Code.BAD_SEGMENT
    if permit is None or first_us < permit.from_us or last_us >= permit.to_us:
        return Code.SERIES_NOT_BOUND
    if last_us > entry.origin.block_time_us + SAMPLE_LEAD_US_MAX:
        return Code.BAD_SAMPLE_TIME
    if permit.refusal is None and permit.conform is not None:
        try:
            for value in values:
                permit.conform(value)
        except LedgerError:
            return Code.MODEL_VIOLATION
    return permit.refusal


def check_form(leaf: Leaf, day: int, entry: SegmentEntry) -> tuple[int, int, list[Any]]:
    """Makes the checks of a segment's leaf that need no state, and raises a LedgerError.

    Returns:
        Its least time, its greatest time, and its new values.
    """
    times_us, values = leaf.times_us, leaf.values
    if leaf.segments or bool(leaf.notes) != entry.corrects or bool(values) == entry.corrects:
        raise bad_segment("a leaf has either samples or corrections, as its segment says")
    if entry.corrects:
        times_us, values = _check_corrections(leaf.notes)
    _check_values(values)
    hour = leaf.key & PART_MASK
    first_us = least(times_us)
    last_us = greatest(times_us)
    is_within = first_us // HOUR_US == last_us // HOUR_US == day * HOURS + hour
    if not (is_within and entry.hours >> hour & 1):
        raise bad_segment("a time is outside its leaf's hour")
    return first_us, last_us, values


def _check_corrections(notes: list[Any]) -> tuple[list[int], list[Any]]:
    times_us = []
    values = []
    for change, reason in map(read_correction, notes):
        read_reason(reason, is_required=True)
        _check_values([change.old])
        times_us.append(change.time_us)
        if not change.withdrawn:
            if sample_bytes(0, change.old) == sample_bytes(0, change.new):
                raise bad_segment("a correction changes nothing")
            values.append(change.new)
    return times_us, values


def _check_values(values: list[Any]) -> None:
    if surely_within(values, SAMPLE_MAGNITUDE_MAX):
        return
    for value in values:
        if type(value) in NUMBER_TYPES:
            if abs(value) > SAMPLE_MAGNITUDE_MAX:
                raise bad_segment("a number could overflow a sum")
        else:
            checked_sample_size("a series", value)
            if type(value) in (list, dict):
                from_wire(to_wire(value), WIDEST_LIMITS)
