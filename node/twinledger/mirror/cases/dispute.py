"""Finds the clause and the period of the evidence for an alarm.

The mirror's alarms only say where to look. The episodes are scanned anew from the readings, so the
period is right even while the mirror is still checking them.
"""

import shlex
from bisect import bisect_left
from collections.abc import Iterator
from dataclasses import dataclass, replace
from itertools import product
from operator import itemgetter
from typing import Final, NamedTuple

from twinledger.core.ledger.canonical import INT_MAX, Timestamp
from twinledger.core.ledger.catalogue.steps import Step
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.limits import DAY_US, HOUR_US, MINUTE_US, SECOND_US
from twinledger.core.ledger.untrusted import excerpt
from twinledger.core.proofs.excursions.readings import READINGS_MAX
from twinledger.core.proofs.wording.phrases import moment, name, plural, some
from twinledger.core.twins.access_rules import EVENTS
from twinledger.core.twins.rules.records import split_version_name, version_name
from twinledger.core.twins.series.range_totals import check_range
from twinledger.core.twins.series.totals import CALENDAR_END_US
from twinledger.mirror.alarms import access, coverage, queries
from twinledger.mirror.alarms.answers import AlarmFilter, RaisedAlarm
from twinledger.mirror.cases.request import CaseRequest
from twinledger.mirror.cases.scope import Scope
from twinledger.mirror.episodes import readings
from twinledger.mirror.episodes.lookups import height_at
from twinledger.mirror.episodes.pieces import END_US, Episode, State, episodes_of
from twinledger.mirror.episodes.scanner import Reading, Scanner, Unreadable
from twinledger.mirror.episodes.sources import Inputs, block_time_us, inputs_of
from twinledger.mirror.episodes.terms import added_height, terms_of
from twinledger.mirror.episodes.tracks import condition_of
from twinledger.mirror.reading.answers import is_series
from twinledger.mirror.reading.view import View
from twinledger.mirror.typed_names import suggestion

SHORTER: Final = "Name a shorter period with a beginning and an end."

_REACH_US: Final = 31 * DAY_US
"""Without a period, the file has the alarms of so long before the newest."""
_MARGIN_US: Final = 30 * MINUTE_US
"""The time on each side that shows the readings before and after an excursion."""
_WIDER_HOURS: Final = (1, 2, 3, 4, 6, 12, 24)
"""By how much an end of a period may move, so that it cuts no episode."""
_ALARMS_MAX: Final = 100
_LEGS_MAX: Final = 16
"""For a reader who lacks other legs, the readings of this many newest legs are searched."""


class ScanResult(NamedTuple):
    """The episodes of a period, and the times of its readings and of the last two before it."""

    episodes: list[Episode]
    times_us: list[int]

    def cuts(self, from_us: int, to_us: int) -> tuple[bool, bool]:
        """Returns whether an episode has a period's first reading, and whether one outlasts it."""
        first_us = next((us for us in self.times_us if us >= from_us), to_us)
        return (
            any(episode.start_us <= first_us < episode.to_us for episode in self.episodes),
            any(episode.to_us >= to_us for episode in self.episodes),
        )


@dataclass(frozen=True, slots=True)
class Dispute:
    """A clause, all that it reads of the twin, and a period of whole hours.

    Attributes:
        layers: The period with its corrections, and as it was recorded.
        choices: As in `CaseNotes`.
        left_out: As in `CaseNotes`.
    """

    rule: str
    inputs: Inputs
    from_us: int
    to_us: int
    layers: list[ScanResult]
    choices: list[str]
    left_out: list[str]


def alarm_names(view: View, twin_id: str) -> list[str]:
    """Returns the readable alarms that the rules of a twin raise or raised."""
    twin = view.twin(twin_id)
    versions = (
        (rule, term.version) for rule, terms in terms_of(view, twin).items() for term in terms
    )
    names = {
        event_name for version in versions for event_name in condition_of(view, *version).names
    }
    return sorted(
        event_name
        for event_name in names
        if view.visibility.reads(twin.twin_id, f"{EVENTS}/{event_name}")
    )


