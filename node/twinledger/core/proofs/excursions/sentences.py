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


def shape_of(it: Excursion, later_blocks: int) -> Shape:
    """Returns what a claim proves, given how many blocks follow it in the signed head."""
    records = it.records
    readings = it.readings
    leading = it.leading

    def held_by(episodes: Iterable[Episode]) -> dict[str, int]:
        return by_custodian(share for each in episodes for share in shares_of(each, it.legs))

    peaks = [leading.peak, *(each.peak for each in leading.shorter)]
    head = {"latest": it.terms.head.latest, "withdrawn": it.terms.head.withdrawn}
    return {
        **{name: getattr(it.claim, name) for name in ("id", "rule", "series", "from_us", "to_us")},
        **{name: getattr(it, name) for name in ("clause", "judge", "readings", "legs", "entries")},
        **{name: getattr(it, name) for name in ("current", "recorded", "leading", "times_us")},
        **{name: getattr(records, name) for name in ("states", "operations", "others")},
        "header": records.last.header,
        "later_blocks": later_blocks,
        "terms": it.terms._asdict() | head,
        "updates": len({event.event.version for event in records.events}),
        "leaves": [
            {**leaf, "key": key} for at in records.states for key, leaf in at.leaves.items()
        ],
        "samples": [{"time_us": time_us, "value": value} for time_us, value in readings.current],
        "corrections": to_json(readings.corrections),
        "private": readings.private and of_series(readings.private.to_json()),
        "withheld": [Episode(gap.from_us, gap.to_us) for gap in readings.withheld],
        "is_only_withheld": readings.is_only_withheld,
        "is_as_recorded": leading is it.recorded,
        "worst": worst(it.judge, peaks) if it.judge else None,
        "unread_us": _unread_us(it),
        "uncertain_us": _uncertain_us(it),
        "unseen_with": _unseen_with(it),
        "doubt": _doubt(it),
        "shares": lambda episode: [*shares_of(episode, it.legs)],
        "held_by": held_by,
    }


def _unseen_with(it: Excursion) -> Leg | None:
    """Returns another custodian's leg with the last good reading, if a gap follows that."""
    for first in it.leading.excursions[:1]:
        if first.previous_us is not None and first.start_us - first.previous_us > GAP_US:
            leg = it.legs[leg_at(it.legs, first.previous_us)]
            return None if leg.custodian == it.leading.shares[0].leg.custodian else leg
    return None


def _doubt(it: Excursion) -> Shape | None:
    """Returns the first possible insertion, and prefers one whose author is proven."""
    layers = [
        [*figures.excursions, *figures.shorter] for figures in (it.current, it.recorded) if figures
    ]
    doubts = [
        insertion for layer in layers if it.judge for insertion in insertions(it.readings, layer)
    ]
    if not doubts:
        return None
    doubt = min(doubts, key=lambda insertion: not insertion.others)
    start_us = next(episode.start_us for layer in layers for episode in layer)
    reason = doubt.reason.name.lower().replace("_", " ")
    return doubt._asdict() | {"reason": reason, "start_us": start_us}


def _uncertain_us(it: Excursion) -> int:
    """Returns for how long the excursions lie where a reading that is not shown may hold."""
    times_us = [*it.times_us, it.claim.to_us]
    last = len(times_us) - 1
    holes = merged(
        Gap(GapKind.PRIVATE, hole.from_us, times_us[bisect_left(times_us, hole.to_us, hi=last)])
        for hole in it.readings.holes
    )
    return max(
        sum(
            max(min(excursion.until_us, at.to_us) - max(excursion.start_us, at.from_us), 0)
            for excursion in figures.excursions
            for at in holes
        )
        for figures in (it.leading, it.current)
    )


def _unread_us(it: Excursion) -> int:
    """Returns the length of the period's gaps, in which an excursion would have gone unseen.

    The periods of other readers do not count.
    """
    others = it.readings.withheld
    lengths_us = (
        end - start - sum(max(min(end, at.to_us) - max(start, at.from_us), 0) for at in others)
        for start, end in pairwise([*it.times_us, it.readings.to_us])
        if end - start > GAP_US
    )
    return sum(length_us for length_us in lengths_us if length_us > GAP_US)
