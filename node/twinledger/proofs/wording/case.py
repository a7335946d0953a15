"""The plain sentences of a case, from its facts. The summary stays within about half a page."""

from __future__ import annotations

from collections.abc import Iterator
from itertools import accumulate, groupby
from math import floor
from operator import itemgetter
from typing import Any, Final

from twinledger.ledger.json_form import value_from_json
from twinledger.ledger.names import Section
from twinledger.proofs.wording.entries import entry_sentence, is_prompt, timeline_summary
from twinledger.proofs.wording.leaves import LEAF_WORDS
from twinledger.proofs.wording.links import (
    link_sentence,
    links_at_a_glance,
    quantity,
    related_sentences,
    twin_phrase,
)
from twinledger.proofs.wording.operations import property_phrase
from twinledger.proofs.wording.phrases import (
    ONLY_PUBLIC,
    first_of,
    moment,
    name,
    names,
    plural,
    rounded,
    some,
    value,
)
from twinledger.proofs.wording.series import main_sentence, series_sentences, source_sentences
from twinledger.proofs.wording.totals import corrected, figures_phrase
from twinledger.twins import state_kinds

_SUMMARY_CHARACTERS_MAX: Final = 2_200
"""Beyond the headline and the timeline, a summary has the sentences that fit into this."""
_MEAN_SCALES: Final = ((1, 1e12, 100), (0.01, 1, 10_000))
"""A mean from one size to another is rounded to such fractions."""

Facts = dict[str, Any]


def case_summary(facts: Facts) -> Iterator[str]:
    """Yields the summary: the twin, what happened, what changed, the other twins, and the rest."""
    entries, courses, series = (
        [each for each in facts[key] if each["twin"] == facts["case"]]
        for key in ("timeline", "values", "series")
    )
    sentences = [_headline(facts, entries), *timeline_summary(entries), *links_at_a_glance(facts)]
    sentences += first_of(_clauses(facts), "clause")
    custody = [each["text"] for each in facts.get("custody", ())]
    sentences += first_of(custody, "hand-over or report", "hand-overs or reports")
    private = facts.get("private_series", ())
    sentences += [" ".join([main_sentence(each), *source_sentences(each)]) for each in private]
    changed = [each for each in courses if _has_changed(each)]
    further = [
        *_owners(facts),
        *map(_course, sorted(changed, key=lambda each: not _is_status(each))),
        *map(_series_in_brief, series),
        *related_sentences(facts),
        *(_course(each) for each in courses if not _has_changed(each)),
    ]
    room = _SUMMARY_CHARACTERS_MAX - sum(map(len, sentences))
    fitting = sum(total <= room for total in accumulate(map(len, further)))
    yield from (*sentences, *further[:fitting])
    is_cut = fitting < len(further)
    if is_cut:
        rest = plural(len(further) - fitting, "more statement")
        yield f"The details have {rest} about its owners, values and related twins."
    unsaid = [each for each in facts["series"] if is_cut or each["twin"] != facts["case"]]
    if count := sum(each["corrections"] for each in unsaid):
        yield f"The details show that {plural(count, 'sample was', 'samples were')} CORRECTED."


def case_statements(facts: Facts) -> Iterator[str]:
    """Yields everything that the file shows, and then what it discloses."""
    yield from (f"{entry_sentence(each)} Block {each['height']}." for each in facts["timeline"])
    yield from _clauses(facts)
    yield from (each["text"] for each in facts.get("custody", ()))
    yield from map(link_sentence, facts["links"])
    for course in facts["values"]:
        yield from (f"{_held(course, point)}." for point in course["points"])
    for totals in facts["series"]:
        unit = f" The model's unit is {totals['unit']}." if totals["unit"] else ""
        figures = f"{figures_phrase(totals)}.{unit} {corrected(totals)}"
        yield f"On {_when(facts['states'][-1])}, {ONLY_PUBLIC}, the ledger had {figures}"
    for each in facts.get("private_series", ()):
        yield from series_sentences(each)
    for state in facts["states"]:
        for twin in state["twins"]:
            model = f" (model {value(twin['model'])})" if twin["model"] else ""
            life = f"was at version {twin['version']} and {_life(twin)}"
            yield f"On {_when(state)} the twin {name(twin['id'])}{model} {life}."
            for kind in state_kinds.TABLE.leaf_kinds:
                for leaf in () if kind is state_kinds.PROPERTY else twin.get(kind.plural, ()):
                    yield f"The ledger then held {LEAF_WORDS[kind.name].present(twin['id'], leaf)}."
    yield from (f"Disclosed: {each}" for each in facts["discloses"])


def case_limits(facts: Facts) -> Iterator[str]:
    """Yields what a reader might wrongly take a case to prove."""
    yield (
        "That nothing else happened. The sender chose what to show: there may be more alarms,"
        " closings of alarms, values, owners and related twins."
    )
    if facts["timeline"] or facts["values"]:
        yield "That a date is right which an author stated: only when the ledger recorded it."
    if any(point["unit"] for course in facts["values"] for point in course["points"]):
        yield "That a value always had its unit: that is the one in the last block that shows it."
    if facts["series"]:
        yield (
            "That every reading was recorded, in one unit, or who recorded those that are only"
            f" counted. More can be recorded or corrected after {_when(facts['states'][-1])}."
        )


