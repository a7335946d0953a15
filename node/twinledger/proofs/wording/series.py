"""The plain sentences of a proof of a private series. The first one says if it is incomplete."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator
from typing import Any

from twinledger.ledger.header import BlockHeader
from twinledger.ledger.limits import DAY_US, HOUR_US
from twinledger.proofs.wording import totals as totals_wording
from twinledger.proofs.wording.phrases import day, moment, name, names, plural, rounded, some


def totals_of(facts: dict[str, Any]) -> dict[str, Any]:
    """Returns the totals among any proof's facts, complete or not; empty if there are none."""
    return dict(facts.get("totals") or facts.get("partial_totals", {}))


def series_sentences(facts: dict[str, Any]) -> Iterator[str]:
    """Yields the figures, the gaps, whose word they are, and the corrections."""
    yield main_sentence(facts)
    yield from totals_wording.file_sentences(facts)
    for gap in facts["gaps"]:
        yield f"GAP: {gap['sentence']}"
    yield from source_sentences(facts)
    if facts["disclosed"]:
        held = entries_phrase(facts["disclosed"])
        yield f"The series is private, and whoever has this file can read {held} in it."
    else:
        yield "The series is private. This file holds totals, and no list of samples."
    yield from totals_wording.correction_sentences(totals_of(facts))


def main_sentence(facts: dict[str, Any]) -> str:
    """Returns the figures, after a warning if they are not those of the whole period."""
    when = f"{moment(facts['time_us'])} (block {facts['height']})"
    if facts["complete"]:
        phrase = totals_wording.figures_phrase(totals := facts["totals"])
        conditions = []
        if any(len(each["vouchers"]) <= 1 for each in facts["seals"]):
            conditions.append("by the word of ONE company")
        if authors := facts["makers_word"]["rights"]:
            conditions.append(f"IF {_some(authors)} had the right to send this data")
        when += f", {' and '.join(conditions)}," if conditions else ""
        return f"On {when} the ledger had recorded {phrase}. {totals_wording.corrected(totals)}"
    totals, gaps = facts["partial_totals"], plural(len(facts["gaps"]), "gap")
    is_disputed = any(each["kind"] == "disputed" for each in facts["gaps"])
    return (
        f"{'DISPUTED' if is_disputed else 'INCOMPLETE'}: this proof has {gaps}, so the true figures"
        f" may differ. As of {when} it counts"
        f" {totals_wording.figures_phrase(totals).removeprefix('exactly ')}."
        + (f" {totals_wording.corrected(totals)}" if totals["corrections"] else "")
    )


def source_sentences(facts: dict[str, Any]) -> Iterator[str]:
    """Yields who vouches for the seals, who sent the rest, and how much of it is public."""
    days = defaultdict[tuple[str, ...], set[int]](set)
    for seal in facts["seals"]:
        days[tuple(seal["vouchers"])].add(seal["day"])
    for vouchers, sealed in days.items():
        who = (names(vouchers) or "NOBODY") + (" ALONE" if len(vouchers) == 1 else "")
        yield f"The figures of {plural(len(sealed), 'sealed day')} are the word of {who}."
    if facts["authors"]:
        authors = facts["makers_word"]["rights"]
        right = f"that {_some(authors)} had the right to send it, and " if authors else ""
        advice = " To avoid this condition, ask the owner for a proof once it has sealed the data."
        yield (
            f"The data that is not sealed was sent by {_some(facts['authors'])}. Only the proof's"
            f" maker says {right}that it fits the twin's model, if there is one."
            + (advice if authors else "")
        )
    if facts["public"]:
        public = plural(facts["public"], "sample")
        yield f"The figures include {public} from before the series was private."


def _some(authors: list[str]) -> str:
    return some([name(each) for each in authors])


def entries_phrase(count: int) -> str:
    """Returns `3 samples or corrections`."""
    return plural(count, "sample or correction", "samples or corrections")


def disclosure_sentence(facts: dict[str, Any]) -> str:
    """Returns what a case discloses of a private series."""
    totals = totals_of(facts)
    return (
        f"Of the PRIVATE series {name(totals['series'])}, its readers, its totals from"
        f" {moment(totals['from_us'])} to {moment(totals['to_us'])}, and"
        f" {entries_phrase(facts['disclosed'])} with their values."
    )


def false_seal_sentences(header: BlockHeader, facts: dict[str, Any]) -> Iterator[str]:
    """Yields whose seal is false, and in what."""
    series, day_us = f"{name(facts['twin_id'])}'s {name(facts['series'])}", facts["day"] * DAY_US
    hour = moment(day_us + (facts["hour"] or 0) * HOUR_US)
    fault = {
        "digest": "it names other segments than the ledger recorded",
        "day": f"its totals of {series} are not those of its own hours",
        "hour": f"in the hour from {hour} it differs from what was sent for {series}",
    }[facts["fault"]]
    yield f"Seal {facts['seal']} of {day(day_us)}, by {name(facts['sealer'])}, is FALSE: {fault}."
    if facts["fault"] == "hour":
        for who, it in (("The seal has", facts["sealed"]), ("The writers sent", facts["sent"])):
            samples = f"{plural(it['samples'], 'sample')} with the sum {rounded(it['sum'])}"
            yield f"{who} {samples}, and {plural(it['notes'], 'correction')}; all are in this file."
    when = f"{moment(header.time_us)} (block {header.height})"
    yield f"On {when} it was the word of {names(facts['vouchers']) or 'nobody'}."
