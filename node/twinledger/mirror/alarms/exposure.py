"""Time out of range: for how long a rule's condition held in a period, for a twin or a fleet."""
# ruff: noqa: S608 - only constants become part of a statement

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field, replace
from itertools import islice
from typing import Final

from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.limits import HOUR_US
from twinledger.core.ledger.names import TwinId
from twinledger.core.ledger.untrusted import first_few
from twinledger.core.twins.records import SAMPLE_LEAD_US_MAX
from twinledger.core.twins.series.totals import CALENDAR_END_US
from twinledger.mirror.alarms import access, coverage
from twinledger.mirror.alarms.answers import EpisodeOrGap
from twinledger.mirror.alarms.coverage import NOT_CHECKED, Store, opened_stores
from twinledger.mirror.alarms.exposure_sums import (
    Exposure,
    TwinExposure,
    by_member,
    by_twin_and_member,
)
from twinledger.mirror.database.bulk import all_rows
from twinledger.mirror.database.connecting import refuse_when_late
from twinledger.mirror.episodes.losses import ERASED
from twinledger.mirror.episodes.pieces import END_US, GAP_US, Episode, State
from twinledger.mirror.episodes.readings import Lookup, nearest
from twinledger.mirror.episodes.sources import Inputs, block_time_us, inputs_of
from twinledger.mirror.episodes.splices import OF_LAYER, episode_of
from twinledger.mirror.episodes.tracks import Track, condition_of
from twinledger.mirror.reading import rules
from twinledger.mirror.reading.answers import Page, is_series
from twinledger.mirror.reading.holding import ANYBODY, Holding
from twinledger.mirror.reading.paging import Paging, check_limit, split
from twinledger.mirror.reading.sql.periods import ALWAYS, Period
from twinledger.mirror.reading.view import View

TWINS_MAX = 20_000
_SLICES: Final = 10
_SLICED_MAX: Final = 200
_NAMED_MAX: Final = 5
_UNDER_WAY: Final = "the mirror is still working on the readings"
_ENDED: Final = "the rule has ended"
_NEAR: Final = f"""FROM episodes WHERE {OF_LAYER} AND start_us >= coalesce(
    (SELECT max(start_us) FROM episodes WHERE {OF_LAYER} AND start_us <= ?), 0)
    AND coalesce(end_us, {END_US}) > ? AND start_us < ?"""


@dataclass(slots=True)
class _Subject:
    """A track as one reader has it. `blind` has the periods that are not checked, with reasons.

    `period` is the time that is asked about, and `is_given` says up to which of its ends readings
    are expected. `cut_us` is when the twin was retired or the rule ended, if that is about samples.
    No reading ends an episode there, so it counts only up to its last one, like one that is open.
    """

    store: Store
    track: Track
    inputs: Inputs | None = None
    blind: list[tuple[int, int, str]] = field(default_factory=list)
    times_us: list[int] = field(default_factory=list)
    has_blank: bool = False
    period: Period = ALWAYS
    is_given: tuple[bool, bool] = (False, False)
    member: str = ""
    cut_us: int = END_US

    def clear(self) -> Iterator[Period]:
        """Yields the times between the blind ones."""
        from_us = 0
        for start_us, end_us, _ in sorted([*self.blind, (END_US, END_US, "")]):
            if from_us < start_us:
                yield Period(from_us, start_us)
            from_us = max(from_us, end_us)

    def near(self, period: Period, *, as_recorded: bool = False) -> tuple[object, ...]:
        """Returns the parameters of `_NEAR`."""
        key = self.track.twin_id, self.track.rule, as_recorded
        return *key, *key, period.from_us, *period