def find(view: View, request: CaseRequest) -> Dispute:
    """Chooses what the request leaves open. It reads private samples from the view's lake.

    Raises:
        LedgerError: TWIN_NOT_FOUND, BAD_REQUEST, ACCESS_DENIED or HEIGHT_NOT_REACHED.
    """
    scope = Scope.of(view, request, view.height)
    request = scope.request
    if request.alarm not in (known := alarm_names(view, scope.twin_id)):
        detail = f"no rule raises an alarm {excerpt(request.alarm)} on {scope.twin_id}"
        advice = "For an alarm that a device or a person raised, ask for evidence of a period."
        raise LedgerError(
            Code.BAD_REQUEST, detail + suggestion(request.alarm, known), next_step=advice
        )
    alarms = [
        alarm
        for alarm in _alarms(scope)
        if alarm.span[0] < scope.to_us and alarm.span[1] >= scope.from_us
    ]
    newest = max(alarms, key=lambda alarm: alarm.span[1], default=None)
    rule = newest.rule if newest else _bound_version(scope)
    version = split_version_name(rule)
    inputs = inputs_of(
        view, condition_of(view, *version), scope.twin_id, added_height(view, *version)
    )
    if not access.reads_inputs(view, scope.twin_id, inputs):
        raise LedgerError(Code.ACCESS_DENIED, f"you may not read all that {rule} reads")
    _require_samples(scope, inputs)
    since_us = newest.span[1] - _REACH_US if newest and request.from_us is None else scope.from_us
    own = [alarm for alarm in alarms if alarm.rule == rule and alarm.span[1] >= since_us]
    if others := [alarm for alarm in alarms if alarm not in own]:
        whose = some(sorted({name(other.rule) for other in others}))
        scope.left_out.append(
            f"{plural(len(others), 'earlier alarm')} of that name, by {whose}; the last is of"
            f" {moment(max(other.time_us for other in others))}. Name a period to get those."
        )
    from_us, to_us = request.from_us, request.to_us
    if from_us is None or to_us is None:
        found = _around_excursions(scope, inputs, own, since_us)
        from_us = found[0] if from_us is None else from_us
        to_us = to_us or found[1]
    period = max(from_us - from_us % HOUR_US, 0), to_us + -to_us % HOUR_US
    check_range(*period)
    layers = _layers(view, inputs, period)
    for end, given_us in enumerate((request.from_us, request.to_us)):
        if given_us is None and any(layer.cuts(*period)[end] for layer in layers):
            period, layers = _widened(view, inputs, period, end) or (period, layers)
    if period != (request.from_us, request.to_us):
        scope.choices.append(
            f"The period has whole hours: from {moment(period[0])} to {moment(period[1])}."
        )
    return Dispute(rule, inputs, *period, layers, scope.choices, scope.left_out)


def _require_samples(scope: Scope, inputs: Inputs) -> None:
    """Raises if the lake still lacks samples from before the question. They may be the alarm's."""
    view = scope.view
    all_series = (source.private for source in inputs.sources if source.private)
    collections = {
        series.bindings[at].collection for series in all_series for at in series.readable
    }
    if collections and view.lake.height < view.height:
        asked_us = view.visibility.time_us - coverage.WAIT_S * SECOND_US
        pending = (
            view.lake.pending(collection, scope.from_us, scope.to_us) for collection in collections
        )
        if block_time_us(view, view.lake.height + 1) <= asked_us and any(pending):
            detail = "the mirror is still fetching private samples of the period"
            raise LedgerError(Code.HEIGHT_NOT_REACHED, detail, next_step="Try again in a moment.")


def scan(view: View, inputs: Inputs, from_us: int, to_us: int, *, as_recorded: bool) -> ScanResult:
    """Returns what the mirror finds in a period, up to the readings that one file can have."""
    request = readings.Request(inputs, from_us, to_us, as_recorded)
    loaded, end_us = _load(view, request)
    scanner = Scanner(inputs.condition)
    pieces, _ = scanner.scan(loaded, from_us, end_us, view.visibility.time_us, INT_MAX)
    held = [
        episode for episode in episodes_of(inputs.condition, pieces) if episode.state == State.HELD
    ]
    times_us = [
        time_us
        for time_us, column, value, height in loaded
        if is_series(column) and height and value is not None
    ]
    return ScanResult(held, times_us)


