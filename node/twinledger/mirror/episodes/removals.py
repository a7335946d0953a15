"""Finds the episodes that were alarms until a correction removed them.

Such an episode is long enough if that correction and all later ones are left out, and enough of it
was known before that correction's block. So it follows from the blocks, whenever a mirror reads
them, and late readings refute it as they do any other.

The episodes without any correction are stored. Those between two corrections are scanned here.
"""

from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from dataclasses import replace
from functools import cache
from itertools import groupby
from operator import attrgetter
from typing import Final, NamedTuple

from twinledger.ledger.errors import LedgerError
from twinledger.ledger.limits import MINUTE_US
from twinledger.mirror.episodes import corrections, lookups, readings
from twinledger.mirror.episodes.alarm_rows import AlarmTable
from twinledger.mirror.episodes.corrections import Correction
from twinledger.mirror.episodes.pieces import END_US, Episode, State, among, episodes_of
from twinledger.mirror.episodes.readings import Lookup, Request, nearest
from twinledger.mirror.episodes.scanner import Reading, Scanner
from twinledger.mirror.episodes.scans import WORK_MAX
from twinledger.mirror.episodes.sources import block_time_us
from twinledger.mirror.episodes.splices import Layer
from twinledger.mirror.episodes.tracks import Track
from twinledger.mirror.reading.view import View

CORRECTIONS_MAX = 500
SCANS_MAX = 50
READINGS_MAX = 20_000
"""The three limits of one search."""
_NEAREST: Final = 20
_WIDENING: Final = 8
_START: Final = attrgetter("start_us")


class Removal(NamedTuple):
    """An episode that was an alarm before the correction of a block."""

    episode: Episode
    height: int


