"""Who had a twin during an alarm, and for how much of it."""

from collections import Counter
from contextlib import nullcontext
from typing import Final

from twinledger.core.twins.custody import find_custody
from twinledger.core.twins.records import SAMPLE_LEAD_US_MAX
from twinledger.core.twins.rules.records import split_version_name
from twinledger.mirror.alarms.answers import AlarmCustodian, RaisedAlarm, Spell
from twinledger.mirror.database.bulk import all_rows
from twinledger.mirror.episodes.pieces import State
from twinledger.mirror.episodes.stores import private_store
from twinledger.mirror.reading import custody
from twinledger.mirror.reading.sql.periods import Period
from twinledger.mirror.reading.view import View

_Part = tuple[int, int]
"""The start and the length of a time in which a condition held."""
_EPISODES_MAX: Final = 2_000
_EPISODES: Final = f"""SELECT start_us, held_us
    FROM episodes JOIN episode_tracks USING (twin_id, rule)
    WHERE twin_id = ? AND rule = ? AND rule_version = ? AND NOT as_recorded
    AND state = '{State.HELD}' AND start_us BETWEEN ? AND ? - 1
    ORDER BY start_us DESC LIMIT {_EPISODES_MAX}"""  # noqa: S608 - constants


def custodians_of(view: View, alarm: RaisedAlarm) -> tuple[AlarmCustodian, ...]:
    """Returns them in order of time, or none if that is not known."""
    twin_id, spell = alarm.twin_id, alarm.episode
    if alarm.rule and spell is None:  # a firing's time does not say who had it when it began
        return ()

    def load() -> list[custody.Tenure]:
        if find_custody(view.state, twin_id) is None:
            return []
        return custody.tenures(view, [twin_id], custody.Holder.CUSTODIAN)[twin_id]

    tenures = view.once((custodians_of, twin_id), load)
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
    every = (AlarmCustodian(member, us if spell else None) for member, us in held.items())
    return () if "" in held else tuple(every)


def _shares(tenures: list[custody.Tenure], parts: list[_Part]) -> dict[str, int]:
    held = Counter[str]()
    for member, period in tenures:
        for from_us, length_us in parts:
            if part := period.within(Period.of(from_us, from_us + max(length_us, 1))):
                held[member] += min(part.to_us, from_us + length_us) - part.from_us
    return held


def _parts_of_sum(view: View, alarm: RaisedAlarm, spell: Spell, end_us: int) -> list[_Part]:
    """Returns none if its episodes are not at hand: a new version of its rule replaces them."""
    key = (alarm.twin_id, *split_version_name(alarm.rule or ""))
    with private_store(view) if alarm.is_private else nullcontext(view.connection) as store:
        rows = all_rows(store, _EPISODES, *key, spell.start_us, end_us) if store else []
    if not rows or rows[-1][0] != spell.start_us:
        return []
    (newest_us, _), *earlier = ((start_us, held_us) for start_us, held_us in rows)
    rest_us = spell.held_us - sum(held_us for _, held_us in earlier)  # the newest may go on
    return [(newest_us, rest_us), *earlier] if 0 <= rest_us <= end_us - newest_us else []
