"""The words for the entries of a case's timeline, and the choice of those that a summary has."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from typing import Any, Final

from twinledger.ledger.canonical import CanonicalValue
from twinledger.ledger.json_form import value_from_json
from twinledger.ledger.limits import DAY_US, MINUTE_US
from twinledger.ledger.names import Section, is_rule_version
from twinledger.proofs.wording.operations import describe, link_phrase, property_phrase
from twinledger.proofs.wording.phrases import day, listing, moment, name, names, plural, some, value
from twinledger.proofs.wording.totals import correction_phrase
from twinledger.twins.effects import EffectRecord
from twinledger.v1 import operation_pb2

_ENTRIES_MAX: Final = 5
_ALARM_NAMES_MAX: Final = 3
_TEXT_CHARACTERS_MAX: Final = 240
_TWO_YEARS_DAYS: Final = 731

Facts = dict[str, Any]


def author_phrase(authors: Sequence[str], effect: EffectRecord | None = None) -> str:
    """Returns the words for who made something: keys, a rule, or an approval's parties."""
    if effect is not None and effect.approval:
        return f"{names(authors)}, by approval {effect.approval},"
    if authors and is_rule_version(authors[0]):
        return f"the rule {names(authors)} of the company {name(authors[0].partition('/')[0])}"
    return names(authors)


def operation_text(who: str, operation: operation_pb2.Operation) -> str:
    """Returns the words of an operation's entry."""
    return f"{who} {describe(operation, done=True)}"


def sample_text(who: str, twin_id: str, series: str, content: CanonicalValue) -> str:
    """Returns the words of a sample's entry."""
    return f"{who} recorded {value(content)} as {name(twin_id)}'s {name(series)}"


def leaf_text(twin_id: str, leaf: Facts) -> str:
    """Returns the words of the entry of a property's value or a link that a state shows."""
    who = author_phrase(leaf["origin"]["authors"])
    if "target" in leaf:
        return f"{who} added a {link_phrase(twin_id, leaf['name'], leaf['target'])}"
    target = property_phrase(twin_id, leaf["path"], desired=leaf["section"] == Section.DESIRED)
    return f"{who} set {target} to {value(value_from_json(leaf['value']))}"


def correction_text(totals: Facts, record: Facts) -> str:
    """Returns the words of a correction's entry."""
    series = f"{name(totals['twin'])}'s {name(totals['series'])}"
    return f"in {series}, {names(record['origin']['authors'])} {correction_phrase(record)}"


def remarks(entry: Facts) -> Iterator[str]:
    """Yields the sentences that must accompany an entry."""
    if alarms := entry["after_alarms"]:
        yield _after_alarms(entry, alarms)
    if other := entry["later_than"]:
        order = "LATER than" if other["height"] < entry["height"] else "only TOGETHER with"
        gap = duration(other["time_us"] - entry["time_us"])
        yield f"It was recorded {order} {_noun(other)}, which is dated {gap} after it."
    if entry["recorded_first"]:
        yield "It was recorded first, before every later-dated entry of the timeline."
    if entry.get("corrected"):
        yield "Samples of that period were CORRECTED, perhaps this one."
    elif entry.get("corrected", False) is None:
        yield "This file does not show whether it was corrected."


def _after_alarms(entry: Facts, alarms: Sequence[Facts]) -> str:
    gaps = [f"{duration(entry['time_us'] - it['time_us'])} after {_noun(it)}" for it in alarms]
    orders = [_order(each["height"], entry["height"]) for each in alarms]
    if orders == ["first", "first"]:
        return f"That is {', and '.join(gaps)}; both were recorded first."
    clauses = (f"{gap}, which was recorded {it}" for gap, it in zip(gaps, orders, strict=True))
    return f"That is {', and '.join(clauses)}."


def _order(height: int, other_height: int) -> str:
    if height == other_height:
        return "only TOGETHER with it"
    return "first" if height < other_height else "LATER"


def _noun(entry: Facts) -> str:
    twin, own = name(entry["twin"]), name(entry["name"])
    nouns = {
        "alarm": f"the alarm {own}",
        "sample": f"a sample of {twin}'s {own}",
        "value": f"a change of {twin}'s {own}",
        "relationship": f"a change of {twin}'s links",
        "closing": f"a closing of {twin}'s alarms",
    }
    return nouns.get(entry["kind"], f"the {entry['kind']} of {twin}")


