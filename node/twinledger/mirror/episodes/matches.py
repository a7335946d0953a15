"""Finds the episodes and firings that belong to one alarm, whatever the mirror has listed so far.

An episode that lasts for the rule's duration is an alarm, and so is one that did until a
correction. A firing joins the episode of its time, or what a correction has left of that.
"""

from dataclasses import dataclass, field, replace
from functools import cache, partial

from twinledger.core.twins.records import SAMPLE_LEAD_US_MAX
from twinledger.mirror.episodes import claims, corrections, lookups, removals
from twinledger.mirror.episodes.alarm_rows import Alarm, AlarmState, AlarmTable, Kind
from twinledger.mirror.episodes.firings import Firing, of_rows, span_of
from twinledger.mirror.episodes.past import Past
from twinledger.mirror.episodes.pieces import END_US, Episode, State, among, hull, within
from twinledger.mirror.episodes.sources import block_time_us
from twinledger.mirror.episodes.splices import Layer
from twinledger.mirror.episodes.tracks import Track


@dataclass(slots=True)
class Match:
    """The parts of one alarm. `anchor` is the episode that makes it one."""

    anchor: Episode
    removal: removals.Removal | None = None
    firings: list[Firing] = field(default_factory=list)
    rows: list[Alarm] = field(default_factory=list)


