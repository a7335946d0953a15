"""Makes the answer for a raised event or for a row of `episode_alarms`, by the reader's rights."""

from collections import Counter
from contextlib import nullcontext
from dataclasses import replace
from typing import Final

from sqlalchemy import select

from twinledger.core.ledger.limits import MINUTE_US
from twinledger.core.ledger.names import IdentityName
from twinledger.core.ledger.transaction import TransactionId
from twinledger.core.twins.access_rules import EVENTS
from twinledger.core.twins.custody import find_custody
from twinledger.core.twins.records import SAMPLE_LEAD_US_MAX, Origin
from twinledger.core.twins.rules.records import split_version_name, version_name
from twinledger.mirror.alarms import access, sentences
from twinledger.mirror.alarms.answers import (
    NOTICES,
    AlarmClosing,
    AlarmCustodian,
    EpisodeOrGap,
    RaisedAlarm,
)
from twinledger.mirror.alarms.correctors import correction_of, is_outdated
from twinledger.mirror.database import schema
from twinledger.mirror.database.bulk import all_rows
from twinledger.mirror.database.values import origin_of
from twinledger.mirror.episodes.alarm_rows import Alarm, AlarmState, Kind, Verdict
from twinledger.mirror.episodes.pieces import State
from twinledger.mirror.episodes.stores import private_store
from twinledger.mirror.episodes.tracks import condition_of
from twinledger.mirror.reading import custody
from twinledger.mirror.reading.sql import large_values, rights
from twinledger.mirror.reading.sql.periods import Period
from twinledger.mirror.reading.view import View

_ALARMS: Final = schema.alarms.c
_TROUBLES: Final = {
    Kind.FAILURE: "The rule {} failed on this twin.",
    Kind.RECALL: "The rule {} has skipped related twins; its firings say why."
    " Remove the cause, then have an admin trigger the rule again.",
    Kind.UNSENT: "The condition of the rule {} holds, but the readings are too old for its command."
    " Check the machine, and the clock of its device.",
}
_RESOLVED: Final = {
    Kind.RECALL: "The rule {} has reached the twins that it had skipped.",
    Kind.UNSENT: "The rule {} has sent its command, or its condition has ended.",
}

_HeldTime = tuple[int, int]
"""The start and the length of a time in which a condition held."""
_EPISODES_MAX: Final = 2_000
_EPISODES: Final = f"""SELECT start_us, held_us
    FROM episodes JOIN episode_tracks USING (twin_id, rule)
    WHERE twin_id = ? AND rule = ? AND rule_version = ? AND NOT as_recorded
    AND state = '{State.HELD}' AND start_us BETWEEN ? AND ? - 1
    ORDER BY start_us DESC LIMIT {_EPISODES_MAX}"""  # noqa: S608 - constants


def of_event(view: View, twin_id: str, version: int) -> RaisedAlarm:
    """Returns the event that gave a twin a version. It must exist, and be readable."""
    return _summed_up(view, _event(view, twin_id, version))


def of_row(view: View, row: Alarm, *, is_private: bool) -> RaisedAlarm:
    """Returns an alarm that the reader may see."""
    alarm = _event(view, row.twin_id, row.version) if row.firings else _unfired(view, row)
    is_closed = row.state == AlarmState.CLOSED
    alarm = replace(
        alarm,
        closing=_closing(view, row.twin_id, row.closed_version) if is_closed else None,
        alarm_id=row.alarm_id,
        kind=Kind(row.kind),
        state=AlarmState(row.state),
        verdict=Verdict(row.verdict),
        firings=row.firings,
        returned=row.state == AlarmState.OPEN and row.closed_version is not None,
        is_private=is_private,
        version=view.twin(row.twin_id).version if is_private else row.version,
    )
    if row.kind != Kind.EVENT and access.reads_figures(view, row):
        alarm = replace(
            alarm,
            holds=None if row.holds is None else bool(row.holds),
            episode=_episode(view, row),
            correction=correction_of(view, row, is_private=is_private),
            is_outdated=is_outdated(view, row, is_private=is_private),
        )
        if row.kind == Kind.FAILURE and row.reason:
            alarm = replace(alarm, explanation=f"The rule {alarm.rule} failed: {row.reason}.")
    return _summed_up(view, alarm)


def is_corrected_away(view: View, row: Alarm | None) -> bool:
    """Returns whether the reader can see that a correction has left no long episode of an alarm."""
    if not (row and row.corrected_height and not row.holds and access.reads_figures(view, row)):
        return False
    spell = _episode(view, row)
    condition = condition_of(view, row.rule, row.rule_version)
    return (
        not spell
        or spell.held_us < condition.duration_us
        or (spell.is_sum and not condition.in_total)
    )


def reach_us(view: View, row: Alarm) -> int:
    """Returns the latest time that an alarm is about, as far as the reader may know."""
    if row.counted_us is None or not access.reads_figures(view, row):
        return row.time_us
    is_running = row.holds and not condition_of(view, row.rule, row.rule_version).has_samples
    return max(row.time_us, view.visibility.time_us if is_running else row.counted_us)


def _summed_up(view: View, alarm: RaisedAlarm) -> RaisedAlarm:
    alarm = replace(alarm, custodians=_custodians_of(view, alarm))
    return replace(alarm, summary=sentences.summary(alarm))