def time_out_of_range(
    view: View,
    rule: str,
    *,
    twin_id: str | None = None,
    from_us: int | None = None,
    to_us: int | None = None,
    limit: int = 100,
    after: str | None = None,
    holding: Holding = ANYBODY,
) -> Exposure:
    """Returns for how long a rule's condition held, by the readings' own times.

    With a `holding`, an episode that lasts across a hand-over or sale is split there.

    Raises:
        LedgerError: INVALID_RULE, UNKNOWN_RULE, TWIN_NOT_FOUND, BAD_REQUEST, BAD_CURSOR,
            ANSWER_TOO_LARGE or ANSWER_INCOMPLETE.
    """
    check_limit(limit)
    question: tuple[object, ...] = ("time out of range", rule, twin_id)
    if holding:
        question += (holding,)
    paging = Paging.resume(view, after, question, int)
    period = _period(view, from_us, to_us)
    with opened_stores(view) as stores:
        _refuse_lateness(view, stores)
        subjects, warnings = _subjects(view, stores, rule, twin_id)
        is_given = from_us is not None, from_us is not None or to_us is not None
        subjects = _cut(view, subjects, holding, period, is_given, warnings)
        _find_samples(view, subjects)
        _find_blanks(view, subjects)
        parts = (_exposure(view, subject) for subject in subjects)
        exposures = by_twin_and_member(parts)
    exposures.sort(
        key=lambda exposure: (
            -exposure.held_us,
            -exposure.episodes,
            not exposure.not_checked,
            exposure.twin_id,
        )
    )
    for reason in sorted({reason for exposure in exposures for reason in exposure.not_checked})[
        :_NAMED_MAX
    ]:
        own = (exposure for exposure in exposures if reason in exposure.not_checked)
        twin_ids = [
            *dict.fromkeys(
                f"{exposure.twin_id} with {exposure.member}"
                if exposure.member
                else exposure.twin_id
                for exposure in own
            )
        ]
        warnings.append(f"{NOT_CHECKED}, since {reason}: {first_few(twin_ids, _NAMED_MAX)}.")
    first = max(paging.position[0], 0) if paging.position else 0
    page = paging.page(*split(exposures[first:], limit, lambda _: [first + limit]))
    return Exposure(
        rule=rule,
        twins=len({exposure.twin_id for exposure in exposures}),
        affected=len({exposure.twin_id for exposure in exposures if exposure.episodes}),
        held_us=sum(exposure.held_us for exposure in exposures),
        unconfirmed_us=sum(exposure.unconfirmed_us for exposure in exposures),
        gap_us=sum(exposure.gap_us for exposure in exposures),
        complete=not warnings,
        items=tuple(page.items),
        next=page.next,
        height=view.height,
        warnings=tuple(warnings),
        members=by_member(exposures) if holding.group_by else (),
        holding=holding.words.lstrip(),
    )


def _cut(
    view: View,
    subjects: Sequence[_Subject],
    holding: Holding,
    period: Period,
    is_given: tuple[bool, bool],
    warnings: list[str],
) -> list[_Subject]:
    """Returns a subject for each part of a twin's time that counts, and adds to the warnings."""
    by_twin = {subject.track.twin_id: subject for subject in subjects}
    shares, notes = holding.cut(view, [*by_twin], period)
    warnings += notes
    if subjects and not shares and holding:
        warnings.append(holding.nothing_warning("None of these twins was"))
    result = []
    for twin_id, member, part in shares:
        ends = (
            is_given[0] or part.from_us > period.from_us,
            is_given[1] or part.to_us < period.to_us,
        )
        own = by_twin[twin_id]
        result.append(replace(own, times_us=[], period=part, is_given=ends, member=member))
    return result


def episodes(
    view: View,
    rule: str,
    twin_id: str,
    *,
    from_us: int | None = None,
    to_us: int | None = None,
    limit: int = 100,
    after: str | None = None,
) -> Page[EpisodeOrGap]:
    """Returns a twin's episodes that have a part of a period, whole and the newest first.

    It raises as `time_out_of_range` does.
    """
    check_limit(limit)
    paging = Paging.resume(view, after, ("episodes", rule, twin_id), int)
    period = _period(view, from_us, to_us)
    spells = list[EpisodeOrGap]()
    if paging.position:
        period = Period(period.from_us, min(period.to_us, paging.position[0]))
    with opened_stores(view) as stores:
        subjects, warnings = _subjects(view, stores, rule, twin_id)
        for subject in subjects:
            for start_us, end_us, reason in subject.blind:
                if period.within(Period(start_us, end_us)):
                    spells.append(EpisodeOrGap(start_us, _end(end_us), not_checked=reason))
            for clear in subject.clear():
                if part := period.within(clear):
                    query = f"SELECT * {_NEAR} ORDER BY start_us DESC LIMIT {limit + 1:d}"
                    rows = all_rows(subject.store.connection, query, *subject.near(part))
                    spells += [_spell(subject, episode_of(row), clear) for row in rows]
    spells.sort(key=lambda spell: -spell.start_us)
    page = paging.page(*split(spells, limit, lambda spell: [spell.start_us]))
    return replace(page, warnings=tuple(warnings))


def _period(view: View, from_us: int | None, to_us: int | None) -> Period:
    if from_us is not None and to_us is not None and to_us <= from_us:
        raise LedgerError(Code.BAD_REQUEST, "the period ends before it begins")
    last_us = view.visibility.time_us + SAMPLE_LEAD_US_MAX + 1
    return Period(*(max(0, min(time_us, last_us)) for time_us in Period.of(from_us, to_us)))


def _end(end_us: int) -> int | None:
    return None if end_us >= CALENDAR_END_US else end_us


