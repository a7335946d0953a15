"""A track's episodes as they would be without the corrections from a given block on.

Those with all corrections and those with none are stored. Where corrections lie close together,
the ones in between are scanned here, within limits.
"""

from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from dataclasses import replace
from itertools import groupby
from operator import attrgetter
from typing import Final

from twinledger.core.ledger.errors import LedgerError
from twinledger.core.ledger.limits import MINUTE_US
from twinledger.mirror.episodes import corrections, lookups, readings
from twinledger.mirror.episodes.alarm_rows import AlarmTable
from twinledger.mirror.episodes.corrections import Correction
from twinledger.mirror.episodes.pieces import (
    END_US,
    Episode,
    Piece,
    State,
    episodes_of,
    hull,
    within,
)
from twinledger.mirror.episodes.readings import Lookup, Request, nearest
from twinledger.mirror.episodes.scanner import Scanner
from twinledger.mirror.episodes.scans import WORK_MAX
from twinledger.mirror.episodes.sources import block_time_us
from twinledger.mirror.episodes.splices import Layer
from twinledger.mirror.episodes.tracks import Track
from twinledger.mirror.reading.view import View

CORRECTIONS_MAX = 500
SCANS_MAX = 50
READINGS_MAX = 20_000
"""The three limits of one `Past`."""
CUT: Final = "cut"
"""The `reason` of an episode that ends only because nothing more was known of it."""
_NEAREST: Final = 20
_WIDENING: Final = 8


