"""The answer of the evidence for an alarm: when, how long and with whom, in at most 53 words.

It has three lengths, and the longest that fits is taken. Each has every warning.
"""

from __future__ import annotations

from collections.abc import Iterator
from itertools import pairwise
from typing import Final

from twinledger.ledger.limits import DAY_US
from twinledger.ledger.names import member_of
from twinledger.proofs.clauses import SERIES
from twinledger.proofs.excursions.episodes import GAP_US, Share, leg_at
from twinledger.proofs.excursions.legs import OWNER, Leg
from twinledger.proofs.excursions.result import Excursion, Figures
from twinledger.proofs.wording.clauses import minutes
from twinledger.proofs.wording.phrases import day, moment, name, plural, some, value
from twinledger.twins.custody import CustodyKind

WORDS_MAX: Final = 53
"""The page adds the verdict and its buttons."""

_FULL, _SUMMED, _TERSE = range(3)
_SHARES_MAX: Final = 4
_LIMITS_MAX: Final = 2


def answer(it: Excursion) -> str:
    """Returns the sentences of the first screen."""
    texts = [" ".join(_sentences(it, length)) for length in (_FULL, _SUMMED, _TERSE)]
    return next((each for each in texts if len(each.split(" ")) <= WORDS_MAX), texts[-1])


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
        claim = it.claim
        period = f"from {_dated(claim.from_us)} to {_dated(claim.to_us)} UTC"
        count = plural(len(it.readings.current), "reading")
        yield f"{_subject(it)} had no excursion {period}, in {count}."
    else:
        yield _extent(it, figures, length)
        yield from _custodians(figures, length)
    if it.recorded:
        yield _correction(it, length)
    yield from _warnings(it, figures, length)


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
        yield f"{_totals(figures, 2 if length == _TERSE else 3)}."
    unsigned = [each.leg for each in shares if each.leg.kind == CustodyKind.TAKE_OVER]
    if unsigned and length != _TERSE:
        givers = [*dict.fromkeys(name(each.giver) for each in unsigned)]
        yield f"{some(givers, 1)} did NOT sign the take-over."


def _holder(leg: Leg) -> str:
    return name(leg.custodian) + " (the owner)" * (leg.kind == OWNER)


def _share(share: Share, first_us: int) -> str:
    when, held = _time(share.from_us, first_us), minutes(share.held_us)
    if share.is_start:
        return f"It began again at {when} with {_holder(share.leg)}: {held}."
    verb = "bought it" if share.leg.kind in (OWNER, CustodyKind.SALE) else "took over"
    return f"{name(share.leg.custodian)} {verb} at {when}: {held}."


def _totals(figures: Figures, most: int) -> str:
    return some([f"{name(who)} {minutes(us)}" for who, us in figures.by_custodian.items()], most)


def _correction(it: Excursion, length: int) -> str:
    corrections, current = it.readings.corrections, it.current
    members = (member_of(who) for each in corrections for who in each.origin.authors)
    who = some([*map(name, dict.fromkeys(members))], 2)
    count = plural(sum(len(each.changes) for each in corrections), "reading")
    if it.leading is current:
        return f"That is only since {who} CORRECTED {count}." if length != _TERSE else "CORRECTED."
    if length == _TERSE:
        return f"CORRECTED to {minutes(current.held_us)}."
    left = f"{_totals(current, 2)}{_peak(current)}" if current.excursions else "no excursion"
    return f"{who} CORRECTED {count}, leaving {left}."


def _warnings(it: Excursion, figures: Figures, length: int) -> Iterator[str]:
    """Yields only what could change who is named, or for how long."""
    is_terse, excursions = length == _TERSE, figures.excursions
    every = [*excursions, *it.current.excursions]
    ends = ["begun EARLIER"] * any(each.is_cut_before for each in every)
    ends += ["lasted LONGER"] * any(each.is_cut_after for each in every)
    if ends:
        yield f"It may have {' and '.join(ends)}{'' if is_terse else ' than this file shows'}."
    if excursions and (previous_us := excursions[0].previous_us) is not None:
        start_us, before = excursions[0].start_us, it.legs[leg_at(it.legs, previous_us)]
        if start_us - previous_us > GAP_US and before.custodian != figures.shares[0].leg.custodian:
            when = "" if is_terse else f" at {_time(previous_us, start_us)},"
            yield f"The last good reading was{when} with {name(before.custodian)}."
    if gap_us := sum(each.gap_us for each in figures.shares) if excursions else _unread_us(it):
        yield f"No readings for {minutes(gap_us)}{'' if is_terse else ' of it'}."
    if is_terse and any(each.leg.kind == CustodyKind.TAKE_OVER for each in figures.shares):
        yield "A take-over is UNSIGNED."
    if it.readings.gaps:
        yield "Readings are MISSING." if is_terse else "Private readings are MISSING or disputed."
    if not it.terms.was_in_force:
        yield "Clause UNCONFIRMED." if is_terse else "The clause is NOT shown to have applied then."


def _unread_us(it: Excursion) -> int:
    """Returns the length of the period's gaps, in which an excursion would have gone unseen."""
    times_us = sorted(us for us, content in it.readings.current if content is not None)
    ends_us = pairwise([it.claim.from_us, *times_us, it.claim.to_us])
    return sum(end - start for start, end in ends_us if end - start > GAP_US)


def _clock(time_us: int) -> str:
    return moment(time_us)[-12:-7]


def _dated(time_us: int) -> str:
    return f"{_clock(time_us)} on {day(time_us)}"


def _time(time_us: int, first_us: int) -> str:
    """Returns a time, with its day unless that is the day of another."""
    is_same_day = time_us // DAY_US == first_us // DAY_US
    return _clock(time_us) if is_same_day else _dated(time_us).rpartition(" ")[0]
