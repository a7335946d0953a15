"""Reads the latest sample of each private series of a twin.

A holder names it. That it was recorded for the series is proven; that it counts, and that none is
later, is unverified. A sealed or corrected hour is read as a whole, and so is the past.
"""

from collections.abc import Iterable
from dataclasses import dataclass, field, replace
from operator import itemgetter
from typing import Any

from twinledger.client import proofs
from twinledger.client.connection.nodes import RemoteNode
from twinledger.client.connection.session import Session
from twinledger.client.private_series.reading.answers import warn_of_gaps
from twinledger.client.private_series.reading.excerpts import Segment, check_number, gap_of
from twinledger.client.private_series.reading.holder_calls import HolderCalls
from twinledger.client.private_series.reading.pages import SeriesPages, require
from twinledger.client.reading.best_effort import abbreviated_list
from twinledger.client.reading.proven_records import transactions_of
from twinledger.client.reading.verified_reads import Reads, VerifiedReads
from twinledger.client.records.twins import LatestSample, Twin, TwinUpdate
from twinledger.core.ledger.errors import Code, LedgerError, suppress_codes
from twinledger.core.ledger.limits import DAY_US, HOUR_US
from twinledger.core.proofs.series.gaps import GapKind, merged
from twinledger.core.segments.tree import Excerpt
from twinledger.core.twins.private.bindings import PrivateSeries, SeriesBinding, narrowed
from twinledger.core.twins.private.collections import first_kept_day
from twinledger.core.twins.private.days import SegmentEntry
from twinledger.core.twins.private.keys import split_key
from twinledger.v1 import segment_service_pb2 as pb

_OUTAGE_SECONDS = 8.0
"""A holder that is down must not keep anybody long from the public part of a twin."""
_Hints = dict[str, tuple[pb.LatestOfSeries, LatestSample | None]]


async def with_latest(
    session: Session, reads: Reads, twin: Twin, timeout_seconds: float | None, *, is_past: bool
) -> Twin:
    """Returns a twin with its `private_latest`. A failure is returned with its series."""
    calls = HolderCalls(session, reads, timeout_seconds, _OUTAGE_SECONDS)
    reading = _Reading(calls, twin, is_past)
    hints = _Hints()
    member = session.identity.member if session.identity else ""
    held = [series.latest for series in twin.private_series if series.latest.is_held_by(member)]
    try:
        if held:
            readers = {reader for binding in held for reader in binding.readers}
            hints, reading.node = await calls.best(readers, reading.hints)
    except LedgerError as error:
        return without_latest(twin, error)
    samples = [await reading.latest(series, hints) for series in twin.private_series]
    if doubtful := [sample.name for sample in samples if sample.gaps]:
        gaps = merged(gap for sample in samples for gap in sample.gaps)
        warn_of_gaps(twin.id, abbreviated_list(doubtful), gaps, may_raise=False)
    return _with(twin, samples)


def without_latest(twin: Twin, error: LedgerError) -> Twin:
    """Returns a twin whose private series all have this reason instead of a value."""
    return _with(twin, [LatestSample(series.name, error=error) for series in twin.private_series])


def _with(twin: Twin, samples: list[LatestSample]) -> Twin:
    private = {sample.name for sample in samples}
    public = tuple([series for series in twin.series if series.name not in private])
    return replace(twin, series=public, private_latest=tuple(samples))


def _last(name: str, samples: Iterable[tuple[Any, ...]]) -> LatestSample:
    time_us, value, *_ = max(reversed([*samples]), key=itemgetter(0), default=(None, None))
    return LatestSample(name, time_us, value)


