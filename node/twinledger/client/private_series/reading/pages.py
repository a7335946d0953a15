"""Reads a period of a private series as claims, page by page, and checks each."""

import asyncio
from collections.abc import AsyncIterator, Callable, Sequence
from dataclasses import dataclass, field, replace
from functools import partial
from itertools import pairwise
from typing import Any, Final, cast

from twinledger.client.connection.nodes import RemoteNode
from twinledger.client.private_series.reading.holder_calls import (
    TOO_LARGE,
    UNREADABLE,
    HolderCalls,
)
from twinledger.client.proofs import Question, answers
from twinledger.client.reading.verified_reads import VerifiedReads
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.header import BlockHeader
from twinledger.core.ledger.heads.checkpoint import Checkpoint
from twinledger.core.ledger.limits import HOUR_US
from twinledger.core.proofs.bundle import decode_claim
from twinledger.core.proofs.checking.series import read_series
from twinledger.core.proofs.checking.several_series import SeveralSeries, read_several, records_in
from twinledger.core.proofs.claims import DayProof, SegmentProof, SeriesClaim
from twinledger.core.proofs.series.gaps import Gap, GapKind, merged
from twinledger.core.proofs.series.result import ProvenSeries
from twinledger.core.proofs.series.scope import Scope
from twinledger.core.twins.private.bindings import PrivateSeries, SeriesBinding, narrowed
from twinledger.core.twins.records import SAMPLE_LEAD_US_MAX
from twinledger.system.credentials.channels import ANSWER_BYTES_MAX

_PAGE_BYTES_MAX: Final = 1 << 30
"""All pieces of a page are in memory together."""

type _Check[Page] = Callable[[SeriesClaim, Checkpoint | None], Page]


def require(condition: object, fault: str) -> None:
    """Raises ANSWER_UNPROVEN unless a condition holds."""
    if not condition:
        raise LedgerError(Code.ANSWER_UNPROVEN, fault)


def keep_own_word[Page: (ProvenSeries, SeveralSeries)](
    calls: HolderCalls, node: RemoteNode, page: Page, own: list[Page]
) -> None:
    """Notes the own node's page, and refuses another that puts an unconfirmed seal in its place.

    Or an owner could have any seal believed, by committing a segment that never arrives.
    """
    member = calls.session.identity.member if calls.session.identity else ""
    if calls.is_own(node):
        own.append(page)
        return
    for record in own:
        days = {seal.day for seal in record.seals} | {
            day for day, leaves in record.leaves.items() if leaves
        }
        others = (
            seal for seal in page.seals if member not in seal.vouchers and seal not in record.seals
        )
        require(
            days.isdisjoint(other.day for other in others), f"{member} has not confirmed its seal"
        )


async def page_request(
    calls: HolderCalls, question: Question, min_height: int = 0
) -> tuple[Any, Checkpoint | None]:
    """Returns a request that sees this client's writes, and the head by which it is checked."""
    request = question.to_message(0)
    head = None
    request.page.SetInParent()
    if isinstance(calls.reads, VerifiedReads):
        trust = await calls.reads.light.fresh(min_height, calls.seconds)
        head = trust.head
        request.under_size = trust.size
        request.min_height = trust.size - 1
    else:
        request.settled, request.min_height = True, max(min_height, calls.session.seen.height)
    return request, head


