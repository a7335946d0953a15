"""Checks that the leaves of an excerpt are of the right twin and series, and converts gaps.

The caller must check that the excerpt's segment is committed.
"""

from dataclasses import replace
from typing import Final, NamedTuple, cast

from twinledger.client.connection.nodes import RemoteNode
from twinledger.client.private_series.reading.holder_calls import HolderCalls
from twinledger.client.private_series.reading.pages import page_request, require
from twinledger.client.proofs import Question
from twinledger.client.reading.verified_reads import VerifiedReads
from twinledger.client.records.twins import TwinUpdate
from twinledger.core.ledger.canonical import encode
from twinledger.core.ledger.errors import Code
from twinledger.core.ledger.limits import DAY_US
from twinledger.core.proofs.bundle import decode_claim
from twinledger.core.proofs.checking.reads import checked_values
from twinledger.core.proofs.claims import StateClaim
from twinledger.core.proofs.series.excerpts import evident_refusal
from twinledger.core.proofs.series.gaps import Gap, GapKind
from twinledger.core.proofs.series.scope import Scope
from twinledger.core.segments.leaves import Leaf
from twinledger.core.twins.private.bindings import PrivateSeries, twin_number_key
from twinledger.core.twins.private.days import SegmentEntry
from twinledger.core.twins.private.keys import ALL_HOURS, split_key
from twinledger.core.twins.series.totals import CALENDAR_END_US
from twinledger.v1.segment_service_pb2 import Omitted

_KINDS: Final = {Code.CONTENT_UNAVAILABLE: GapKind.MISSING, Code.SERIES_ERASED: GapKind.EXPIRED}
_ALWAYS: Final = Scope(0, CALENDAR_END_US - DAY_US, "totals")


class Segment(NamedTuple):
    """A committed segment. Its number in its day is not known."""

    collection: str
    day: int
    entry: SegmentEntry

    @classmethod
    def of(cls, notice: TwinUpdate) -> "Segment":
        """Returns the segment of a watch's notice."""
        commit = notice.operation.commit_segment
        entry = SegmentEntry(
            0, commit.root, commit.hours, notice.origin, commit.file, commit.corrects
        )
        return cls(commit.collection, commit.day, entry)

    def check(self, leaf: Leaf, record: PrivateSeries) -> None:
        """Raises unless a leaf of a twin is of this series, and of a valid form and period."""
        parts = split_key(leaf.key)
        binding = record.bindings[parts.binding]
        is_own = parts.series == record.number and binding.collection == self.collection
        require(is_own, "it shows the samples of another series")
        require(not evident_refusal(leaf, self.day, self.entry, binding), "it shows a refused leaf")


def gap_of(omitted: Omitted) -> Gap:
    """Converts a node's unverified report that samples do not count."""
    require(
        0 < omitted.hours <= ALL_HOURS and omitted.day * DAY_US < _ALWAYS.to_us,
        "a gap is malformed",
    )
    kind = _KINDS.get(Code(omitted.code), GapKind.REFUSED)
    gap = Gap.of_hours(kind, omitted.day, omitted.hours, omitted.author)
    return replace(gap, code=omitted.code if kind is GapKind.REFUSED else "", is_makers_word=True)


async def check_number(
    calls: HolderCalls, node: RemoteNode, seconds: float, name: tuple[str, str], number: int
) -> None:
    """Has a holder prove the number of a twin, which is named with one of its readable series."""
    if not isinstance(calls.reads, VerifiedReads):
        return
    question = Question("series", {"twin_id": name[0], "series": name[1], **_ALWAYS._asdict()})
    request, head = await page_request(calls, question)
    request.page.only_number = True
    response = await node.ledger.Prove(request, timeout=seconds)
    claim = cast("StateClaim", decode_claim(response.claim))
    values = [(proof.key, proof.value) for proof in claim.values]
    is_own = values == [(twin_number_key(number), encode(name[0]))]
    require(is_own and head and checked_values(claim, head), "it shows another twin's samples")
