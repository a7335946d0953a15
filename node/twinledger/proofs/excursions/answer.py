"""The answer of the evidence for an alarm: when, how long and with whom, in at most 53 words.

It has four lengths, and the longest that fits is taken. Each has every warning. If none
fits, the answer counts the warnings, and they follow it.
"""

from __future__ import annotations

from collections.abc import Iterator
from itertools import pairwise
from typing import Final

from twinledger.ledger.limits import DAY_US
from twinledger.ledger.names import member_of
from twinledger.proofs.clauses import SERIES
from twinledger.proofs.excursions.episodes import GAP_US, Episode, Share, leg_at, shares_of, worst
from twinledger.proofs.excursions.insertions import Reason, insertions
from twinledger.proofs.excursions.legs import OWNER, Leg
from twinledger.proofs.excursions.result import Excursion, Figures, by_custodian
from twinledger.proofs.wording.clauses import minutes, path_text
from twinledger.proofs.wording.phrases import day, moment, name, plural, some, value
from twinledger.twins.custody import CustodyKind
from twinledger.twins.rules.records import split_version_name

WORDS_MAX: Final = 53
"""The page adds the verdict and its buttons."""

_FULL, _SUMMED, _TERSE = range(3)
_SHARES_MAX: Final = 4
_LIMITS_MAX: Final = 2


def answer(it: Excursion) -> list[str]:
    """Returns the text of the first screen, and then the warnings that did not fit into it."""
    for length, is_terse in ((_FULL, False), (_SUMMED, False), (_SUMMED, True), (_TERSE, True)):
        text = " ".join([*_sentences(it, length), *_warnings(it, is_terse), _as_of(it)])
        if len(text.split(" ")) <= WORDS_MAX:
            return [text]
    warnings = [*_warnings(it, is_terse=False)]
    counted = f"See {plural(len(warnings), 'WARNING', 'WARNINGS')} below."
    text = " ".join([*_sentences(it, _TERSE), counted, _as_of(it)])
    return [text, *(f"WARNING: {each}" for each in warnings)]


def _as_of(it: Excursion) -> str:
    """Returns the date of the state: a hand-over or a correction may have been recorded since."""
    time_us, excursions = it.records.last.header.time_us, it.leading.excursions
    is_same_day = excursions and excursions[0].start_us // DAY_US == time_us // DAY_US
    return f"As of {_clock(time_us)} that day." if is_same_day else f"As of {day(time_us)}."


def _state_phrase(it: Excursion) -> str:
    """Returns `above 8`, if the clause is that simple."""
    node, limits = it.clause.node, it.judge.limits if it.judge else []
    parts = node.arguments if node.name == "||" else [node]
    if not limits:
        return "in alarm"
    is_plain = len(limits) == len(parts) and all(each.name[0] in "<>" for each in parts)
    if not is_plain or len(parts) > _LIMITS_MAX:
        return "out of range"
    return " or ".join(
        "at or " * is_inclusive + f"{'above' if sign > 0 else 'below'} {value(number)}"
        for number, sign, is_inclusive in limits
    )


def _sentences(it: Excursion, length: int) -> Iterator[str]:
    figures = it.leading
    if it.judge is None:
        yield "The SENDER'S WORD, not computed:"
    if not figures.excursions:
        yield _no_excursion(it)
    else:
        yield _extent(it, figures, length)
        yield from _custodians(figures, length)
    yield from _shorter_spells(it, figures, length)
    if it.recorded:
        yield _correction(it, length)


def _no_excursion(it: Excursion) -> str:
    """The value that holds at the period's beginning is not in the file, so it claims less."""
    readings, times_us = it.readings, it.times_us
    from_us = times_us[0] if times_us else readings.from_us
    period = f"from {_dated(from_us)} to {_dated(readings.to_us)} UTC"
    if it.judge and not times_us:
        return f"The file has NO reading of {_subject(it)} {period}."
    count = plural(len(it.readings.current), "reading")
    return f"{_subject(it)} had no excursion {period}, in {count}."


def _subject(it: Excursion) -> str:
    series = it.judge.path.removeprefix(SERIES) if it.judge else ""
    return f"{name(it.claim.id)}'s {name(series)}" if series else name(it.claim.id)


def _extent(it: Excursion, figures: Figures, length: int) -> str:
    first, count = figures.excursions[0], len(figures.excursions)
    start_us = first.start_us
    opening = "As first recorded, " * (figures is it.recorded)
    total = minutes(figures.held_us) + " in all" * (count > 1)
    if length == _TERSE:
        return f"From {_dated(start_us)} UTC: {total}{_peak(figures)}."
    when = f"from {_clock(start_us)} UTC on {day(start_us)}"
    if count > 1:
        when = f"in {count:,} excursions {when}"
    elif not first.is_open:
        when += f" until {_time(first.until_us, start_us)}"
    total = f"at least {total}" if first.is_open and count == 1 else total
    return f"{opening}{_subject(it)} was {_state_phrase(it)} {when}: {total}{_peak(figures)}."


