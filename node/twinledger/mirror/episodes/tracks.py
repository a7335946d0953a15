"""A track: one `when` and one twin, with the periods that are still to be scanned."""

import json
from collections.abc import Callable
from dataclasses import dataclass, field, replace
from itertools import pairwise
from typing import Any, Final, NamedTuple, Self

from twinledger.core.twins.rules.records import version_name
from twinledger.mirror.database.schema import Values
from twinledger.mirror.episodes.conditions import Condition
from twinledger.mirror.episodes.pieces import END_US, Piece, hull
from twinledger.mirror.episodes.scanner import Scanner
from twinledger.mirror.episodes.sources import Inputs
from twinledger.mirror.reading.rules import definitions
from twinledger.mirror.reading.view import View

_BACKLOG_MAX: Final = 64
_CACHED_MAX: Final = 64


class Stale(NamedTuple):
    """A period whose episodes may be outdated. With a column, it reaches to its next reading."""

    as_recorded: bool
    column: str
    from_us: int
    to_us: int


@dataclass(slots=True, eq=False)
class Track:
    """The first attributes are its row.

    Attributes:
        since_height: From which block the version binds the twin.
        until_height: The block that ended that; 0 until then.
        judged_version: The rule's events up to this version of the twin are in `episode_firings`.
        is_corrected: Whether it also keeps the episodes of the samples as they were recorded.
        sources: The `signature` of the inputs from which its episodes were made.
        backlog: In its row it is JSON, and empty if there is none.
        scanners: By `as_recorded`, those that stand at the last reading.
        idle_wake_us: When a scanner that was given up would have woken.
        prefixes: The sum of the first pieces of an episode that goes on, by `as_recorded`.
        retry_us: Until when it rests, because old samples could not be read, or for lack of room.
        terms_digest: Of the earlier terms that it has gone through. Its row has it in `sources`.
        earlier_terms: The blocks of those that had its version.
        next_term_height: The block with which the next term begins, or 0. It reads no later one.
        is_sealed: Whether that block is taken in, so that its backlog can only shrink.
        is_resumed: Whether its version has a later term, whose alarms it must leave alone.
        has_events: Whether events may wait to be judged.
        cache: Results about its corrections that readings in order do not change.
        lacks_samples: Whether the present renewal has needed a lake that is down.
        unrenewed: The period of such renewals, which are repeated. Its row has it in `sources`.
        awaited_us: Until which time a reading may change an episode that neither layer has.
    """

    twin_id: str
    rule: str
    rule_version: int
    since_height: int
    until_height: int = 0
    judged_version: int = 0
    is_corrected: bool = False
    peak_path: str = ""
    unit: str = ""
    sources: str = ""
    backlog: list[Stale] = field(default_factory=list)
    inputs: Inputs = field(init=False)
    scanners: dict[bool, Scanner] = field(default_factory=dict)
    idle_wake_us: int = END_US
    prefixes: dict[bool, Piece] = field(default_factory=dict)
    retry_us: int = 0
    terms_digest: str = ""
    earlier_terms: tuple[range, ...] = ()
    next_term_height: int = 0
    is_sealed: bool = False
    is_resumed: bool = False
    has_events: bool = True
    cache: dict[object, Any] = field(default_factory=dict)
    lacks_samples: bool = False
    unrenewed: tuple[int, int] | None = None
    awaited_us: int = 0

    @classmethod
    def of_row(cls, row: Values) -> Self:
        """Returns a stored track, without its inputs."""
        track = cls(*row[:-1])
        track.is_corrected = bool(track.is_corrected)
        track.backlog = [*map(Stale._make, json.loads(row[-1] or "[]"))]
        notes = json.loads(track.sources or "{}")
        track.terms_digest, track.unrenewed = (
            notes.get("past", ""),
            (*notes.get("unrenewed", ()),) or None,
        )
        return track

    def row(self) -> Values:
        """Returns its row."""
        return (
            *(self.twin_id, self.rule, self.rule_version, self.since_height, self.until_height),
            *(self.judged_version, self.is_corrected, self.peak_path, self.unit, self.sources),
            json.dumps(self.backlog) if self.backlog else "",
        )

    def note(self, **values: object) -> None:
        """Changes the given entries of `sources`."""
        self.sources = json.dumps(json.loads(self.sources or "{}") | values, separators=(",", ":"))

    def end_renewal(self, periods: list[tuple[int, int]]) -> None:
        """Notes the periods of a renewal that must be repeated, since it has lacked samples."""
        if self.lacks_samples:
            earlier = [self.unrenewed] if self.unrenewed else []
            self.lacks_samples, self.unrenewed = False, hull(periods + earlier or [(0, END_US)])
            self.note(unrenewed=self.unrenewed)

    def take_unrenewed(self) -> list[tuple[int, int]]:
        """Returns the period whose renewal is to be repeated, if it has one, and forgets it."""
        period, self.unrenewed = self.unrenewed, None
        self.note(unrenewed=())
        return [period] if period else []

    @property
    def layers(self) -> tuple[bool, ...]:
        """The values of `as_recorded` that its episodes have."""
        return (False, True) if self.is_corrected else (False,)

    @property
    def terms(self) -> tuple[range, ...]:
        """The blocks in which its version has bound the twin, up to the end of this term."""
        return *self.earlier_terms, range(self.since_height, self.until_height or END_US)

    @property
    def first_height(self) -> int:
        """The first of those blocks."""
        return self.terms[0].start

    @property
    def is_finished(self) -> bool:
        """Whether it can give way to the next term."""
        return self.is_sealed and not (self.backlog or self.has_events or self.unrenewed)

    def in_term(self, view: View) -> View:
        """Returns a view without the blocks of later terms."""
        return replace(view, height=min(self.next_term_height or view.height, view.height))

    def cached[Result](self, key: object, compute: Callable[[], Result]) -> Result:
        """Returns ``compute()``, which runs again only after a late or corrected reading."""
        if len(self.cache) >= _CACHED_MAX or self.backlog:
            self.cache.clear()
        result: Result = self.cache[key] if key in self.cache else compute()
        if not self.lacks_samples:
            self.cache[key] = result
        return result

    def leaves_alone(self, alarm: Any) -> bool:
        """Returns whether an alarm of its version belongs to a later term."""
        is_later = 0 < self.next_term_height < alarm.height and (
            alarm.firings or alarm.last_height > self.next_term_height
        )
        return self.is_resumed and bool(is_later or alarm.from_us >= self.inputs.end_us)

    def is_stale(self, from_us: int, to_us: int) -> bool:
        """Returns whether a part of a period is sure to be scanned again."""
        return any(stale.from_us < to_us and from_us < stale.to_us for stale in self.backlog)

    def awaits_layer(self, from_us: int, to_us: int) -> bool:
        """Returns whether only one of two layers is scanned for a period. The other renews it."""
        stale = (stale for stale in self.backlog if stale.from_us < to_us and from_us < stale.to_us)
        return self.is_corrected and len({stretch.as_recorded for stretch in stale}) == 1

    def outdate(self, from_us: int, to_us: int, column: str = "") -> None:
        """Has a period scanned again."""
        self.retry_us = 0
        self.postpone(*(Stale(layer, column, from_us, to_us) for layer in self.layers))

    def postpone(self, *periods: Stale) -> None:
        """Adds to the backlog. Of too many periods, the nearest become one."""
        all_periods = sorted([*self.backlog, *periods])
        slack_us = 0
        if len(all_periods) > _BACKLOG_MAX:
            distances = sorted(
                b.from_us - a.to_us for a, b in pairwise(all_periods) if a[:2] == b[:2]
            )
            slack_us = max([0, *distances[: len(all_periods) - _BACKLOG_MAX]]) + 1
        result: list[Stale] = []
        for stale in all_periods:
            if (
                result
                and result[-1][:2] == stale[:2]
                and stale.from_us < result[-1].to_us + slack_us
            ):
                result[-1] = result[-1]._replace(to_us=max(result[-1].to_us, stale.to_us))
            else:
                result.append(stale)
        self.backlog = result
        self.cache.clear()
        for period in periods:
            scanner = self.scanners.get(period.as_recorded)
            if scanner and (period.column or period.to_us > scanner.time_us):
                self.idle_wake_us = self.wake_us
                del self.scanners[period.as_recorded]

    def note_scanned(self, as_recorded: bool, from_us: int, to_us: int, wanted_us: int) -> None:
        """Removes a period from the backlog. The scan was meant to reach `wanted_us`."""
        own = [stale for stale in self.backlog if stale.as_recorded == as_recorded]
        self.backlog = [stale for stale in self.backlog if stale.as_recorded != as_recorded]
        self.backlog += [
            stale._replace(to_us=min(stale.to_us, from_us))
            for stale in own
            if stale.from_us < from_us
        ]
        rest = [Stale(as_recorded, "", to_us, wanted_us)] if to_us < wanted_us else []
        self.postpone(*rest)

    @property
    def wake_us(self) -> int:
        """When the passing of time alone may change its episodes."""
        return min([self.idle_wake_us, *(scanner.wake_us for scanner in self.scanners.values())])


def signature(inputs: Inputs) -> dict[str, Any]:
    """Returns, as JSON values, all besides readings on which a twin's episodes depend."""
    eras = [[source.column, [era.version for era in source.eras]] for source in inputs.sources]
    lost = [[*period, source.column] for source in inputs.sources for period in source.lost]
    lost += [
        [*overhang[:3], source.column] for source in inputs.sources for overhang in source.overhangs
    ]
    return {"columns": eras, "doubt_us": inputs.doubt_us, "end_us": inputs.end_us, "lost": lost}


def condition_of(view: View, rule: str, version: int) -> Condition:
    """Returns the condition of a version, which is decoded once for a view."""
    name = version_name(rule, version)
    return view.once((Condition, name), lambda: Condition(definitions(view)(name)))
