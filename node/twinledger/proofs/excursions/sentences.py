"""The sentences of the evidence for an alarm that follow its answer."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from twinledger.ledger.json_form import to_json
from twinledger.proofs.clauses import SERIES
from twinledger.proofs.excursions.answer import answer
from twinledger.proofs.excursions.episodes import Episode, shares_of
from twinledger.proofs.excursions.legs import OWNER
from twinledger.proofs.excursions.result import Excursion
from twinledger.proofs.wording.clauses import clause_phrase, minutes, path_text
from twinledger.proofs.wording.custody import custody_sentence, recording_sentence
from twinledger.proofs.wording.disclosure import operation_sentences
from twinledger.proofs.wording.phrases import (
    first_of,
    listing,
    moment,
    name,
    names,
    plural,
    some,
    value,
)
from twinledger.proofs.wording.series import disclosure_sentence, source_sentences
from twinledger.proofs.wording.totals import correction_sentences
from twinledger.twins.rules.records import split_version_name

_LISTED_MAX: Final = 6
_NAMED_MAX: Final = 20


def summary(it: Excursion) -> Iterator[str]:
    """Yields the answer, and then what it rests on."""
    yield from answer(it)
    yield from _clause(it)
    yield from _readings(it)
    yield from first_of(_excursions(it), "excursion")
    if shorter := it.current.shorter:
        spells, total = plural(len(shorter), "spell"), minutes(sum(it.held_us for it in shorter))
        yield f"Too short for the clause, and not counted: {spells}, {total}."
    custody = [custody_sentence(it.claim.id, each) for each in it.entries]
    yield from first_of([*_owners(it), *custody], "hand-over or report", "hand-overs or reports")
    yield from first_of(_corrections(it), "correction")


def statements(it: Excursion) -> Iterator[str]:
    """Yields everything in full."""
    yield from _excursions(it)
    yield from (_episode(it, each, "Too short") for each in it.current.shorter)
    yield from _owners(it)
    for entry in it.entries:
        yield f"{custody_sentence(it.claim.id, entry)} {recording_sentence(entry)}"
    yield from _corrections(it)
    for time_us, content in sorted(it.readings.current, key=lambda each: each[0]):
        yield f"Reading of {moment(time_us)}: {value(content)}."


def limits(it: Excursion, later_blocks: int) -> Iterator[str]:
    """Yields what a reader might wrongly take it to prove."""
    if it.judge is None:
        yield "The start, end, peak and minutes: this verifier cannot evaluate the clause."
    yield "Anything about other times or other rules: the sender chose the period and the clause."
    if it.times_us and it.times_us[0] > it.readings.from_us:
        yield f"Which value held before the period's first reading, of {moment(it.times_us[0])}."
    header = it.records.last.header
    later = f" The ledger already had {plural(later_blocks, 'later block')}." * bool(later_blocks)
    yield (
        "That no reading, correction or hand-over of the period was recorded after"
        f" {moment(header.time_us)} (block {header.height}).{later}"
    )
    yield "That the readings' times and unit are right, or who is at fault."
    if not it.legs[0].is_proven:
        yield "That the owner did not sell it and buy it back, before any hand-over was recorded."


def disclosure(it: Excursion) -> Iterator[str]:
    """Yields all that the file discloses. It reads the checked file, so nothing goes unnamed."""
    claim, records, readings = it.claim, it.records, it.readings
    owners = some([*dict.fromkeys(name(each.twin.owner) for each in records.states)], _NAMED_MAX)
    yield f"The id, model and number of updates of {name(claim.id)}, and its owners: {owners}."
    yield f"The whole rule {name(claim.rule)}, its acceptance, and the rules that follow the twin."
    if claim.series:
        count = plural(len(readings.current), "reading")
        yield f"{count} of {name(claim.series)} {_period(it)}, with the totals of those hours."
    if readings.private:
        yield disclosure_sentence(readings.private.to_json())
    if readings.other_days:
        yield (
            f"For {plural(readings.other_days, 'day')} of other readers: how many recordings it"
            " has, the blocks of the first and the last, and who sealed it. No reading of theirs."
        )
    if readings.corrections:
        count = plural(len(readings.corrections), "correction")
        yield f"{count}, also by later owners, with authors, reasons, and old and new values."
    keys = sorted({key for each in records.states for key in each.leaves})
    if SERIES + claim.series in keys:
        keys.remove(SERIES + claim.series)
        yield _newest_readings(it)
    if keys:
        yield f"With who wrote them and when: {some([*map(path_text, keys)], _NAMED_MAX)}."
    if it.entries:
        count = plural(len(it.entries), "hand-over or report", "hand-overs or reports")
        yield (
            f"{count}, with signers, notes and reservations: those of the period and the nearest on"
            " each side. Also who has the twin now."
        )
    if count_shown := len({each.event.version for each in records.events}):
        yield f"The kind and time of {plural(count_shown, 'update')} of the twin."
    shown = {key for each in records.states for key in each.leaves}
    known = {claim.id, *(each.twin.model for each in records.states)}
    yield from operation_sentences(records.operations, {claim.id: shown}, known)
    if records.others:
        others = some([*map(name, records.others)], _NAMED_MAX)
        yield f"That the same transactions concerned other twins, rules or keys: {others}."
    yield "The ledger's founding file, and its companies with their keys and addresses."


def _newest_readings(it: Excursion) -> str:
    """Each proof of an author is the series' record of that moment."""
    claim = it.claim
    leaves = (each.leaves.get(SERIES + claim.series) for each in it.records.states)
    newest_us = {each["latest_us"] for each in leaves if each}
    text = "Who recorded readings, with the series' size, first date and newest reading then."
    if outside_us := sorted(us for us in newest_us if not claim.from_us <= us < claim.to_us):
        count = plural(len(outside_us), "reading")
        text += f" That adds {count} from OUTSIDE the period, up to {moment(outside_us[-1])}."
    return text