def _load(view: View, request: readings.Request) -> tuple[list[Reading], int]:
    """Where private readings are hidden or lost, the public ones count, as for a verifier."""
    ((loaded, end_us),) = readings.load(view, [request], READINGS_MAX)
    lost = {source.column: source.lost for source in request.inputs.sources if source.lost}
    if not lost:
        return loaded, end_us
    lacking = (source for source in request.inputs.sources if source.lost)
    sources = [replace(source, private=None, lost=(), reopened=()) for source in lacking]
    request = request._replace(inputs=replace(request.inputs, sources=sources))
    ((public, last_us),) = readings.load(view, [request], READINGS_MAX)
    loaded += (
        (time_us, column, value, height)
        for time_us, column, value, height in public
        if any(start <= time_us < end for start, end, _ in lost.get(column, ()))
    )
    # No such reading holds beyond that time, even if another comes in the very next moment.
    ends = ((column, b, why) for column, own in lost.items() for _, b, why in own)
    loaded += ((b - 1, column, Unreadable(State.UNKNOWN, why), 0) for column, b, why in ends)
    end_us = min(end_us, last_us)
    return sorted((reading for reading in loaded if reading[0] < end_us), key=itemgetter(0)), end_us


def _layers(view: View, inputs: Inputs, period: tuple[int, int]) -> list[ScanResult]:
    return [scan(view, inputs, *period, as_recorded=as_recorded) for as_recorded in (False, True)]


def _widened(
    view: View, inputs: Inputs, period: tuple[int, int], end: int
) -> tuple[tuple[int, int], list[ScanResult]] | None:
    """Moves one end until it cuts no episode. A verifier counts a cut one, however short."""
    from_us, to_us = period
    for by_us in (hour * HOUR_US for hour in _WIDER_HOURS):
        wider = (from_us, to_us + by_us) if end else (max(from_us - by_us, 0), to_us)
        layers = _layers(view, inputs, wider)
        if wider[1] >= END_US or any(len(layer.times_us) >= READINGS_MAX for layer in layers):
            break
        if not any(layer.cuts(*wider)[end] for layer in layers):
            return wider, layers
    return None


class _Alarm(NamedTuple):
    """An alarm, and a period that has its episodes with and without corrections."""

    rule: str
    time_us: int
    span: tuple[int, int]


def _alarms(scope: Scope) -> Iterator[_Alarm]:
    for is_closed in (False, True):
        where = AlarmFilter(closed=is_closed, twin_id=scope.twin_id, name=scope.request.alarm)
        for alarm in queries.page(scope.view, where, limit=_ALARMS_MAX).items:
            if alarm.rule and "@" in alarm.rule:
                yield _Alarm(alarm.rule, alarm.time_us, _span(scope.view, alarm, alarm.rule))


def _span(view: View, alarm: RaisedAlarm, rule: str) -> tuple[int, int]:
    spells = [
        episode
        for episode in (alarm.episode, alarm.correction and alarm.correction.before)
        if episode
    ]
    if not spells:  # only the ledger's event is known yet
        duration_us = condition_of(view, *split_version_name(rule)).duration_us
        return alarm.time_us - duration_us - DAY_US, alarm.time_us + 7 * DAY_US
    ends_us = [
        spell.start_us + spell.held_us if spell.end_us is None else spell.end_us for spell in spells
    ]
    return min(spell.start_us for spell in spells), max(ends_us)


def _bound_version(scope: Scope) -> str:
    """Returns the last version that raises the alarm and bound the twin by the period's end."""
    view = scope.view
    terms = sorted(
        (term.since, rule, term.version)
        for rule, own in terms_of(view, view.twin(scope.twin_id)).items()
        for term in own
        if scope.request.alarm in condition_of(view, rule, term.version).names
    )
    height = height_at(view, scope.to_us)
    _, rule, version = ([term for term in terms if term[0] <= height] or terms)[-1]
    return version_name(rule, version)