def _event(view: View, twin_id: str, version: int) -> RaisedAlarm:
    columns = (column for column in _ALARMS if column.name not in ("text", "json"))
    json = large_values.small(_ALARMS.json).label("json")
    row = view.row(select(*columns, json).filter_by(twin_id=twin_id, version=version))
    rights.confirm(view, row.twin_id, [f"{EVENTS}/{row.name}"])
    has_value = row.json is not None and large_values.may_decode(view, row.json)
    value = large_values.decode(view, row.json) if has_value else None
    origin = origin_of(row)
    is_notice = row.rule and value == row.authors  # a device could raise the same name
    return RaisedAlarm(
        twin_id=row.twin_id,
        name=row.name,
        version=row.version,
        value=value,
        value_left_out=row.type is not None and not has_value,
        time_us=origin.effective_time_us,
        rule=row.authors if row.rule else None,
        explanation=NOTICES.get(row.name, "").format(row.authors) if is_notice else "",
        origin=origin,
        closing=_closing(view, twin_id, row.closed_version) if row.closed else None,
        state=AlarmState.CLOSED if row.closed else AlarmState.OPEN,
    )


def _unfired(view: View, row: Alarm) -> RaisedAlarm:
    rights.confirm(view, row.twin_id, [f"{EVENTS}/{row.name}"])
    rule = version_name(row.rule, row.rule_version)
    trouble = _RESOLVED if row.state == AlarmState.RESOLVED else _TROUBLES
    return RaisedAlarm(
        twin_id=row.twin_id,
        name=row.name,
        version=row.version,
        value=None,
        value_left_out=False,
        time_us=row.time_us,
        rule=rule,
        explanation=trouble.get(Kind(row.kind), "").format(rule),
        origin=Origin(
            transaction_id=TransactionId(b""),
            authors=(IdentityName(rule),),
            observed_at_us=row.time_us,
            block_time_us=row.block_time_us,
            height=row.height,
            index=0,
        ),
        closing=None,
    )


def _closing(view: View, twin_id: str, version: int | None) -> AlarmClosing | None:
    """The private tables may know of a closing that the view does not have yet."""
    row = view.row(select(schema.alarm_closings).filter_by(twin_id=twin_id, version=version))
    return AlarmClosing(row.version, row.reason, origin_of(row)) if row else None


def _episode(view: View, row: Alarm) -> EpisodeOrGap | None:
    if row.start_us is None:
        return None
    held_us = row.held_us or 0
    condition = condition_of(view, row.rule, row.rule_version)
    tail_us = max((row.end_us or view.visibility.time_us) - (row.counted_us or 0), 0)
    is_too_short = held_us + tail_us < condition.duration_us
    is_too_short &= bool(row.end_us or row.corrected_height)  # else the clock has opened it
    if row.holds and not condition.has_samples:
        # A silence or a property needs no reading to go on. In whole minutes, pages stay still.
        held_us += tail_us - tail_us % MINUTE_US
    figures = held_us, row.peak, row.peak_us, row.unit, row.gaps or 0, row.gap_us or 0
    is_sum = row.start_us + (row.held_us or 0) < (row.counted_us or 0)
    spell = EpisodeOrGap(row.start_us, row.end_us, *figures, confirmed=bool(row.confirmed))
    return replace(spell, is_sum=is_sum, is_too_short=is_too_short)


def _custodians_of(view: View, alarm: RaisedAlarm) -> tuple[AlarmCustodian, ...]:
    """Returns who had the twin during an alarm, in order of time; nobody if that is not known."""
    twin_id, spell = alarm.twin_id, alarm.episode
    if alarm.rule and spell is None:  # a firing's time does not say who had it when it began
        return ()

    def load() -> list[custody.Tenure]:
        if find_custody(view.state, twin_id) is None:
            return []
        return custody.tenures(view, [twin_id], custody.Holder.CUSTODIAN)[twin_id]

    tenures = view.once((_custodians_of, twin_id), load)
    if spell is None:
        held = _shares(tenures, [(alarm.time_us, 0)])
    elif not spell.is_sum:
        held = _shares(tenures, [(spell.start_us, spell.held_us)])
    else:
        end_us = spell.end_us or view.visibility.time_us + SAMPLE_LEAD_US_MAX
        members = _shares(tenures, [(spell.start_us, end_us - spell.start_us)])
        held = dict.fromkeys(members, spell.held_us)
        if len(members) > 1:  # one may have had it only between two spells
            held = _shares(tenures, _parts_of_sum(view, alarm, spell, end_us))
    custodians = (AlarmCustodian(member, us if spell else None) for member, us in held.items())
    return () if "" in held else tuple(custodians)


def _shares(tenures: list[custody.Tenure], parts: list[_HeldTime]) -> dict[str, int]:
    """Returns for how long each member had the twin during the periods `parts`."""
    held = Counter[str]()
    for member, period in tenures:
        for from_us, length_us in parts:
            if part := period.within(Period.of(from_us, from_us + max(length_us, 1))):
                held[member] += min(part.to_us, from_us + length_us) - part.from_us
    return held


def _parts_of_sum(
    view: View, alarm: RaisedAlarm, spell: EpisodeOrGap, end_us: int
) -> list[_HeldTime]:
    """Returns the episodes that a sum adds up; none if a new version of the rule replaced them."""
    key = (alarm.twin_id, *split_version_name(alarm.rule or ""))
    with private_store(view) if alarm.is_private else nullcontext(view.connection) as store:
        rows = all_rows(store, _EPISODES, *key, spell.start_us, end_us) if store else []
    if not rows or rows[-1][0] != spell.start_us:
        return []
    (newest_us, _), *earlier = ((start_us, held_us) for start_us, held_us in rows)
    rest_us = spell.held_us - sum(held_us for _, held_us in earlier)  # the newest may go on
    return [(newest_us, rest_us), *earlier] if 0 <= rest_us <= end_us - newest_us else []