class Matching:
    """One track and name, in a period that is widened until no episode or alarm reaches beyond it.

    Attributes:
        key: The twin, name, rule, version and kind of its alarms.
        rows: Its stored alarms.
        current: Its episodes. `recorded` has those without corrections.
        matches: In order of time, and without their rows.
        lone: The firings that have no episode.
    """

    def __init__(
        self, table: AlarmTable, track: Track, name: str, span: tuple[int, int], new: list[Firing]
    ) -> None:
        self.table = table
        self.track = track
        self._condition = track.inputs.condition
        kind = Kind.TOTAL if self._condition.in_total else Kind.EPISODE
        self.key = track.twin_id, name, track.rule, track.rule_version, kind
        self.layer = Layer(table.store, track)
        self._past = Past(table, track)
        self._search = removals.Search()
        self._corrected = cache(partial(claims.corrected_periods, table, track))
        self.matches: list[Match]
        self.lone: list[Firing]
        self._anchors: list[Episode]
        loaded = None
        while loaded != span:
            loaded = self._load(*span)
            self.matches = self._matches(*loaded)
            self.lone = []
            self._anchors = [match.anchor for match in self.matches]
            spans = [loaded, *((anchor.start_us, anchor.to_us) for anchor in self._anchors)]
            for firing in sorted([*of_rows(table, self.rows), *new]):
                spans += self._join(firing)
            span = hull(spans)
        self.from_us = span[0]

    @property
    def is_complete(self) -> bool:
        """Whether it has each episode that a correction has removed."""
        return self._search.is_complete and self._past.is_complete

    def near(self, from_us: int, to_us: int, time_us: int) -> list[Match]:
        """Returns the matches in a period that can account for an alarm at a time."""
        candidates = self.matches[among(self._anchors, from_us, to_us)]
        return [match for match in candidates if self._is_due(match, time_us)]

    def survivors(self, from_us: int, to_us: int) -> list[Match]:
        """Returns what corrections have left of an alarm of which a period was a part."""
        if self._condition.in_total:
            return self.near(0, END_US, 0)
        whole = within(self._search.shortened, from_us, to_us)
        return [match for episode in whole for match in self.near(*episode.span, 0)]

    def stored(self, from_us: int, to_us: int) -> list[Alarm]:
        """Returns the stored alarms of any period."""
        condition = f"""twin_id = ? AND name = ? AND rule = ? AND rule_version = ? AND kind = ?
            AND to_us > ? AND from_us < ? AND state != '{AlarmState.MERGED}' ORDER BY to_us"""
        rows = self.table.select(condition, *self.key, from_us, to_us)
        return [row for row in rows if not self.track.leaves_alone(row)]

    def is_alarm(self, episode: Episode) -> bool:
        """Returns whether an episode is an alarm, also without a firing."""
        claim = claims.is_claimed(self.table, self.track, episode, self._corrected)
        # A listed alarm stays in doubt, and if it is older than the terms that the mirror knows.
        return claim or self._was_listed(
            episode, END_US if claim is None else self.track.first_height
        )

    def _was_listed(self, episode: Episode, before_height: int) -> bool:
        rows = (row for row in self.rows if row.height < before_height and row.is_founded)
        return any(episode.overlaps(row.from_us, row.to_us) for row in rows)

    def made_height(self, match: Match) -> int:
        """Returns the last correction that an alarm may owe its episode to, or 0."""
        anchor = match.anchor
        # As recorded, the same stretch must be long enough.
        for episode in (
            episode for episode in within(self.recorded, *anchor.span) if episode.may_last
        ):
            if (
                min(anchor.to_us, episode.to_us) - max(anchor.start_us, episode.start_us)
                >= self._condition.duration_us
            ):
                return 0
        view = self.table.view
        view = replace(view, height=match.removal.height - 1) if match.removal else view
        return corrections.last_height(view, self.track, anchor.start_us, anchor.to_us)

    def _load(self, from_us: int, to_us: int) -> tuple[int, int]:
        """Reads the episodes and rows of a period. Returns it, widened to hold them whole."""
        layers = [Layer(self.table.store, self.track, layer) for layer in self.track.layers]
        period, is_total = None, self._condition.in_total
        while period != (from_us, to_us):
            period = from_us, to_us
            self.rows = self.stored(*period)
            both = [
                lookups.total(layer) if is_total else layer.episodes(*period) for layer in layers
            ]
            if self.track.is_corrected and not is_total:
                both[1] = [
                    episode for episode in both[1] if not self._is_outlived(episode, from_us)
                ]
            spans = [(episode.start_us, episode.to_us) for episodes in both for episode in episodes]
            from_us, to_us = hull(
                [period, *spans, *((row.from_us, row.to_us) for row in self.rows)]
            )
        self.current, self.recorded = self._held(both[0]), self._held(both[-1])
        return from_us, to_us

    def _is_outlived(self, recorded: Episode, from_us: int) -> bool:
        """Returns whether a period begins only after the corrections of an earlier episode.

        With a mistyped limit, that episode never ends, and says nothing about later alarms.
        """
        if recorded.start_us >= from_us:
            return False
        look = partial(corrections.last_height, self.table.view, self.track, *recorded.span)
        height = self.track.cached(recorded.span, look)
        return (
            bool(height) and block_time_us(self.table.view, height) + SAMPLE_LEAD_US_MAX < from_us
        )

    def _held(self, stretches: list[Episode]) -> list[Episode]:
        held = (stretch for stretch in stretches if stretch.state == State.HELD)
        return [lookups.with_heights(self.table.view, self.track, episode) for episode in held]

    def _matches(self, from_us: int, to_us: int) -> list[Match]:
        current = [episode for episode in self.current if episode.may_last]
        if self._condition.silent:  # buffered readings may put it wholly before the rule
            current = [episode for episode in current if self.is_alarm(episode)]
        if self.track.is_corrected:
            self._search = self._removals((from_us, to_us))
        matches = list[Match]()
        for removal in reversed(self._search.removals):
            removed, first_height = removal.episode, self.track.first_height
            if removal.height < first_height and not self._was_listed(removed, first_height):
                continue
            rest = self.current if self._condition.in_total else within(current, *removed.span)
            if (rest or self._condition.silent) and not self.is_alarm(removed):
                continue  # it must take no later episode, and no silence's firing
            current = [episode for episode in current if episode not in rest]  # what is left of it
            if matches and matches[-1].anchor.overlaps(*removed.span):  # that joins two
                rest = [matches.pop().anchor]
            start_us, end_us = hull([removed.span, *(episode.span for episode in rest)])
            anchor = removed._replace(
                start_us=start_us, end_us=None if end_us == END_US else end_us
            )
            matches.append(Match(anchor, removal))
        return sorted([*matches, *map(Match, current)], key=lambda match: match.anchor.start_us)

    def _removals(self, span: tuple[int, int]) -> removals.Search:
        track = self.track
        layers = (self.current, self.recorded)
        key = span, *(sum(episode.lasted for episode in layer) for layer in layers)
        search = track.cached(key, partial(removals.find, self._past, span, *layers))
        track.awaited_us = max(track.awaited_us, search.awaited_us)
        return search

    def _join(self, firing: Firing) -> list[tuple[int, int]]:
        """Gives a firing to its match. Returns the periods that may have a better one."""
        span = span_of(self.track, firing)
        match = self._match_of(firing, self.near(*span, firing.time_us))
        spans = [] if match and firing.time_us <= match.anchor.to_us else [span]
        is_waiting = self.track.lacks_samples or self.track.is_stale(*span)
        if match is None and self.track.is_corrected and not is_waiting:
            removed_episodes = removals.behind(self._past, span, firing.height)
            causes = (
                episode.span
                for episode in removed_episodes
                if episode.start_us <= firing.time_us or self._leads(episode)
            )
            cause, is_sure = self.track.cached(
                firing.version, lambda: (next(causes, None), self._past.is_complete)
            )
            self._past.is_complete &= is_sure
            if cause:
                spans.append(cause)
                match = next(
                    iter(self.near(*cause, firing.time_us) or self.survivors(*cause)), None
                )
        (match.firings if match else self.lone).append(firing)
        return spans

    def _match_of(self, firing: Firing, near: list[Match]) -> Match | None:
        begun = [match for match in near if match.anchor.start_us <= firing.time_us]
        ahead = [
            match
            for match in near[len(begun) :]
            if match.anchor.first_height <= firing.height and self._leads(match.anchor)
        ]
        if not self._condition.duration_us:  # each episode of a fast clock has a firing of its own
            fresh = (match for match in begun + ahead if match.anchor.first_height == firing.height)
            if match := next((match for match in fresh if not match.firings), None):
                return match
        return begun[-1] if begun else next(iter(ahead), None)

    def _is_due(self, match: Match, time_us: int) -> bool:
        """Returns False for an episode that goes on, but began too late for an alarm's time."""
        anchor = match.anchor
        if match.removal or anchor.lasted or not self._condition.has_samples:
            return True
        reached_us = anchor.counted_us + self._condition.duration_us - anchor.held_us
        return reached_us <= time_us or self._leads(anchor)

    def _leads(self, episode: Episode) -> bool:
        """Returns whether a fast clock has dated an episode's start."""
        return block_time_us(self.table.view, episode.first_height) < episode.start_us