def _clauses(facts: Facts) -> list[str]:
    return [f"The clause: {name(it)} {text}." for it, text in facts.get("clauses", {}).items()]


# The states.


def _of_subject(facts: Facts) -> list[tuple[Facts, Facts]]:
    """Returns each state that shows the case's twin, with that twin."""
    pairs = ((state, twin) for state in facts["states"] for twin in state["twins"])
    return [(state, twin) for state, twin in pairs if twin["id"] == facts["case"]]


def _headline(facts: Facts, entries: list[Facts]) -> str:
    state, twin = _of_subject(facts)[-1]
    raised = [each for each in entries if each["kind"] == "alarm"]
    alarms = "They include no alarm, which does not prove that there was none."
    if raised:
        listed = some([*dict.fromkeys(name(each["name"]) for each in raised)])
        alarms = f"They include {plural(len(raised), 'alarm')}: {listed}."
    if late := sum(bool(each["later_than"]) for each in raised):
        which = plural(late, "alarm was", "alarms were")
        alarms += f" {which} NOT recorded in the order of the dates."
    return (
        f"This file shows extracts from the ledger's record, or twin, of"
        f" {twin_phrase(facts, twin)}. {alarms} On {moment(state['time_us'])} it {_life(twin)}."
    )


def _life(twin: Facts) -> str:
    successor = f" in favour of {name(twin['successor'])}" if twin["successor"] else ""
    retired = f", and was RETIRED{successor}" if twin["retired"] else ""
    return f"belonged to {name(twin['owner'])}{retired}"


def _when(state: Facts) -> str:
    return f"{moment(state['time_us'])} (block {state['height']})"


def _owners(facts: Facts) -> Iterator[str]:
    *former, _ = [
        f"{name(owner)} on {moment([*own][-1][0]['time_us'])}"
        for owner, own in groupby(_of_subject(facts), key=lambda pair: pair[1]["owner"])
    ]
    if former:
        yield f"Earlier the twin belonged to {some(former)}."


# Values and series.


def _has_changed(course: Facts) -> bool:
    return len(course["points"]) > 1 or not course["at_end"]


def _is_status(course: Facts) -> bool:
    return isinstance(value_from_json(course["points"][-1]["value"]), str | bool)


def _held(course: Facts, point: Facts) -> str:
    desired = course["section"] == Section.DESIRED
    target = property_phrase(course["twin"], course["path"], desired=desired)
    label = f" ({value(course['label'])})" if course["label"] else ""
    origin = point["origin"]
    first, last = moment(origin["block_time_us"]), moment(point["until_us"])
    span = f"on {first}" if first == last else f"from {first} until at least {last}"
    dated = ""
    if not is_prompt(point["time_us"], origin["block_time_us"]):
        dated = f" and dated {moment(point['time_us'])}"
    return (
        f"The ledger held {quantity(point)} as {target}{label} {span},"
        f" last written by {names(origin['authors'])}{dated}"
    )


def _course(course: Facts) -> str:
    """Leads with the last value by date, which need not be the one that was recorded last."""
    *earlier, last = sorted(course["points"], key=itemgetter("time_us"))
    sentences = [f"{_held(course, last)}."]
    if (newest := course["points"][-1]) is not last:
        sentences.append(f"That is the last by date, but {_dated(newest)} was recorded LATER.")
    if not course["at_end"]:
        sentences.append(
            "The file does NOT show it at the end: it may have been changed or removed."
        )
    if earlier:
        count = plural(len(earlier), "earlier value")
        between = "Others may lie between"
        if course["complete"]:
            between = "None between is left out, unless it was replaced at once"
        sentences.append(f"The file has {count}, beginning with {_dated(earlier[0])}. {between}.")
    return " ".join(sentences)


def _dated(point: Facts) -> str:
    return f"{quantity(point)} dated {moment(point['time_us'])}"


def _series_in_brief(totals: Facts) -> str:
    samples = f"{plural(totals['count'], 'sample')} of {name(totals['twin'])}'s"
    period = f"dated between {moment(totals['from_us'])} and {moment(totals['to_us'])}"
    figures = ""
    if totals["numbers"] > 1:
        part = f"of the {totals['numbers']} with numbers, " * (totals["numbers"] != totals["count"])
        extremes = f"lowest {value(totals['min'])}, highest {value(totals['max'])}"
        unit = f" (in {totals['unit']})" if totals["unit"] else ""
        figures = f": {part}{extremes}, mean about {_mean(totals['mean'])}{unit}"
    series = f"{samples} {name(totals['series'])}"
    return f"The ledger had, {ONLY_PUBLIC}, exactly {series} {period}{figures}. {corrected(totals)}"


def _mean(number: float) -> str:
    for least, limit, scale in _MEAN_SCALES:
        if least <= abs(number) < limit:
            return rounded(floor(number * scale + 0.5) / scale)
    return rounded(number)