def _period(it: Excursion) -> str:
    return f"from {moment(it.readings.from_us)} until before {moment(it.readings.to_us)}"


def _clause(it: Excursion) -> Iterator[str]:
    terms, number = it.terms, split_version_name(it.claim.rule)[1]
    values = [
        f"{path_text(path)} as {value(each)} (set on {moment(terms.written[path].block_time_us)})"
        for path, each in terms.properties.items()
    ]
    text = f"The clause: {name(it.claim.rule)} {clause_phrase(it.clause)}."
    text += f" This file takes {listing(values)}." if values else ""
    text += f" The clause was added on {moment(terms.added.block_time_us)}"
    if terms.bound:
        text += f", and bound {name(it.claim.id)} when the readings were taken or recorded."
    else:
        text += f". This file does NOT show that it bound {name(it.claim.id)} at the time."
    if terms.head.latest > number:
        text += f" The rule's newest version is {terms.head.latest}."
    if terms.head.withdrawn >= number:
        text += " This version has been withdrawn."
    yield text
    if len({each.twin.model for each in it.records.states}) > 1:
        yield "The twin's model has changed. The readings are shown as recorded, in whichever unit."


def _readings(it: Excursion) -> Iterator[str]:
    readings = it.readings
    if not it.claim.series:
        return
    count = plural(len(readings.current), "reading")
    which = f"every one of the {count}"
    if readings.gaps:
        which = count if readings.is_only_withheld else f"{count}, but NOT all,"
    computed = " This verifier computed the figures from them." * (it.judge is not None)
    yield f"The file has {which} of {name(it.claim.series)} {_period(it)}.{computed}"
    if (readings.from_us, readings.to_us) != (it.claim.from_us, it.claim.to_us):
        yield "The rest of those hours is private and withheld. This file says nothing about it."
    yield from _devices(it)
    yield from (f"GAP: {each}" for each in readings.gaps[:_LISTED_MAX])
    if readings.private:
        yield from source_sentences(readings.private.to_json() | {"public": 0})


def _devices(it: Excursion) -> Iterator[str]:
    """An hour's totals name the first and the last update that added to it."""
    recordings = {at: each for at, each in it.readings.recordings.items() if each.authors}
    hours = it.readings.hours
    ends = [{each.first_version, each.last_version} for each in hours]
    known = [own for own in ends if not own.isdisjoint(recordings)]
    authors = {who for own in known for at in own & {*recordings} for who in recordings[at].authors}
    whole = sum(own <= {*recordings} and max(own) - min(own) <= 1 for own in known)
    if hours and whole == len(hours):
        yield f"They were recorded by {names(sorted(authors))}."
    elif known:
        yield (
            f"In {len(known):,} of their {plural(len(hours), 'hour')}, the first or last recording"
            f" is shown to be by {names(sorted(authors))}. The file does not name other authors."
        )
    elif hours:
        yield "The file does not show who recorded them."


def _excursions(it: Excursion) -> list[str]:
    before = it.recorded.excursions if it.recorded else []
    label = "After corrections" if it.recorded else "Excursion"
    return [
        *(_episode(it, each, "As first recorded") for each in before),
        *(_episode(it, each, label) for each in it.current.excursions),
    ]


def _episode(it: Excursion, episode: Episode, label: str) -> str:
    end = f"until {'at least ' * episode.is_open}{moment(episode.until_us)}"
    peak = "" if episode.peak is None else f", peak {value(episode.peak)}"
    shares = [
        f"{name(each.leg.custodian)} for {minutes(each.held_us)}"
        + (f" ({minutes(each.gap_us)} without readings)" if each.gap_us else "")
        for each in shares_of(episode, it.legs)
    ]
    extent = f"from {moment(episode.start_us)} {end}, {minutes(episode.held_us)}{peak}"
    return f"{label}: {extent}. It was with {some(shares, _NAMED_MAX)}."


def _owners(it: Excursion) -> list[str]:
    twin = name(it.claim.id)
    return [
        f"On {moment(leg.from_us)} {name(leg.giver)} sold {twin} to {name(leg.custodian)}."
        if leg.giver
        else f"With no hand-over recorded until then, {twin} was with its owner"
        f" {name(leg.custodian)} on {moment(leg.from_us)}."
        for leg in it.legs
        if leg.kind == OWNER
    ]


def _corrections(it: Excursion) -> list[str]:
    return [*correction_sentences({"correction_records": to_json(it.readings.corrections)})]
