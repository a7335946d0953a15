"""Gives the evidence for an alarm the shape that its templates read: `sentences/excursion.txt`."""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Iterable
from itertools import pairwise

from twinledger.core.ledger.json_form import to_json
from twinledger.core.proofs.excursions.episodes import GAP_US, Episode, leg_at, shares_of, worst
from twinledger.core.proofs.excursions.insertions import insertions
from twinledger.core.proofs.excursions.legs import Leg
from twinledger.core.proofs.excursions.result import Excursion, by_custodian
from twinledger.core.proofs.series.gaps import Gap, GapKind, merged
from twinledger.core.proofs.wording.functions import Shape
from twinledger.core.proofs.wording.shapes import of_series


def shape_of(excursion: Excursion, later_blocks: int) -> Shape:
    """Returns what a claim proves, given how many blocks follow it in the signed head."""
    records = excursion.records
    readings = excursion.readings
    leading = excursion.leading

    def held_by(episodes: Iterable[Episode]) -> dict[str, int]:
        return by_custodian(
            share for episode in episodes for share in shares_of(episode, excursion.legs)
        )

    peaks = [leading.peak, *(episode.peak for episode in leading.shorter)]
    head = {"latest": excursion.terms.head.latest, "withdrawn": excursion.terms.head.withdrawn}
    return {
        **{
            name: getattr(excursion.claim, name)
            for name in ("id", "rule", "series", "from_us", "to_us")
        },
        **{
            name: getattr(excursion, name)
            for name in ("clause", "judge", "readings", "legs", "entries")
        },
        **{
            name: getattr(excursion, name)
            for name in ("current", "recorded", "leading", "times_us")
        },
        **{name: getattr(records, name) for name in ("states", "operations", "others")},
        "header": records.last.header,
        "later_blocks": later_blocks,
        "terms": excursion.terms._asdict() | head,
        "updates": len({event.event.version for event in records.events}),
        "leaves": [
            {**leaf, "key": key} for at in records.states for key, leaf in at.leaves.items()
        ],
        "samples": [{"time_us": time_us, "value": value} for time_us, value in readings.current],
        "corrections": to_json(readings.corrections),
        "private": readings.private and of_series(readings.private.to_json()),
        "withheld": [Episode(gap.from_us, gap.to_us) for gap in readings.withheld],
        "is_only_withheld": readings.is_only_withheld,
        "is_as_recorded": leading is excursion.recorded,
        "worst": worst(excursion.judge, peaks) if excursion.judge else None,
        "unread_us": _unread_us(excursion),
        "uncertain_us": _uncertain_us(excursion),
        "unseen_with": _unseen_with(excursion),
        "doubt": _doubt(excursion),
        "shares": lambda episode: [*shares_of(episode, excursion.legs)],
        "held_by": held_by,
    }


def _unseen_with(excursion: Excursion) -> Leg | None:
    """Returns another custodian's leg with the last good reading, if a gap follows that."""
    for first in excursion.leading.excursions[:1]:
        if first.previous_us is not None and first.start_us - first.previous_us > GAP_US:
            leg = excursion.legs[leg_at(excursion.legs, first.previous_us)]
            return None if leg.custodian == excursion.leading.shares[0].leg.custodian else leg
    return None


def _doubt(excursion: Excursion) -> Shape | None:
    """Returns the first possible insertion, and prefers one whose author is proven."""
    layers = [
        [*figures.excursions, *figures.shorter]
        for figures in (excursion.current, excursion.recorded)
        if figures
    ]
    doubts = [
        insertion
        for layer in layers
        if excursion.judge
        for insertion in insertions(excursion.readings, layer)
    ]
    if not doubts:
        return None
    doubt = min(doubts, key=lambda insertion: not insertion.others)
    start_us = next(episode.start_us for layer in layers for episode in layer)
    reason = doubt.reason.name.lower().replace("_", " ")
    return doubt._asdict() | {"reason": reason, "start_us": start_us}


def _uncertain_us(evidence: Excursion) -> int:
    """Returns for how long the excursions lie where a reading that is not shown may hold."""
    times_us = [*evidence.times_us, evidence.claim.to_us]
    last = len(times_us) - 1
    holes = merged(
        Gap(GapKind.PRIVATE, hole.from_us, times_us[bisect_left(times_us, hole.to_us, hi=last)])
        for hole in evidence.readings.holes
    )
    return max(
        sum(
            max(min(excursion.until_us, at.to_us) - max(excursion.start_us, at.from_us), 0)
            for excursion in figures.excursions
            for at in holes
        )
        for figures in (evidence.leading, evidence.current)
    )


def _unread_us(excursion: Excursion) -> int:
    """Returns the length of the period's gaps, in which an excursion would have gone unseen.

    The periods of other readers do not count.
    """
    others = excursion.readings.withheld
    lengths_us = (
        end - start - sum(max(min(end, at.to_us) - max(start, at.from_us), 0) for at in others)
        for start, end in pairwise([*excursion.times_us, excursion.readings.to_us])
        if end - start > GAP_US
    )
    return sum(length_us for length_us in lengths_us if length_us > GAP_US)