def _peak(figures: Figures) -> str:
    return "" if figures.peak is None else f", peak {value(figures.peak)}"


def _custodians(figures: Figures, length: int) -> Iterator[str]:
    shares, first = figures.shares, figures.shares[0]
    is_cut = figures.excursions[0].is_cut_before
    begins = "The file first shows it" if is_cut else "It began"
    if len(figures.by_custodian) == 1 and not is_cut:
        yield f"{_holder(first.leg)} had it the whole time."
    elif length == _FULL and len(shares) <= _SHARES_MAX:
        yield f"{begins} with {_holder(first.leg)}: {minutes(first.held_us)}."
        yield from (_share(each, first.from_us) for each in shares[1:])
    else:
        yield f"{'First shown' if is_cut else begins} with {name(first.leg.custodian)}."
        yield f"{_totals(figures.by_custodian, 2 if length == _TERSE else 3)}."


def _shorter_spells(it: Excursion, figures: Figures, length: int) -> Iterator[str]:
    """A few good readings cut an excursion into such spells, so they are always named."""
    shorter, total_us = figures.shorter, sum(each.held_us for each in figures.shorter)
    peak = worst(it.judge, [figures.peak, *(each.peak for each in shorter)]) if it.judge else None
    is_worse = peak is not None and peak != figures.peak
    if not shorter:
        return
    text = f", peak {value(peak)}" * is_worse
    if length == _TERSE:
        yield f"Shorter spells: {minutes(total_us)}{text}."
        return
    held_us = _held_us(shorter, it.legs)
    at_peak = _held_us([each for each in shorter if each.peak == peak], it.legs)
    if is_worse and len(at_peak) < len(held_us):
        text += f" with {some([*map(name, at_peak)], 2)}"
    spells = plural(len(shorter), "shorter spell" if figures.excursions else "spell")
    opening = f"Also {spells}" if figures.excursions else f"Too short for the clause, {spells}"
    yield f"{opening}: {_totals(held_us, 2)}{text}."


def _held_us(episodes: list[Episode], legs: list[Leg]) -> dict[str, int]:
    return by_custodian(share for each in episodes for share in shares_of(each, legs))


def _holder(leg: Leg) -> str:
    return name(leg.custodian) + " (the owner)" * (leg.kind == OWNER)


def _share(share: Share, first_us: int) -> str:
    when, held = _time(share.from_us, first_us), minutes(share.held_us)
    if share.is_start:
        return f"It began again at {when} with {_holder(share.leg)}: {held}."
    verb = "bought it" if share.leg.kind in (OWNER, CustodyKind.SALE) else "took over"
    return f"{name(share.leg.custodian)} {verb} at {when}: {held}."


def _totals(held_us: dict[str, int], most: int) -> str:
    """If not all can be named, the largest are."""
    totals = [*held_us.items()]
    if len(totals) > most:
        totals.sort(key=lambda each: -each[1])
    return some([f"{name(who)} {minutes(us)}" for who, us in totals], most)


def _correction(it: Excursion, length: int) -> str:
    corrections, current = it.readings.corrections, it.current
    members = (member_of(who) for each in corrections for who in each.origin.authors)
    who = some([*map(name, dict.fromkeys(members))], 2)
    count = plural(sum(len(each.changes) for each in corrections), "reading")
    if it.leading is current:
        return f"That is only since {who} CORRECTED {count}." if length != _TERSE else "CORRECTED."
    is_same = current.excursions and current.by_custodian == it.leading.by_custodian
    if is_same and current.peak not in (None, it.leading.peak):
        peak = f"the peak to {value(current.peak)}"
        return f"CORRECTED: {peak}." if length == _TERSE else f"{who} CORRECTED {peak}."
    if length == _TERSE:
        return f"CORRECTED to {minutes(current.held_us)}."
    peak = _peak(current) if length == _FULL else ""
    left = f"{_totals(current.by_custodian, 2)}{peak}" if current.excursions else "no excursion"
    return f"{who} CORRECTED {count}, leaving {left}."


def _warnings(it: Excursion, is_terse: bool) -> Iterator[str]:
    """Yields only what could change who is named, or for how long."""
    yield from _custody_warnings(it, is_terse)
    yield from _reading_warnings(it, is_terse)
    yield from _insertion_warning(it, is_terse)
    yield from _clause_warnings(it, is_terse)


def _custody_warnings(it: Excursion, is_terse: bool) -> Iterator[str]:
    legs = [each.leg for each in (*it.leading.shares, *it.current.shares)]
    givers = [each.giver for each in legs if each.kind == CustodyKind.TAKE_OVER]
    if givers := givers + [each.custodian for each in legs if each.is_taken]:
        who = some([*map(name, dict.fromkeys(givers))], 1)
        yield "A take-over is UNSIGNED." if is_terse else f"{who} did NOT sign the take-over."
    if not all(each.is_proven for each in legs):
        yield "Owner UNCONFIRMED." if is_terse else "Who owned it is the SENDER'S WORD."