def _around_excursions(
    scope: Scope, inputs: Inputs, alarms: list[_Alarm], since_us: int
) -> tuple[int, int]:
    """Returns a period with the excursions, and with the last good reading before them."""
    from_us = max(scope.from_us, 0)
    to_us = min(scope.to_us, END_US)
    periods = {(from_us, to_us)}
    if alarms:
        first_us = max(
            from_us, since_us - _REACH_US, min(alarm.span[0] for alarm in alarms) - HOUR_US
        )
        periods = {(first_us, min(to_us, max(alarm.span[1] for alarm in alarms) + HOUR_US))}
    periods |= {*_own_legs(inputs, max(from_us, since_us), to_us)}
    ends_us = list[int]()
    for period, as_recorded in product(sorted(periods), (False, True)):
        episodes, times_us = scan(scope.view, inputs, *period, as_recorded=as_recorded)
        if own := [episode for episode in episodes if _may_count(inputs, episode, times_us)]:
            start_us = own[0].start_us
            earlier = [us for us in times_us if start_us - _REACH_US < us < start_us][-1:]
            ends_us += [*earlier, start_us - _MARGIN_US, own[-1].counted_us + _MARGIN_US]
    if not ends_us:
        raise _no_excursion(scope, inputs, alarms)
    return min(ends_us), max(ends_us)


def _own_legs(inputs: Inputs, from_us: int, to_us: int) -> Iterator[tuple[int, int]]:
    """Yields the periods of a reader who lacks others: it sees no alarm that reaches into those.

    The last day of each that has ended comes again, since a scan ends after one file's readings.
    """
    for series in (
        source.private for source in inputs.sources if source.private and source.private.hidden
    ):
        own = sorted(
            (series.bindings[index].from_us, series.bindings[index].to_us)
            for index in series.readable
        )
        for start_us, end_us in own[-_LEGS_MAX:]:
            if end_us >= CALENDAR_END_US:
                if start_us < to_us:
                    yield max(start_us, from_us), to_us
                continue
            # Beyond its end, so that an episode ends with the leg.
            last_us = min(end_us + 1, to_us)
            starts_us = (
                max(time_us, from_us) for time_us in (start_us, max(start_us, end_us - DAY_US))
            )
            yield from ((first_us, last_us) for first_us in starts_us if first_us < last_us)


def _may_count(inputs: Inputs, episode: Episode, times_us: list[int]) -> bool:
    """As for a verifier, that includes any episode that may go on in the readings of others."""
    if episode.lasted or episode.end_us is None or inputs.condition.in_total:
        return True
    previous_us = times_us[at - 1] if (at := bisect_left(times_us, episode.start_us)) else -1
    lost = (stretch for source in inputs.sources for stretch in source.lost)
    return any(
        episode.end_us in (start, end - 1) or previous_us < end <= episode.start_us
        for start, end, _ in lost
    )


def _no_excursion(scope: Scope, inputs: Inputs, alarms: list[_Alarm]) -> LedgerError:
    twin_id = scope.twin_id
    alarm = excerpt(scope.request.alarm)
    detail = f"the readings of {twin_id} have no alarm {alarm}"
    advice = "To prove that a period had none, name its beginning and its end."
    if any(source.private for source in inputs.sources):
        detail += ", as far as you may read the private ones and this mirror has them yet"
    if alarms:
        time_us = max(alarm.time_us for alarm in alarms)
        day_us = time_us - time_us % DAY_US
        start, end = (Timestamp(time_us).isoformat()[:10] for time_us in (day_us, day_us + DAY_US))
        detail += (
            f", though one was raised for {moment(time_us)}. The ledger judges readings when they"
            " are recorded, so a limit may have changed since they were taken, or they came out of"
            " order"
        )
        period = Step.MAKE_EVIDENCE_SINCE.inline(twin=twin_id, time=f"{start}T00:00Z")
        advice = (
            f"{period} shows the alarm and the changes of the limit. Add `--to {end}T00:00Z"
            f" --alarm {shlex.quote(scope.request.alarm)}` to prove that day's readings."
        )
    return LedgerError(Code.BAD_REQUEST, detail, next_step=advice)