class Past:
    """One corrected track, for one renewal of its alarms.

    Attributes:
        is_complete: False once it has met a limit, or a lake that is down.
        lists_all: False if the corrections were too many to list.
    """

    def __init__(self, table: AlarmTable, track: Track) -> None:
        self.is_complete = self.lists_all = True
        self.table = table
        self.track = track
        self.view = track.in_term(table.view)
        self.condition = track.inputs.condition
        self._readings = READINGS_MAX
        self._scans: dict[tuple[int, ...], list[Episode]] = {}
        self._latest: dict[int, list[tuple[int, int]]] = {}

    @contextmanager
    def reading(self) -> Iterator[None]:
        """Ends its block early if old samples cannot be read."""
        try:
            yield
        except LedgerError as error:
            if error.code not in readings.OLD_SAMPLES:
                raise
            self.is_complete, self.track.lacks_samples = False, True

    def corrections(self, from_us: int, to_us: int) -> list[Correction]:
        """Returns those that bear on a period, each up to its series' next value, newest first."""
        wanted = corrections.with_previous(self.view, self.track.inputs, from_us, to_us)
        newest = corrections.newest(self.view, wanted, CORRECTIONS_MAX + 1)
        if len(newest) > CORRECTIONS_MAX:
            self.is_complete = self.lists_all = False
            return []
        wanted = [
            Lookup(correction.source, correction.to_us, END_US, False) for correction in newest
        ]
        later = nearest(self.view, wanted, _NEAREST)
        ends = (
            next((reading[0] + 1 for reading in own if reading[2] is not None), END_US)
            for own in later
        )
        return [
            correction._replace(to_us=end_us)
            for correction, end_us in zip(newest, ends, strict=True)
        ]

    def stored(self, from_us: int, to_us: int, *, as_recorded: bool = False) -> list[Episode]:
        """Returns the episodes of a period, with all corrections or with none."""
        stretches = Layer(self.table.store, self.track, as_recorded).episodes(from_us, to_us)
        return [episode for episode in stretches if episode.state == State.HELD]

    def undo(self, from_us: int, to_us: int, after: int = 0) -> Iterator[tuple[int, list[Episode]]]:
        """Yields each block that corrected a period, newest first, with the episodes before it.

        Beyond the limits, the recorded episodes stand in for those that it cannot scan.
        """
        held = self.stored(from_us, to_us)
        near = self.stored(from_us, to_us, as_recorded=True) if from_us else []
        all_corrections = self.corrections(
            *hull([(from_us, to_us), *(episode.span for episode in near)])
        )
        own = (
            correction
            for correction in all_corrections
            if correction.from_us <= to_us and from_us < correction.to_us
        )
        for height, of_block in groupby(own, attrgetter("height")):
            if height <= after:
                return
            for undone in of_block:
                held = self._undone(
                    held,
                    undone,
                    [correction for correction in all_corrections if correction.height < height],
                )
            yield height, within(held, from_us, to_us)

    def _undone(
        self, held: list[Episode], undone: Correction, earlier: list[Correction]
    ) -> list[Episode]:
        old = within(held, undone.from_us - 1, undone.to_us)
        span = hull([(undone.from_us, undone.to_us), *(episode.span for episode in old)])
        new = self.stored(span[0] - 1, span[1], as_recorded=True)
        from_us, to_us = hull([span, *(episode.span for episode in new)])
        # Hours that only touch change nothing for each other, unless an episode lies across them.
        slack_us = 1 if old or new or self.condition.reads_before else -1
        if any(
            correction.from_us < to_us + slack_us and from_us - slack_us < correction.to_us
            for correction in earlier
        ):
            scanned = self.before(undone.height, *span)
            new = scanned if self.is_complete else new
        rest = (
            episode for episode in held if episode not in old and not within(new, *episode.span)
        )
        return sorted([*rest, *new], key=attrgetter("start_us"))

    def before(
        self, height: int, from_us: int, to_us: int, until_us: int = END_US
    ) -> list[Episode]:
        """Returns the whole episodes that touch a period, without the corrections from a block on.

        None goes on beyond `until_us`.
        """
        stretches = self.stretches(self.view, height, from_us, to_us, until_us)
        held = (episode for episode in stretches if episode.state == State.HELD)
        return [
            episode._replace(reason=CUT) if episode.end_us == until_us else episode
            for episode in held
        ]

    def stretches(
        self, view: View, height: int, from_us: int, to_us: int, until_us: int
    ) -> list[Episode]:
        """Returns the episodes before a block by a view's readings, and unchecked stretches."""
        margin_us = MINUTE_US + (0 if self.condition.in_total else self.condition.duration_us)
        while True:
            first_us = max(from_us - margin_us, 0)
            last_us = to_us + margin_us
            last_us = min(last_us if last_us < self.table.now_us else END_US, until_us)
            stretches = within(self._scan(view, first_us, last_us, height), from_us - 1, to_us)
            known = (episode for episode in stretches if episode.state != State.UNKNOWN)
            if not any(
                0 < episode.start_us <= first_us or episode.to_us == last_us < until_us
                for episode in known
            ):
                return stretches
            margin_us *= _WIDENING

    def ended(self, episode: Episode, end_us: int, height: int = 1) -> Episode:
        """Cuts off an episode that lacks the corrections from a block on."""
        if episode.to_us <= end_us:
            return episode
        layer = Layer(self.table.store, self.track, as_recorded=True)
        stored = layer.pieces(episode.start_us, end_us) if height == 1 else []
        if stored[1:] and not self.condition.silent:  # so a long one costs only its last piece
            scanned = self._scan(self.view, stored[-1].start_us, end_us, height, stored[:-1])
        else:
            scanned = self.before(height, episode.start_us + 1, end_us, end_us)
        if scanned:
            return scanned[-1]._replace(reason=CUT)
        # Beyond the limits. Its peak and its last reading may lie after the cut.
        cut = episode._replace(end_us=end_us, counted_us=end_us, held_us=end_us - episode.start_us)
        return cut._replace(moment_us=end_us - 1, peak=None, peak_us=None, reason=CUT)

    def _scan(
        self, view: View, from_us: int, to_us: int, height: int, earlier: Sequence[Piece] = ()
    ) -> list[Episode]:
        track, inputs = self.track, self.track.inputs
        key = view.height, from_us, to_us, height, len(earlier)
        if key in self._scans:
            return self._scans[key]
        if self.is_complete and len(self._scans) < SCANS_MAX and self._readings > 0:
            request = Request(inputs, from_us, to_us, corrected_by=height - 1)
            count = max(self._readings // len(inputs.series), 1)
            ((own, end_us),) = readings.load(view, [request], count)
            self._readings -= len(own)
            scanner = Scanner(
                self.condition, (source.column for source in inputs.sources if source.private)
            )
            pieces, end_us = scanner.scan(own, from_us, end_us, self.table.now_us, WORK_MAX)
            if end_us == to_us:
                episodes = episodes_of(self.condition, [*earlier, *pieces])
                self._scans[key] = [
                    lookups.with_heights(view, track, episode) for episode in episodes
                ]
                return self._scans[key]
        self.is_complete = False
        return []

    def horizon_us(self, height: int) -> int:
        """Returns where the episodes that were known before a block end at the latest.

        The last value holds only for as long as an alarm needs. Readings that come after the
        correction with later times are then no part of what it has removed.
        """
        condition = self.condition
        inputs = self.track.inputs
        last = self._last(height)
        end_us = max(self._held_until_us(height, *point) for point in [(0, 0), *last])
        # The first value of a property applies to imported history too.
        last = [point for point in last if point != (inputs.created_us, inputs.created_height)]
        if last and not condition.has_clock:
            time_us, heard_height = max(last)
            if heard_height < self.track.first_height:
                time_us = max(time_us, block_time_us(self.view, self.track.first_height))
            end_us = min(end_us, time_us + max(condition.duration_us, condition.rule.dead_time_us))
        return end_us + 1

    def known_us(self, episode: Episode, height: int) -> int:
        """Returns how long an episode was known to be before a block; below 0 if it was unknown."""
        if episode.start_us >= self.horizon_us(height):
            return -1
        first = episode.start_us, 0 if self.condition.silent else episode.first_height
        last = [point for point in self._last(height) if point[0] >= episode.start_us]
        if first[1] >= height:
            first = min(
                self._nearest(height, *episode.span, 1) if last else [], default=(END_US, 0)
            )
        until_us = max(self._held_until_us(height, *point) for point in (first, *last))
        return min(until_us, episode.to_us) - first[0]

    def has_reading(self, episode: Episode, heights: range) -> bool:
        """Returns whether a block in `heights` has a reading in an episode; True if in doubt."""
        if episode.height < heights.stop or episode.heard_height in heights:
            return episode.height >= heights.start
        wanted = [Lookup(source, *episode.span, True) for source in self.track.inputs.sources]
        count = READINGS_MAX if heights.start else 1
        readings_by_lookup = nearest(replace(self.view, height=heights.stop - 1), wanted, count)
        return any(
            len(own) >= count or any(reading[3] in heights for reading in own)
            for own in readings_by_lookup
        )

    def _held_until_us(self, height: int, time_us: int, heard_height: int) -> int:
        """A value holds for as long as the ledger has known it."""
        now_us = block_time_us(self.view, height)
        return time_us + now_us - block_time_us(self.view, heard_height) if heard_height else now_us

    def _last(self, height: int) -> list[tuple[int, int]]:
        if height not in self._latest:
            self._latest[height] = self._nearest(height, 0, END_US, -_NEAREST)
        return self._latest[height]

    def _nearest(self, height: int, from_us: int, to_us: int, count: int) -> list[tuple[int, int]]:
        """Returns the times and blocks of the nearest readings from before a block."""
        wanted = [Lookup(source, from_us, to_us, False) for source in self.track.inputs.sources]
        readings_by_lookup = nearest(replace(self.view, height=height - 1), wanted, count)
        return [(reading[0], reading[3]) for own in readings_by_lookup for reading in own]
