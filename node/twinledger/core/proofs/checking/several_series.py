"""Checks one claim for the samples of several series of a twin, so that each page is opened once.

It is the claim of a series with more leaves of the twin. Only clients read it: it is in no bundle,
and its gaps do not say which series they concern.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Iterator
from dataclasses import replace
from typing import Any, Final, NamedTuple

from twinledger.core.ledger.canonical import decode
from twinledger.core.ledger.heads.checkpoint import Checkpoint
from twinledger.core.proofs.checking.reads import checked_part
from twinledger.core.proofs.checking.series import Records, day_contents, disclosed_spans
from twinledger.core.proofs.claims import PartProof, SeriesClaim
from twinledger.core.proofs.series.gaps import Gap, merged
from twinledger.core.proofs.series.result import SealWord
from twinledger.core.proofs.series.scope import Scope, Span
from twinledger.core.segments.leaves import Leaf
from twinledger.core.segments.merging import CorrectedHour, corrected
from twinledger.core.twins.private.bindings import PrivateSeries
from twinledger.core.twins.private.keys import (
    BINDING_SHIFT,
    PART_MASK,
    KeyParts,
    slot_of,
    split_key,
)

SERIES_MAX: Final = 32


class SeveralSeries(NamedTuple):
    """A claim's hours, each with its series' name and ordered by time, and what they lack."""

    hours: list[tuple[str, CorrectedHour]]
    gaps: tuple[Gap, ...]
    seals: tuple[SealWord, ...]
    leaves: dict[int, dict[int, list[Leaf]]]


def records_in(twin: PartProof) -> list[PrivateSeries]:
    """Returns the series of a claim, ordered by their numbers."""
    leaves: dict[bytes, Any] = {leaf.leaf.key: decode(leaf.leaf.record) for leaf in twin.leaves}
    records = [PrivateSeries.read(twin.id, key.decode(), leaf) for key, leaf in leaves.items()]
    return sorted(records, key=lambda series: series.number)


def spans_of(scope: Scope, records: Iterable[PrivateSeries], twin_number: int) -> Iterator[Span]:
    """Yields the spans of several series. Their numbers have 256 times the series' added."""
    for record in records:
        for span in scope.spans(record, twin_number):
            yield span._replace(number=KeyParts(0, record.number, span.number).key >> BINDING_SHIFT)


def read_several(claim: SeriesClaim, head: Checkpoint | None) -> SeveralSeries:
    """Checks such a claim as `read_series` does."""
    twin = claim.state.twin
    scope = Scope(claim.from_us, claim.to_us, "samples")
    scope.check()
    state = Records(replace(claim.state, twin=replace(twin, leaves=twin.leaves[:1])), head)
    checked_part(state.header, twin)
    records = {record.number: record for record in records_in(twin)}
    gaps = list[Gap]()
    spans = disclosed_spans(claim, spans_of(scope, records.values(), claim.state.number), gaps)
    groups = {
        span.slot: (records[split_key(span.slot).series].name, span.binding.from_us)
        for span in spans
    }
    leaves = defaultdict[tuple[int, int, str, int], list[Leaf]](list)
    contents = [*day_contents(claim, state, scope, spans, gaps)]
    for content in contents:
        gaps += content.gaps
        for key in sorted(content.leaves):
            leaves[content.day, key & PART_MASK, *groups[slot_of(key)]] += content.leaves[key]
    return SeveralSeries(
        [(leaf[2], corrected(leaves[leaf])) for leaf in sorted(leaves)],
        merged(gaps),
        tuple([seal for day in contents for seal in day.seals]),
        {day_content.day: day_content.leaves for day_content in contents},
    )
