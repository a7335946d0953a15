"""Finds the episodes that were alarms until a correction removed them.

Such an episode is long enough if that correction and all later ones are left out, and enough of it
was known before that correction's block, where it ends at the latest. So it follows from the
blocks, whenever a mirror reads them, and late readings refute it as they do any other.
"""

from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field
from operator import attrgetter, itemgetter
from typing import Final, NamedTuple

from twinledger.core.ledger.limits import MINUTE_US
from twinledger.core.twins.records import SAMPLE_LEAD_US_MAX
from twinledger.mirror.episodes import lookups
from twinledger.mirror.episodes.corrections import Correction
from twinledger.mirror.episodes.past import Past
from twinledger.mirror.episodes.pieces import END_US, Episode, within
from twinledger.mirror.episodes.sources import block_time_us

_RUN_US: Final = MINUTE_US
"""Corrections of neighbouring hours that follow each other sooner than this count as one."""


class Removal(NamedTuple):
    """An episode that was an alarm before the correction of a block."""

    episode: Episode
    height: int


@dataclass(slots=True)
class Search:
    """The result for one period.

    Attributes:
        removals: In order of time. They overlap no other alarm.
        shortened: The recorded episodes that are still alarms in a part. That one stands for the
            parts which a correction of several hours leaves on its way.
        is_complete: If not, the alarms that are stored must stay.
        awaited_us: A new reading before this time may change the result.
    """

    removals: list[Removal] = field(default_factory=list)
    shortened: list[Episode] = field(default_factory=list)
    is_complete: bool = True
    awaited_us: int = 0


def find(
    past: Past, span: tuple[int, int], current: list[Episode], recorded: list[Episode]
) -> Search:
    """Searches a period, given its episodes. In doubt, each long recorded one counts."""
    taken = [episode for episode in current if episode.lasted]
    result = Search()
    is_total = past.condition.in_total
    if (taken and is_total) or _covers(taken, *span):
        return result
    with past.reading():
        result = _total(past) if is_total else _episodes(past, span, taken, recorded)
        if result.removals:
            result.awaited_us = past.horizon_us(max(removal.height for removal in result.removals))
    if past.track.lacks_samples:
        return Search(is_complete=False)
    if not (past.lists_all if is_total else past.is_complete):
        rest = (Removal(episode, past.view.height + 1) for episode in recorded if episode.lasted)
        result.removals = _apart(taken, [*result.removals, *rest])
    result.is_complete = past.is_complete
    return result


def behind(past: Past, span: tuple[int, int], height: int) -> Iterator[Episode]:
    """Yields the episodes in a firing's period, before each correction since its block."""
    with past.reading():
        for _, held in past.undo(*span, after=height - 1):
            yield from (episode for episode in held if episode.may_last)


def _total(past: Past) -> Search:
    """The removal has the last block before which it was reached, and its longest figures."""
    duration_us = past.condition.duration_us
    candidates = []
    for height, held in past.undo(0, END_US):
        latest_us = block_time_us(past.view, height) + SAMPLE_LEAD_US_MAX
        at_most_us = sum(
            max(min(episode.to_us, latest_us) - episode.start_us, 0) for episode in held
        )
        if at_most_us >= duration_us:
            candidates.append((at_most_us, height, held))
    totals = ((height, _total_before(past, height, held)) for _, height, held in candidates)
    last_height, longest = next((total for total in totals if total[1]), (0, None))
    if longest is None:
        return Search()
    for at_most_us, height, held in sorted(candidates, key=itemgetter(0), reverse=True):
        if at_most_us < longest.held_us:
            break
        total = _total_before(past, height, held)
        longest = total if total and total.held_us >= longest.held_us else longest
    return Search([Removal(longest, last_height)])


def _total_before(past: Past, height: int, held: list[Episode]) -> Episode | None:
    """Returns the sum of the `held` episodes, if enough of them was known before a block."""
    if sum(max(past.known_us(episode, height), 0) for episode in held) < past.condition.duration_us:
        return None
    *rest, last = within(held, 0, horizon_us := past.horizon_us(height))
    total = lookups.summed([*rest, past.ended(last, horizon_us, height)]) or last
    return total._replace(lasted=True)


def _episodes(
    past: Past, span: tuple[int, int], taken: list[Episode], recorded: list[Episode]
) -> Search:
    duration_us = past.condition.duration_us
    first = list[Removal]()
    all_corrections = past.corrections(max(span[0] - duration_us, 0), span[1] + duration_us)
    for episode in (
        episode for episode in recorded if episode.may_last and not _covers(taken, *episode.span)
    ):
        own = (
            removal.height
            for removal in all_corrections
            if episode.overlaps(removal.from_us - 1, removal.to_us)
        )
        if (height := min(own, default=0)) and past.known_us(episode, height) >= duration_us:
            first.append(Removal(past.ended(episode, past.horizon_us(height)), height))
    in_term = [removal for removal in first if removal.height >= past.track.first_height]
    remaining = [episode for episode, _ in first if within(taken, *episode.span)]
    shortened = [episode for episode, _ in in_term if episode in remaining]
    gone = [episode for episode, _ in in_term if episode not in shortened]
    longer = []
    between = []
    for correction in (
        removal
        for removal in all_corrections
        if removal.from_us <= span[1] and span[0] < removal.to_us
    ):
        reach = correction.from_us, correction.to_us - 1
        if _covers(taken, *reach) or _covers(gone, *reach) or not past.is_complete:
            continue
        if not _may_remove(
            past, correction, all_corrections, _covers(shortened, reach[0], reach[0] + 1)
        ):
            continue
        horizon_us = past.horizon_us(correction.height)
        for episode in past.before(*correction[:3], horizon_us):
            if (
                _covers(gone, *episode.span)
                or past.known_us(episode, correction.height) < duration_us
            ):
                continue
            between.append(Removal(episode, correction.height))
            if _covers(recorded, *episode.span):
                original = past.ended(within(recorded, *episode.span)[0], horizon_us)
                longer.append(Removal(original, correction.height))
    between.sort(key=lambda removal: -removal.episode.held_us)
    return Search(_apart(taken, [*longer, *in_term, *between, *first]), remaining)


def _may_remove(
    past: Past, candidate: Correction, all_corrections: list[Correction], is_in_shortened: bool
) -> bool:
    """Returns whether a correction may have removed an alarm which earlier ones had shaped."""
    earlier = [correction for correction in all_corrections if correction.height < candidate.height]
    duration_us = past.condition.duration_us
    # What it leaves of that alarm is too short, so one of those lies within the duration.
    from_us = candidate.from_us - duration_us
    to_us = candidate.to_us + duration_us
    near = [
        correction.height
        for correction in earlier
        if correction.from_us < to_us and from_us < correction.to_us
    ]
    if not (is_in_shortened and earlier):
        return bool(near)
    return not near or block_time_us(past.view, max(near)) + _RUN_US <= block_time_us(
        past.view, candidate.height
    )


def _apart(taken: list[Episode], candidates: Iterable[Removal]) -> list[Removal]:
    """Returns those that overlap no alarm and no earlier candidate."""
    result = []
    for candidate in candidates:
        if not within(taken, *candidate.episode.span):
            result.append(candidate)
            taken = sorted([*taken, candidate.episode], key=attrgetter("start_us"))
    return sorted(result, key=lambda removal: removal.episode.start_us)


def _covers(episodes: list[Episode], from_us: int, to_us: int) -> bool:
    return any(to_us <= episode.to_us for episode in within(episodes, from_us, from_us + 1))