def duration(span_us: int) -> str:
    """Returns `10 hours and 15 minutes`, rounded down to two units."""
    hours, minutes = divmod(span_us // MINUTE_US, 60)
    days, hours = divmod(hours, 24)
    if days >= _TWO_YEARS_DAYS:
        return f"over {plural(days * 2 // _TWO_YEARS_DAYS, 'year')}"
    parts = [(days, "day"), (hours, "hour"), (0 if days else minutes, "minute")]
    return listing(plural(*each) for each in parts if each[0]) or "less than a minute"


def is_prompt(time_us: int, block_time_us: int) -> bool:
    """Returns whether a date reads exactly as the time of recording does."""
    return moment(time_us) == moment(block_time_us)


def entry_sentence(entry: Facts, *, with_recording: bool = True) -> str:
    """Returns an entry's dates, its text and its remarks."""
    if is_prompt(entry["time_us"], entry["block_time_us"]):
        sentence = f"On {moment(entry['time_us'])} {entry['text']}."
    else:
        recorded = f" (recorded on {moment(entry['block_time_us'])})" * with_recording
        sentence = f"Dated {moment(entry['time_us'])}: {entry['text']}{recorded}."
    return " ".join([sentence, *entry["remarks"]])


def timeline_summary(timeline: Sequence[Facts]) -> Iterator[str]:
    """Yields the entries that weigh most, by date, so that none is hidden by a repeating alarm."""
    newest = {it["name"]: index for index, it in enumerate(timeline) if it["kind"] == "alarm"}
    first = sorted(newest.values())[-_ALARM_NAMES_MAX:]
    outcomes = [index for index, it in enumerate(timeline) if _is_outcome(it)]
    # A failure comes first, and its repair afterwards.
    first += [index for index in outcomes if index > first[-1]][:1]
    tiers: tuple[Callable[[int, Facts], Any], ...] = (
        lambda index, _: index in first,
        lambda _, it: it["kind"] in ("closing", "transfer", "retirement") or _is_outcome(it),
        lambda _, it: it["kind"] == "alarm",
        lambda _, it: it["kind"] == "sample" or (it["after_alarms"] and not outcomes),
    )
    newest_first = [*enumerate(timeline)][::-1]
    ranked = [*dict.fromkeys(it[0] for is_in in tiers for it in newest_first if is_in(*it))]
    chosen = [timeline[index] for index in sorted(ranked[:_ENTRIES_MAX])]
    afterwards = _recorded_afterwards(chosen)
    for entry in chosen:
        text = entry["text"]
        if len(text) > _TEXT_CHARACTERS_MAX:
            who = some([*map(name, entry["authors"])], 2)
            text = f"the {entry['kind']} by {who} is in the details"
        yield entry_sentence({**entry, "text": text}, with_recording=not afterwards)
    if afterwards:
        yield afterwards
    if rest := ranked[_ENTRIES_MAX:]:
        more = plural(len(timeline) - _ENTRIES_MAX, "more entry", "more entries")
        alarms = plural(sum(timeline[index]["kind"] == "alarm" for index in rest), "alarm")
        yield f"Its timeline has {more}, with {alarms}."


def _is_outcome(entry: Facts) -> bool:
    """Returns whether an entry may well be what an alarm warned of."""
    return bool(entry["after_alarms"]) and (entry["kind"] == "sample" or entry["is_status"])


def _recorded_afterwards(entries: Sequence[Facts]) -> str:
    """Returns one sentence for several entries that were all recorded long after the last date."""
    dated = [each for each in entries if not is_prompt(each["time_us"], each["block_time_us"])]
    times_us = sorted(each["block_time_us"] for each in dated)
    if not dated[1:] or (gap_us := times_us[0] - dated[-1]["time_us"]) < DAY_US:
        return ""
    first, last = day(times_us[0]), day(times_us[-1])
    days = f"on {first}" if first == last else f"from {first} to {last}"
    return (
        f"The dated entries above were recorded only {days}, {duration(gap_us)} after the last of"
        " their dates. Those dates are their authors' word."
    )