def _reading_warnings(it: Excursion, is_terse: bool) -> Iterator[str]:
    figures, times_us = it.leading, it.times_us
    excursions = figures.excursions
    every = [*excursions, *it.current.excursions]
    if any(each.is_cut_before for each in every):
        yield f"It may have begun EARLIER{'' if is_terse else ' than this file shows'}."
    if any(each.is_open for each in every):
        still = f"It was still {_state_phrase(it)} at the last reading: "
        yield f"{still if it.judge and not is_terse else ''}NO END is shown."
    if excursions and (previous_us := excursions[0].previous_us) is not None:
        start_us, before = excursions[0].start_us, it.legs[leg_at(it.legs, previous_us)]
        if start_us - previous_us > GAP_US and before.custodian != figures.shares[0].leg.custodian:
            when = "" if is_terse else f" at {_time(previous_us, start_us)},"
            yield f"The last good reading was{when} with {name(before.custodian)}."
    if gap_us := sum(each.gap_us for each in figures.shares) if excursions else _unread_us(it):
        yield f"No readings for {minutes(gap_us)}{'' if is_terse else ' of it'}."
    if not excursions and times_us and times_us[0] > (from_us := it.readings.from_us):
        yield f"NOT shown: the {minutes(times_us[0] - from_us)} before the first reading."
    if not it.readings.is_only_withheld:
        yield "Readings are MISSING." if is_terse else "Private readings are MISSING or disputed."
    elif it.readings.gaps and not it.readings.withheld:
        yield f"{'Other readings' if is_terse else 'Readings for other companies'} may exist."
    if periods := [Episode(each.from_us, each.to_us) for each in it.readings.withheld]:
        held_us = _held_us(periods, it.legs)
        who = "" if is_terse else f" with {some([*map(name, held_us)], 2)}"
        yield f"WITHHELD: the readings of {minutes(sum(held_us.values()))}{who}."


def _insertion_warning(it: Excursion, is_terse: bool) -> Iterator[str]:
    """Names the first, and prefers one whose author is proven."""
    layers = [[*each.excursions, *each.shorter] for each in (it.current, it.recorded) if each]
    doubts = [each for layer in layers if it.judge for each in insertions(it.readings, layer)]
    for reason, time_us, usual, others in sorted(doubts, key=lambda each: not each.others)[:1]:
        when = _time(time_us, next(each.start_us for layer in layers for each in layer))
        who = some([*map(name, others)], 1)
        both = f"SEVERAL authors: {some([*map(name, usual)], 1)} and {who}."
        if reason is Reason.UNNAMED:
            unnamed = f"Readings around {when} are NOT shown to have one author."
            yield "Authors NOT shown." if is_terse else unnamed
        elif reason is Reason.LATE:
            late = f"Readings of the {when} hour were ADDED LATER"
            yield "Readings ADDED LATER." if is_terse else f"{late}, author not shown."
        elif is_terse:
            yield both
        elif reason is Reason.OTHER_END:
            yield f"The good reading at {when} is by ANOTHER author: {who}."
        else:
            yield f"Readings around {when} have {both}"


def _clause_warnings(it: Excursion, is_terse: bool) -> Iterator[str]:
    """A first version that came after the readings is ordinary for imported history."""
    bound, times_us = it.terms.bound, it.times_us
    if bound is None:
        yield "Clause UNCONFIRMED." if is_terse else "The clause is NOT shown to have applied then."
    if not times_us:
        return

    def late(what: str, time_us: int, *, is_calm: bool = False) -> str:
        which = "the readings" if time_us > times_us[-1] else "the first reading"
        return f"{what} was set {'after' if is_calm else 'AFTER'} {which}."

    said_height = 0
    if bound and bound.block_time_us > times_us[0]:
        is_first, said_height = split_version_name(it.claim.rule)[1] == 1, bound.height
        what = "The clause" if is_first else "The clause's version"
        terse = f"Clause set {'later' if is_first else 'LATER'}."
        yield terse if is_terse else late(what, bound.block_time_us, is_calm=is_first)
    for path, origin in it.terms.written.items():
        if origin.block_time_us > times_us[0] and origin.height > said_height:
            what = path_text(path)
            yield f"{what} set LATER." if is_terse else late(what, origin.block_time_us)


def _unread_us(it: Excursion) -> int:
    """Returns the length of the period's gaps, in which an excursion would have gone unseen.

    The periods of other readers do not count.
    """
    others = it.readings.withheld
    lengths_us = (
        end - start - sum(max(min(end, at.to_us) - max(start, at.from_us), 0) for at in others)
        for start, end in pairwise([*it.times_us, it.readings.to_us])
        if end - start > GAP_US
    )
    return sum(each for each in lengths_us if each > GAP_US)


def _clock(time_us: int) -> str:
    return moment(time_us)[-12:-7]


def _dated(time_us: int) -> str:
    return f"{_clock(time_us)} on {day(time_us)}"


def _time(time_us: int, first_us: int) -> str:
    """Returns a time, with its day unless that is the day of another."""
    is_same_day = time_us // DAY_US == first_us // DAY_US
    return _clock(time_us) if is_same_day else _dated(time_us).rpartition(" ")[0]