class Search:
    """The search in one corrected track, for one renewal of its alarms.

    Attributes:
        is_complete: False once it has met a limit, or a lake that is down. Then each recorded
            episode that is long enough counts, and its caller must keep the alarms that it has.
    """

    def __init__(self, table: AlarmTable, track: Track) -> None:
        self.is_complete = True
        self._table, self._track, self._view = table, track, track.in_term(table.view)
        self._condition = track.inputs.condition
        self._scans, self._readings = SCANS_MAX, READINGS_MAX
        self._before, self._latest = cache(self._scan_before), cache(self._load_latest)

    def find(
        self, from_us: int, to_us: int, current: list[Episode], recorded: list[Episode]
    ) -> list[Removal]:
        """Returns those that no alarm overlaps now, given a period's episodes in both layers."""
        taken, result = [it for it in current if it.lasted], list[Removal]()
        if (taken and self._condition.in_total) or _covers(taken, from_us, to_us):
            return []
        gone = [it for it in recorded if it.may_last and not _meets(taken, it)]
        with self._reading():
            if self._condition.in_total:
                result = self._total(gone)
            else:
                result = self._episodes(from_us, to_us, taken, gone)
        if not self.is_complete:
            taken = sorted((it.episode for it in result), key=_START)
            rest = (it for it in gone if it.lasted and not _meets(taken, it))
            result += [Removal(it, self._view.height + 1) for it in rest]
        return sorted(result, key=lambda it: it.episode.start_us)

    def behind(
        self, from_us: int, to_us: int, height: int, recorded: list[Episode]
    ) -> list[Episode]:
        """Returns the episodes that bore out a firing, given its period and its block."""
        with self._reading():
            every = self._corrections(from_us, to_us)
            for each in (it for it in every if it.height >= height):
                is_only = len(every) == 1 and any(
                    it.may_last for it in recorded[among(recorded, from_us, to_us)]
                )
                held = recorded if is_only else self._before(each)
                if result := [it for it in held[among(held, from_us, to_us)] if it.may_last]:
                    return result
        return []

    @contextmanager
    def _reading(self) -> Iterator[None]:
        try:
            yield
        except LedgerError as error:
            if error.code not in readings.OLD_SAMPLES:
                raise
            self.is_complete, self._scans = False, 0

    def _episodes(
        self, from_us: int, to_us: int, taken: list[Episode], gone: list[Episode]
    ) -> list[Removal]:
        duration_us, result = self._condition.duration_us, []
        every = self._corrections(max(from_us - duration_us, 0), to_us + duration_us)
        for it in gone:
            height = min((each.height for each in every if _bears(each, it)), default=0)
            if height and self._was_alarm(it, height):
                result.append(Removal(it, height))
        taken = sorted([*taken, *(it.episode for it in result)], key=_START)
        for each in every:
            is_within = each.from_us <= to_us and from_us < each.to_us
            if not is_within or _covers(taken, each.from_us, each.to_us - 1):
                continue
            # What it leaves of an alarm is too short, so only corrections nearby can have made one.
            near = each.from_us - duration_us, each.to_us + duration_us
            earlier = (it for it in every if it.height < each.height)
            if not any(it.from_us < near[1] and near[0] < it.to_us for it in earlier):
                continue
            for it in self._before(each):
                if it.may_last and not _meets(taken, it) and self._was_alarm(it, each.height):
                    whole = [one for one in gone if _covers([one], it.start_us, it.to_us)]
                    episode = whole[0] if whole and not _meets(taken, whole[0]) else it
                    self._track.awaits_reading |= it.end_us is None
                    result.append(Removal(episode, each.height))
                    taken = sorted([*taken, episode], key=_START)
        return result

    def _total(self, gone: list[Episode]) -> list[Removal]:
        """Readings from after a correction's block do not change the result, so it is cached."""
        track, is_recorded = self._track, bool(gone and gone[0].lasted)
        if track.removed_height == 0:
            return []
        if track.removed_height and is_recorded:
            return [Removal(gone[0], track.removed_height)]
        removal, scanner = next(self._totals(), None), track.scanners.get(False)
        if self.is_complete and scanner and not track.backlog:
            height = removal.height if removal else 0
            if not height or scanner.time_us >= block_time_us(self._view, height):
                track.removed_height = height
        if removal is None:
            return []
        track.awaits_reading |= removal.episode.end_us is None
        return [removal._replace(episode=gone[0]) if is_recorded else removal]

    def _totals(self) -> Iterator[Removal]:
        """Undoes the corrections block by block, and yields each total that was an alarm."""
        stretches = Layer(self._table.store, self._track).episodes(0, END_US)
        held = [it for it in stretches if it.state == State.HELD]
        for height, of_block in groupby(self._corrections(0, END_US), attrgetter("height")):
            for each in of_block:
                held = self._undone(held, each)
                if not self.is_complete:
                    return
            known_us = sum(max(self._known_us(it, height), 0) for it in held)
            if known_us >= self._condition.duration_us and (total := lookups.summed(held)):
                lasted = total.held_us >= self._condition.duration_us
                yield Removal(total._replace(lasted=lasted), height)

    def _undone(self, held: list[Episode], correction: Correction) -> list[Episode]:
        near = held[among(held, correction.from_us - 1, correction.to_us)]
        from_us = min([correction.from_us, *(it.start_us for it in near)])
        to_us = max([correction.to_us, *(it.to_us for it in near)])
        new = self._before(correction._replace(from_us=from_us, to_us=to_us))
        rest = (it for it in held if it not in near and not _meets(new, it))
        return sorted([*rest, *new], key=_START)

    def _corrections(self, from_us: int, to_us: int) -> list[Correction]:
        """Returns those that bear on a period, each up to its series' next value, newest first."""
        view = self._view
        wanted = corrections.periods(view, self._track.inputs, from_us, to_us, with_previous=True)
        every = corrections.newest(view, wanted, CORRECTIONS_MAX + 1)
        if len(every) > CORRECTIONS_MAX:
            self.is_complete = False
            return []
        later = nearest(
            view, [Lookup(it.source, it.to_us, END_US, False) for it in every], _NEAREST
        )
        ends = (next((it[0] + 1 for it in own if it[2] is not None), END_US) for own in later)
        return [it._replace(to_us=end_us) for it, end_us in zip(every, ends, strict=True)]

    def _scan_before(self, correction: Correction) -> list[Episode]:
        """Returns the whole episodes on which a correction bears, without it and later ones."""
        margin_us = self._condition.duration_us * (not self._condition.in_total) + MINUTE_US
        while True:
            from_us, to_us = max(correction.from_us - margin_us, 0), correction.to_us + margin_us
            to_us = to_us if to_us < self._table.now_us else END_US
            every = self._scan(self._view, from_us, to_us, correction.height)
            near = [it for it in every if _bears(correction, it) and it.state != State.UNKNOWN]
            if not any(0 < it.start_us <= from_us or it.end_us == to_us for it in near):
                return [it for it in near if it.state == State.HELD]
            margin_us *= _WIDENING

    def _scan(self, view: View, from_us: int, to_us: int, height: int) -> list[Episode]:
        """Returns the stretches of a period without the corrections from a block on."""
        inputs, self._scans = self._track.inputs, self._scans - 1
        if self._scans >= 0 and self._readings > 0:
            request = Request(inputs, from_us, to_us, corrected_by=height - 1)
            ((own, end_us),) = readings.load(view, [request], self._readings // len(inputs.sources))
            self._readings -= len(own)
            scanner = Scanner(self._condition, (it.column for it in inputs.sources if it.bound))
            pieces, end_us = scanner.scan(own, from_us, end_us, self._table.now_us, WORK_MAX)
            if end_us == to_us:
                every = episodes_of(self._condition, pieces)
                return [lookups.with_heights(view, self._track, it) for it in every]
        self.is_complete, self._scans = False, 0
        return []

    def _was_alarm(self, it: Episode, height: int) -> bool:
        return self._known_us(it, height) >= self._condition.duration_us

    def _known_us(self, it: Episode, height: int) -> int:
        """Returns how long an episode was known to be before a block; -1 if it was unknown."""
        view, inputs = replace(self._view, height=height - 1), self._track.inputs
        now_us, first = block_time_us(view, height), (it.start_us, it.first_height)
        latest = [(each[0], each[3]) for each in self._latest(height) if each[0] >= it.start_us]
        if self._condition.silent:
            first = it.start_us, 0
        elif it.first_height >= height:
            wanted = [Lookup(each, it.start_us, it.to_us, False) for each in inputs.sources]
            every = (each for own in nearest(view, wanted if latest else [], 1) for each in own)
            first = min(((each[0], each[3]) for each in every), default=(END_US, 0))
        if first[0] == END_US:
            return -1
        # A value holds for as long as the ledger has known it.
        until_us = max(
            time_us + now_us - block_time_us(view, heard) if heard else now_us
            for time_us, heard in (first, *latest)
        )
        return min(until_us, it.to_us) - first[0]

    def _load_latest(self, height: int) -> list[Reading]:
        wanted = [Lookup(it, 0, END_US, False) for it in self._track.inputs.sources]
        every = nearest(replace(self._view, height=height - 1), wanted, -_NEAREST)
        return [it for own in every for it in own]


def _bears(correction: Correction, it: Episode) -> bool:
    return it.overlaps(correction.from_us - 1, correction.to_us)


def _meets(episodes: Sequence[Episode], it: Episode) -> bool:
    return bool(episodes[among(episodes, it.start_us, it.to_us)])


def _covers(episodes: Sequence[Episode], from_us: int, to_us: int) -> bool:
    return any(to_us <= it.to_us for it in episodes[among(episodes, from_us, from_us + 1)])