@dataclass(slots=True)
class _Reading:
    calls: HolderCalls
    twin: Twin
    is_past: bool
    node: RemoteNode | None = None
    _number: int = field(default=0, init=False)

    async def hints(
        self, node: RemoteNode, seconds: float
    ) -> tuple[tuple[_Hints, RemoteNode], int]:
        """Returns a holder's answer with the samples that it proves, and how much it lacks."""
        height = max(self.twin.height, self.calls.session.seen.height)
        request = pb.FindLatestRequest(twin_id=self.twin.id, min_height=height)
        response = await node.segments.FindLatest(request, timeout=seconds)
        records = {
            private_series.number: private_series for private_series in self.twin.private_series
        }
        samples = {}
        excerpts = [] if self.is_past else response.segments[: len(records)]
        for excerpt in excerpts:
            segment = Segment(
                excerpt.collection, excerpt.day, SegmentEntry.decode(0, excerpt.entry)
            )
            if not await self._is_committed(segment, seconds):
                continue
            for key, leaf in Excerpt(segment.entry.root, excerpt.excerpt).leaves.items():
                number, series, binding, _ = split_key(key)
                if (record := records.get(series)) and binding < len(record.bindings):
                    if number != self._number:
                        name = self.twin.id, record.name
                        await check_number(self.calls, node, seconds, name, number)
                        self._number = number
                    segment.check(leaf, record)
                    pairs = zip(leaf.times_us, leaf.values, strict=True)
                    samples[record.name] = _last(record.name, pairs)
        gaps = [gap_of(omitted) for latest in response.series for omitted in latest.omitted]
        hints = {latest.series: (latest, samples.get(latest.series)) for latest in response.series}
        lacking = sum(gap.kind is GapKind.MISSING for gap in gaps)
        if not self.calls.is_own(node):  # it may hold less than the caller may read
            lacking += 2 * (len(records) - sum(bool(latest.bindings) for latest in response.series))
        return (hints, node), lacking

    async def _is_committed(self, segment: Segment, seconds: float) -> bool:
        """Returns False if that cannot be proven, and raises if it is wrong."""
        reads, origin = self.calls.reads, segment.entry.origin
        if not isinstance(reads, VerifiedReads):
            return True
        if reads.uncertified_height and origin.height > reads.light.certified_height:
            return False
        with suppress_codes(Code.PRUNED):
            question = proofs.block_transactions(origin.height, [origin.index])
            answer = await reads.light.ask(
                question, seconds, min_height=origin.height, at_head=False
            )
            if proven := transactions_of(answer.claim).get(origin.transaction_id):
                notices = map(TwinUpdate.from_message, proven.notices(origin.index))
                require(segment in map(Segment.of, notices), "the ledger has no such segment")
                return True
        return False

    async def latest(self, record: PrivateSeries, hints: _Hints) -> LatestSample:
        """Returns a series' latest sample, private or public, or the reason why it is unknown."""
        hint, sample = hints.get(record.name, (pb.LatestOfSeries(), None))
        try:
            since_us = max(
                record.latest.from_us, *(binding.handed_us for binding in record.bindings)
            )
            self._require_readable(record, hint, since_us, is_public=False)
            if sample is None:
                sample = await self._from_claims(record, hint.before_us)
            time_us = -1 if sample.time_us is None else sample.time_us
            is_public = False
            for series in self.twin.series:
                if series.name == record.name and series.latest_us > time_us:
                    sample = replace(sample, time_us=series.latest_us, value=series.value)
                    time_us, is_public = series.latest_us, True
            self._require_readable(record, hint, time_us, is_public=is_public or time_us < 0)
        except LedgerError as error:
            return LatestSample(record.name, error=error)
        gaps = [*sample.gaps, *map(gap_of, () if self.is_past else hint.omitted)]
        return replace(sample, gaps=merged(gap for gap in gaps if gap.to_us > time_us))

    def _require_readable(
        self, record: PrivateSeries, hint: pb.LatestOfSeries, time_us: int, *, is_public: bool
    ) -> None:
        """Raises if a period that cannot be read may have a later sample."""
        name = f"{record.name} of {self.twin.id}"
        now_us = self.calls.session.time.now_us
        for number, binding in reversed([*enumerate(narrowed(record.bindings))]):
            if binding.reach_us <= time_us and binding is not record.latest:
                continue
            if (
                binding.erased
                and not is_public
                and _is_begun_again(binding, record.bindings[number + 1 :])
            ):
                continue
            is_later = is_public or binding.from_us > time_us
            has_expired = 0 <= time_us < first_kept_day(binding.keep_days, now_us) * DAY_US
            if not binding.erased and number not in hint.bindings:
                if self.node and self.calls.lacks(self.node, binding):
                    raise LedgerError(Code.CONTENT_UNAVAILABLE, f"your node is needed for {name}")
                raise LedgerError(Code.SERIES_IS_PRIVATE, name)
            if (binding.erased and binding is record.latest) or (
                is_later and (binding.erased or has_expired)
            ):
                raise LedgerError(Code.SERIES_ERASED, name)

    async def _from_claims(self, record: PrivateSeries, to_us: int) -> LatestSample:
        """Reads backwards from the end of an hour, in growing steps."""
        height = self.twin.height if self.is_past else None
        pages = SeriesPages(self.calls, self.twin.id, record, height)
        length_us = HOUR_US
        sample = LatestSample(record.name)
        while to_us > 0 and sample.time_us is None:
            from_us = max(to_us - length_us, 0)
            if length_us == HOUR_US:
                async for page in pages.read(from_us, to_us, "samples"):
                    sample = _last(record.name, page.samples)
            else:
                hours = pages.read(from_us, to_us, "hours")
                if ends_us := [
                    totals.to_us async for page in hours for totals in page.hours if totals.count
                ]:
                    to_us = ends_us[-1]
                    length_us = HOUR_US
                    continue
            to_us = from_us
            length_us = length_us * 8
        gaps = (gap for gap in pages.gaps if gap.kind not in (GapKind.PRIVATE, GapKind.ERASED))
        return replace(sample, gaps=tuple(gaps))


def _is_begun_again(erased: SeriesBinding, later: Iterable[SeriesBinding]) -> bool:
    """Returns whether an erased period takes samples again, so that those count in its place."""
    return any(
        not binding.erased and binding.from_us <= erased.from_us < binding.to_us
        for binding in later
    )