def _subjects(
    view: View, stores: list[Store], rule: str, twin_id: str | None
) -> tuple[list[_Subject], list[str]]:
    """Returns the tracks of the twins that the reader sees, and the warnings about all of them."""
    rules.require_rule(view, rule)
    key = (rule, view.twin(twin_id).twin_id) if twin_id else (rule,)
    query = f"SELECT * FROM episode_tracks WHERE rule = ?{' AND twin_id = ?' * bool(twin_id)}"
    subjects = dict[str, _Subject]()
    warnings = coverage.lateness(view, stores)
    for store in stores:
        for track in map(Track.of_row, all_rows(store.connection, query, *key)):
            refuse_when_late(view.connection)
            if view.visibility.sees_all or view.visibility.knows(TwinId(track.twin_id)):
                subjects[track.twin_id] = _Subject(store, track)
    if len(subjects) > TWINS_MAX:
        raise LedgerError(Code.ANSWER_TOO_LARGE, f"{rule} has over {TWINS_MAX:,} twins; name one")
    if not subjects and not warnings:
        whom = twin_id or "any twin that you may see"
        warnings.append(f"Nothing was checked: {rule} is no `when` that binds {whom}.")
    _find_blind(view, [*subjects.values()])
    return [*subjects.values()], warnings


def _find_blind(view: View, subjects: Sequence[_Subject]) -> None:
    lost = list[tuple[_Subject, int, str, Lookup]]()
    for subject in subjects:
        refuse_when_late(view.connection)
        track = subject.track
        inputs = inputs_of(view, condition_of(view, track.rule, track.rule_version), track.twin_id)
        if not access.reads_inputs(view, track.twin_id, inputs):
            subject.blind = [(0, END_US, "you may not read the rule's inputs")]
            continue
        subject.inputs = inputs
        for stale in track.backlog:
            subject.blind.append(
                (stale.from_us, END_US if stale.column else stale.to_us, _UNDER_WAY)
            )
        until_us = END_US
        if track.until_height:
            until_us = block_time_us(view, track.until_height)
            subject.blind.append((until_us, END_US, _ENDED))
        if inputs.condition.has_samples:
            subject.cut_us = min(until_us, inputs.end_us)
        for source in inputs.sources if subject.store.is_private else ():
            periods = access.unreadable(view, source, subject.store.head)
            lost += [(subject, a, why, Lookup(source, b, END_US, False)) for a, b, why in periods]
        if track.backlog and any(
            access.unreadable(view, source, subject.store.head) for source in inputs.sources
        ):
            subject.blind = [(0, END_US, _UNDER_WAY)]  # its periods are the times of hidden samples
    # A hidden value holds until the following reading.
    following = nearest(view, [lookup for *_, lookup in lost], 1)
    for (subject, from_us, reason, _), later in zip(lost, following, strict=True):
        subject.blind.append((from_us, later[0][0] if later else END_US, reason))


def _find_samples(view: View, subjects: Sequence[_Subject]) -> None:
    wanted = [
        (subject, Lookup(source, *subject.period, as_recorded=False))
        for subject in subjects
        for source in (subject.inputs.sources if subject.inputs else ())
        if is_series(source.key)
    ]
    lookups = [lookup for _, lookup in wanted]
    for count in (1, -1):
        for (subject, _), own in zip(wanted, nearest(view, lookups, count), strict=True):
            subject.times_us += [time_us for time_us, *_ in own]


