"""An alarm's figures in words, for the command line, messages and the explorer alike."""

from collections.abc import Callable
from typing import Final

from twinledger.core.ledger.canonical import Timestamp
from twinledger.core.ledger.catalogue.steps import Step
from twinledger.core.ledger.limits import MINUTE_US, SECOND_US
from twinledger.core.proofs.wording import phrases, units
from twinledger.mirror.alarms.answers import EpisodeOrGap, RaisedAlarm
from twinledger.mirror.episodes.alarm_rows import AlarmState, Kind, Verdict

_OUTDATED: Final = "figures may be outdated"


def length(span_us: int) -> str:
    """Returns `45 seconds` or `2 hours and 5 minutes`."""
    if span_us < MINUTE_US:
        return phrases.plural(span_us // SECOND_US, "second")
    return phrases.duration(span_us)


def minutes(span_us: int) -> str:
    """Returns `12.5`. A few seconds do not look like nothing."""
    text = f"{span_us / MINUTE_US:,.1f}".removesuffix(".0")
    return "<0.1" if span_us and text == "0" else text


def peak(spell: EpisodeOrGap) -> str:
    """Returns `12.5 °C`; nothing for an episode without a number."""
    return "" if spell.peak is None else f"{spell.peak:.15g} {units.symbol(spell.unit)}".rstrip()


def _extent(spell: EpisodeOrGap, *, in_total: bool = False) -> str:
    parts = []
    if spell.held_us:
        suffix = " in total" if in_total or spell.is_sum else ""
        parts.append(length(spell.held_us) + suffix)
    if spell.peak is not None:
        parts.append(f"peak {peak(spell)}")
    return ", ".join(parts)


def figures(alarm: RaisedAlarm, moment: Callable[[int], str] = phrases.moment) -> str:
    """Returns `from 2 March 2026 at 08:00:00 UTC, 50 minutes, peak 12 °C`, or nothing."""
    if (spell := alarm.episode) is None:
        return ""
    start = f"{'since' if alarm.holds else 'from'} {moment(spell.start_us)}"
    return ", ".join(filter(None, [start, _extent(spell, in_total=alarm.kind is Kind.TOTAL)]))


def status(alarm: RaisedAlarm) -> str:
    """Returns a few words on how it stands, such as `still holds, unconfirmed`; or nothing."""
    if alarm.verdict is Verdict.UNFOUNDED:
        return "not borne out by the readings" + (f", {_OUTDATED}" if alarm.is_outdated else "")
    if alarm.state is AlarmState.RESOLVED:
        return "finished"
    if alarm.kind in (Kind.RECALL, Kind.UNSENT) or not alarm.rule:
        return ""
    spell = alarm.episode
    is_unchecked = alarm.verdict is Verdict.NOT_CHECKED
    is_split = spell and spell.is_sum and alarm.kind is Kind.EPISODE
    remarks = {
        "returned": alarm.returned,
        "still holds": alarm.holds,
        "over": alarm.holds is False and spell,
        "in several spells": is_split,
        "unconfirmed": spell and not (spell.confirmed or spell.is_too_short or is_split),
        "with gaps in the data": spell and (spell.confirmed or spell.is_too_short) and spell.gaps,
        "corrected": alarm.correction,
        _OUTDATED: alarm.is_outdated,
        "not checked against the readings": is_unchecked and not alarm.explanation,
    }
    return ", ".join(filter(remarks.get, remarks))


def correction(alarm: RaisedAlarm) -> str:
    """Returns a sentence with who corrected its readings, and both figures; or nothing."""
    if (correction := alarm.correction) is None:
        return ""
    before, after = (
        (_extent(spell) or "one moment") if spell else "no episode"
        for spell in (correction.before, alarm.episode)
    )
    if correction.before and correction.before.end_us is None and not alarm.holds:
        before += ", without an end"
    if correction.rest_us:
        after += f", and {length(correction.rest_us)} more in other alarms"
    authors = phrases.names(correction.origin.authors)
    reason = phrases.for_reason(correction.reason)
    text = f"Corrected by {authors}, {reason}. Before: {before}. After: {after}."
    others = phrases.names(correction.other_authors)
    return f"{text} Other corrections of that period: {others}." if others else text


def outdated(alarm: RaisedAlarm, episodes: str) -> str:
    """Returns a sentence that points to a list of episodes, if it `is_outdated`; or nothing."""
    text = "Readings were corrected or added after the rule was replaced"
    return f"{text}; {episodes} has the present figures." if alarm.is_outdated else ""


def summary(alarm: RaisedAlarm) -> str:
    """Returns a sentence with the twin, the name and the figures, and one with its custodians."""
    subject = f"{phrases.name(alarm.twin_id)}: {phrases.name(alarm.name)}"
    subject = phrases.without_escapes(subject)
    if alarm.explanation:
        return f"{subject}. {alarm.explanation}"
    value = "" if alarm.value is None else f" ({phrases.value(alarm.value)})"
    text = f" {figures(alarm)}" if alarm.episode else f"{value} on {phrases.moment(alarm.time_us)}"
    text = f"{subject}{text}{f' ({words})' if (words := status(alarm)) else ''}."
    return f"{text} {custody(alarm)}".rstrip()


def custody(alarm: RaisedAlarm) -> str:
    """Returns a sentence with who had its twin, and for how long; or nothing."""
    if not alarm.custodians[1:]:
        return "".join(f"{custodian.member} had it then." for custodian in alarm.custodians)
    first, *later = (
        custodian.member
        if custodian.held_us is None
        else f"{custodian.member} ({length(custodian.held_us)})"
        for custodian in alarm.custodians
    )
    return f"It began with {first}, and went on with {phrases.listing(later)}."


def closing_step(alarm: RaisedAlarm) -> tuple[Step, dict[str, object]]:
    """Returns the command that closes an alarm and no later one, with its values."""
    values: dict[str, object] = {
        "twin": alarm.twin_id,
        "event": alarm.name,
        "version": alarm.version,
    }
    if alarm.seen_at_us is None:
        return Step.CLOSE_ALARM, values
    return Step.CLOSE_SEEN_ALARM, values | {"time": Timestamp(alarm.seen_at_us).isoformat()}


def remarks(spell: EpisodeOrGap) -> str:
    """Returns what limits its figures, such as `2 gaps in the data (40 minutes)`; or nothing."""
    if spell.not_checked:
        return f"not checked: {spell.not_checked}"
    if spell.in_part:
        return "only the part that was checked"
    parts = {
        "still holds": spell.end_us is None,
        "unconfirmed": not (spell.confirmed or spell.is_too_short) and spell.gaps,
        f"{phrases.plural(spell.gaps, 'gap')} in the data ({length(spell.gap_us)})": spell.gaps,
    }
    return ", ".join(filter(parts.get, parts))