@dataclass(slots=True)
class SeriesPages:
    """One read of a private series, without its public samples.

    Attributes:
        height: The block after which it is read. By default, each page is of the newest.
        gaps: The gaps of the pages so far.
        refusal: The reason why nothing could be read so far, if that is so.
        reached_us: The end of the pages so far.
    """

    calls: HolderCalls
    twin_id: str
    record: PrivateSeries
    height: int | None = None
    gaps: list[Gap] = field(default_factory=list)
    refusal: LedgerError | None = None
    reached_us: int = 0
    _has_page: bool = False
    _several: Sequence[PrivateSeries] = ()

    def read(self, from_us: int, to_us: int, detail: str) -> AsyncIterator[ProvenSeries]:
        """Yields the pages of whole hours, oldest first."""
        return self._read(read_series, from_us, to_us, detail)

    def read_with(
        self, others: Sequence[PrivateSeries], from_us: int, to_us: int
    ) -> AsyncIterator[SeveralSeries]:
        """Yields pages with the samples of this series and of `others` of the twin together."""
        self._several = [self.record, *others]
        return self._read(read_several, from_us, to_us, "samples")

    async def _read[Page: (ProvenSeries, SeveralSeries)](
        self, check: _Check[Page], from_us: int, to_us: int, detail: str
    ) -> AsyncIterator[Page]:
        bindings = [
            binding
            for record in self._several or [self.record]
            for binding in narrowed(record.bindings)
        ]
        readers = {reader for binding in bindings for reader in binding.readers}
        hours = (to_us - from_us) // HOUR_US
        while from_us < to_us:
            scope = Scope(from_us, min(from_us + hours * HOUR_US, to_us), detail)
            wanted = [
                binding
                for binding in bindings
                if binding.from_us < scope.to_us and from_us < binding.reach_us
            ]
            try:
                page, end_us, gaps = await self.calls.best(
                    readers, partial(self._page, check, scope, ([], [])), wanted
                )
            except LedgerError as error:
                if error.code in TOO_LARGE and (hours := (scope.to_us - from_us) // HOUR_US // 2):
                    continue
                if error.code not in UNREADABLE:
                    raise
                kind = GapKind.ERASED if error.code is Code.SERIES_ERASED else GapKind.PRIVATE
                self.gaps.append(Gap(kind, from_us, scope.to_us))
                from_us = scope.to_us
                self.refusal = None if self._has_page else error
            else:
                self.gaps += [gap for gap in gaps if gap.kind is not GapKind.PUBLIC]
                from_us = end_us
                self.refusal = None
                self._has_page = True
                yield page
            hours = min(2 * hours, to_us)
            self.reached_us = from_us

    async def _page[Page: (ProvenSeries, SeveralSeries)](
        self,
        check: _Check[Page],
        scope: Scope,
        answered: tuple[list[SeriesClaim], list[Page]],
        node: RemoteNode,
        seconds: float,
    ) -> tuple[tuple[Page, int, Sequence[Gap]], int]:
        """Returns a node's page, completed from the earlier holders', and how much it lacks."""
        earlier, own = answered
        if earlier:
            scope = Scope(scope.from_us, earlier[-1].to_us, earlier[-1].detail)
        claim, head = await self._claim(scope, node, seconds)
        if earlier and _outline(earlier[-1]) == _outline(claim):
            claim = _joined(claim, earlier[-1])
        page = await asyncio.to_thread(check, claim, head)
        require(not getattr(page, "public", 0), "it has public totals that were not asked for")
        keep_own_word(self.calls, node, page, own)
        earlier.append(claim)
        is_own = self.calls.is_own(node)
        gaps = [gap for gap in page.gaps if gap.is_makers_word]
        doubted = [gap for gap in gaps if gap.kind is GapKind.MISSING or not is_own]
        lacking_us = sum(gap.to_us - gap.from_us for gap in doubted)
        bindings = (
            binding
            for record in self._several or [self.record]
            for binding in narrowed(record.bindings)
        )
        lacked = [binding for binding in bindings if self.calls.lacks(node, binding)]
        named = _as_missing(page.gaps, lacked) if lacked else page.gaps
        # Of pages with equal gaps, the later one has the segments of both.
        return (page, claim.to_us, named), lacking_us and max(lacking_us - len(earlier), 1)

    async def _claim(
        self, scope: Scope, node: RemoteNode, seconds: float
    ) -> tuple[SeriesClaim, Checkpoint | None]:
        fields = {"twin_id": self.twin_id, "series": self.record.name, "without_public": True}
        question = Question("series", {**fields, **scope._asdict(), "height": self.height})
        request, head = await page_request(self.calls, question)
        request.page.several.extend(series.name for series in self._several)
        response = await node.ledger.Prove(request, timeout=seconds)
        claim = cast("SeriesClaim", decode_claim(response.claim, ANSWER_BYTES_MAX))
        height = head.height if head and self.height is None else self.height
        question.fields.update(to_us=None, height=height)
        if self._several:
            question.fields["series"] = None
            names = {record.name for record in records_in(claim.state.twin)}
            require(names == set(request.page.several), "it proves other series than were asked")
        is_asked = answers(claim, question) and scope.from_us < claim.to_us <= scope.to_us
        require(is_asked, f"{node.address} proves something else than was asked")
        if response.next_file and scope.detail != "samples" and any(day.seal for day in claim.days):
            # A later piece may correct an hour of which this one has only the sealed totals.
            return await self._claim(Scope(scope.from_us, claim.to_us, "samples"), node, seconds)
        request.series.to_us, size = claim.to_us, 0
        request.series.height = BlockHeader.decode(claim.state.block.header).height
        files = sum(len(day.segments) for day in claim.days)
        while response.next_file:
            require(request.page.first_file < response.next_file < files, "its pieces never end")
            if (size := size + len(response.claim)) > _PAGE_BYTES_MAX:
                raise LedgerError(Code.ANSWER_TOO_LARGE, f"{self.record.name} of {self.twin_id}")
            request.page.first_file = response.next_file
            response = await node.ledger.Prove(request, timeout=seconds)
            piece = cast("SeriesClaim", decode_claim(response.claim, ANSWER_BYTES_MAX))
            if _outline(piece) != _outline(claim):
                raise LedgerError(Code.OVERLOADED, "a day was sealed or erased while it was read")
            claim = _joined(claim, piece)
        return claim, head


def _as_missing(gaps: Sequence[Gap], lacked: Sequence[SeriesBinding]) -> tuple[Gap, ...]:
    """Returns gaps that call the caller's own periods missing, and not private."""
    spans = [(binding.from_us, binding.reach_us + SAMPLE_LEAD_US_MAX + 1) for binding in lacked]
    result = [gap for gap in gaps if gap.kind is not GapKind.PRIVATE]
    for gap in (gap for gap in gaps if gap.kind is GapKind.PRIVATE):
        inner = (us for span in spans for us in span)
        ends = {gap.from_us, gap.to_us, *(us for us in inner if gap.from_us < us < gap.to_us)}
        for from_us, to_us in pairwise(sorted(ends)):
            is_own = any(first_us <= from_us < end_us for first_us, end_us in spans)
            kind = GapKind.MISSING if is_own else gap.kind
            result.append(replace(gap, kind=kind, from_us=from_us, to_us=to_us))
    return merged(result)


def _outline(claim: SeriesClaim) -> object:
    days = [
        (day.lacks, day.seal, day.excerpt, [s.details for s in day.segments]) for day in claim.days
    ]
    return claim.to_us, claim.detail, claim.withheld, days


def _joined(claim: SeriesClaim, other: SeriesClaim) -> SeriesClaim:
    """Returns a claim with each segment from the one that shows more. Nothing is checked here."""

    def extent(segment: SegmentProof) -> int:
        return sum(map(len, segment.excerpt)) + len(segment.refused)

    def day(one: DayProof, second: DayProof) -> DayProof:
        pairs = zip(second.segments, one.segments, strict=True)
        return replace(one, segments=tuple([max(pair, key=extent) for pair in pairs]))

    return replace(claim, days=tuple(map(day, claim.days, other.days, strict=False)))