def _find_blanks(view: View, subjects: Sequence[_Subject]) -> None:
    """Looks for a tenth of the period without readings. In a large fleet, only at its ends."""
    wanted = list[tuple[_Subject, list[Lookup]]]()
    for subject in subjects:
        if not (subject.inputs and subject.times_us):
            continue
        first_us = min(subject.times_us)
        last_us = max(subject.times_us)
        period = subject.period
        is_given = subject.is_given
        from_us = period.from_us if is_given[0] else first_us
        to_us = min(period.to_us, view.visibility.time_us) if is_given[1] else last_us
        step_us = max((to_us - from_us) // _SLICES, HOUR_US)
        subject.has_blank = max(first_us - from_us, to_us - last_us) > step_us
        if len(subjects) <= _SLICED_MAX and not subject.has_blank:
            series = [source for source in subject.inputs.sources if is_series(source.key)]
            wanted += [
                (
                    subject,
                    [Lookup(source, start_us, start_us + step_us + 1, False) for source in series],
                )
                for start_us in range(first_us, last_us - step_us, step_us)
            ]
    readings = iter(nearest(view, [lookup for _, own in wanted for lookup in own], 1))
    for subject, own in wanted:
        subject.has_blank |= not any([*islice(readings, len(own))])


def _exposure(view: View, subject: _Subject) -> TwinExposure:
    refuse_when_late(view.connection)
    period = subject.period
    reasons = {reason for *ends, reason in subject.blind if period.within(Period(*ends))}
    if _is_reopened(subject):
        reasons.add(ERASED)
    for reason in sorted(reasons - {_ENDED}):
        _refuse_partial(view, subject, reason)
    has_samples = bool(subject.inputs and subject.inputs.condition.has_samples)
    sums = []
    if has_samples and not subject.times_us and not reasons:
        reasons.add("the period has no readings")
    elif has_samples and subject.has_blank and not reasons:
        reasons.add("a part of the period has no readings")
    tail = f"CASE WHEN end_us = {subject.cut_us:d} THEN counted_us - moment_us ELSE 0 END"
    query = f"""SELECT state, reason, count(*), sum(held_us - {tail}), min(start_us),
        max(counted_us - {tail}), count(nullif(end_us, {subject.cut_us:d})),
        sum(gap_us - CASE WHEN {tail} > {GAP_US:d} THEN {tail} ELSE 0 END)
        {_NEAR} GROUP BY state, reason"""
    for as_recorded in subject.track.layers:
        count = held_us = open_us = gap_us = 0
        for part in filter(None, (period.within(clear) for clear in subject.clear())):
            for state, reason, number, sum_us, first_us, last_us, ended, gaps_us in all_rows(
                subject.store.connection, query, *subject.near(part, as_recorded=as_recorded)
            ):
                if state in (State.UNKNOWN, State.FAILED) and not as_recorded:
                    _refuse_partial(view, subject, reason)
                if state != State.HELD:
                    reasons.update([] if as_recorded else [reason])
                    continue
                outside_us = max(part.from_us - first_us, 0) + max(last_us - part.to_us, 0)
                count = count + number
                held_us = held_us + max(int(sum_us) - outside_us, 0)
                gap_us += int(gaps_us)
                until_us = min(part.to_us, view.visibility.time_us, subject.cut_us)
                is_open = ended < number
                open_us += max(until_us - max(last_us, part.from_us), 0) if is_open else 0
        held_us, open_us = (held_us, open_us) if has_samples else (held_us + open_us, 0)
        sums.append((count, held_us, open_us, min(gap_us, held_us)))
    all_held_us = [held for _, held, _, _ in sums]
    return TwinExposure(
        subject.track.twin_id,
        subject.track.rule_version,
        *sums[0],
        all_held_us[-1] if all_held_us[-1] != all_held_us[0] else None,
        min(subject.times_us, default=None),
        max(subject.times_us, default=None),
        tuple(sorted(reasons)),
        subject.member,
    )


def _is_reopened(subject: _Subject) -> bool:
    """Returns whether its period may lack erased readings between those that were checked."""
    sources = subject.inputs.sources if subject.inputs and subject.store.is_private else ()
    return any(subject.period.within(period) for source in sources for period in source.reopened)


def _refuse_lateness(view: View, stores: list[Store]) -> None:
    """Raises ANSWER_INCOMPLETE if whole blocks or twins are not checked, unless that is wanted."""
    if view.must_be_whole and (causes := coverage.lateness(view, stores)):
        raise LedgerError(Code.ANSWER_INCOMPLETE, message=causes[0])


def _refuse_partial(view: View, subject: _Subject, reason: str) -> None:
    """Raises ANSWER_INCOMPLETE for readings that count and are left out, unless that is wanted."""
    if view.must_be_whole:
        detail = f"a part of the period of {subject.track.twin_id} is not checked, since {reason}"
        raise LedgerError(Code.ANSWER_INCOMPLETE, detail)


def _spell(subject: _Subject, episode: Episode, clear: Period) -> EpisodeOrGap:
    start_us = max(episode.start_us, clear.from_us)
    end_us = min(episode.to_us, clear.to_us)
    if episode.state != State.HELD:
        return EpisodeOrGap(start_us, _end(end_us), not_checked=episode.reason)
    if episode.end_us == subject.cut_us:
        episode = episode.up_to_last_reading()
    if (clear.from_us and episode.start_us <= clear.from_us) or (
        clear.to_us < END_US and clear.to_us <= episode.to_us
    ):
        held_us = min(episode.counted_us, end_us) - start_us
        return EpisodeOrGap(start_us, _end(end_us), max(held_us, 0), in_part=True)
    return EpisodeOrGap(
        start_us=start_us,
        end_us=episode.end_us,
        held_us=episode.held_us,
        peak=episode.peak,
        peak_us=episode.peak_us,
        unit=subject.track.unit,
        gaps=episode.gaps,
        gap_us=episode.gap_us,
        confirmed=episode.confirmed,
        is_too_short=not episode.may_last,
    )
