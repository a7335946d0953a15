"""The plain sentences of a case, from its facts. The summary stays within about half a page."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from itertools import accumulate, groupby
from typing import Any, Final

from twinledger.ledger.canonical import CanonicalValue
from twinledger.ledger.json_form import value_from_json
from twinledger.ledger.names import Section
from twinledger.proofs.wording.leaves import LEAF_WORDS
from twinledger.proofs.wording.operations import describe, link_phrase, property_phrase
from twinledger.proofs.wording.phrases import day, listing, moment, name, names, plural, some, value
from twinledger.proofs.wording.totals import corrected, correction_phrase, figures_phrase
from twinledger.twins import state_kinds
from twinledger.twins.effects import EffectRecord
from twinledger.v1 import operation_pb2

_ENTRIES_MAX: Final = 5
_ALARM_NAMES_MAX: Final = 3
_TEXT_CHARACTERS_MAX: Final = 240
_SUMMARY_CHARACTERS_MAX: Final = 2_200
"""Beyond the headline and the timeline, a summary has the sentences that fit into this."""
_MINUTE_US: Final = 60_000_000
_PROMPT_US: Final = 10 * _MINUTE_US
"""An entry that reached the ledger this close to its date needs no second date in a sentence."""

Facts = dict[str, Any]


def case_summary(facts: Facts) -> Iterator[str]:
    """Yields the summary: the twin, what happened, its values and series, and the other twins."""
    subject = facts["case"]
    entries = [each for each in facts["timeline"] if each["twin"] == subject]
    sentences = [_headline(facts), *_weightiest(entries)]
    further = [
        *_owners(facts),
        *(_course(each) for each in facts["values"] if each["twin"] == subject),
        *(
            _series(each, facts["states"][-1])
            for each in facts["series"]
            if each["twin"] == subject
        ),
        *_others(facts),
    ]
    room = _SUMMARY_CHARACTERS_MAX - sum(map(len, sentences))
    fitting = sum(total <= room for total in accumulate(map(len, further)))
    yield from (*sentences, *further[:fitting])
    is_cut = fitting < len(further)
    if is_cut:
        rest = plural(len(further) - fitting, "more statement")
        yield f"The details have {rest} about its owners, values and related twins."
    unsaid = [each for each in facts["series"] if is_cut or each["twin"] != subject]
    if count := sum(each["corrections"] for each in unsaid):
        yield f"The details show that {plural(count, 'sample was', 'samples were')} CORRECTED."


def case_statements(facts: Facts) -> Iterator[str]:
    """Yields everything that the file shows, and then what it discloses."""
    yield from (f"{_entry(each)} Block {each['height']}." for each in facts["timeline"])
    for course in facts["values"]:
        yield from (f"{_held(course, point)}." for point in course["points"])
    yield from (_series(each, facts["states"][-1]) for each in facts["series"])
    for state in facts["states"]:
        for twin in state["twins"]:
            yield f"On {_when(state)} {_twin(twin)} was at version {twin['version']}{_life(twin)}."
            for kind in state_kinds.TABLE.leaf_kinds:
                for leaf in () if kind is state_kinds.PROPERTY else twin[kind.plural]:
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


# The entries of the timeline.


def author_phrase(authors: Sequence[str], effect: EffectRecord | None) -> str:
    """Returns the words for who made an operation: keys, a rule, or an approval's parties."""
    if effect is None:
        return names(authors)
    if effect.approval:
        return f"{names(authors)}, by approval {effect.approval},"
    return f"the rule {names(authors)} of the company {name(authors[0].partition('/')[0])}"


def operation_text(who: str, operation: operation_pb2.Operation) -> str:
    """Returns the words of an operation's entry."""
    return f"{who} {describe(operation, done=True)}"


def sample_text(who: str, twin_id: str, series: str, content: CanonicalValue) -> str:
    """Returns the words of a sample's entry."""
    return f"{who} recorded {value(content)} as {name(twin_id)}'s {name(series)}"


def correction_text(totals: Facts, record: Facts) -> str:
    """Returns the words of a correction's entry."""
    series = f"{name(totals['twin'])}'s {name(totals['series'])}"
    return f"in {series}, {names(record['origin']['authors'])} {correction_phrase(record)}"


def remarks(entry: Facts) -> Iterator[str]:
    """Yields the sentences that must accompany an entry."""
    if alarm := entry.get("after_alarm"):
        order = "was recorded first" if alarm["height"] < entry["height"] else "was recorded LATER"
        if alarm["height"] == entry["height"]:
            order = "was recorded in the same block"
        later = _duration(entry["time_us"] - alarm["time_us"])
        yield f"That is {later} after the alarm {name(alarm['name'])}, which {order}."
    if entry.get("late"):
        yield "It reached the ledger LATER than an entry with a later date."
    if entry.get("corrected"):
        yield "Samples of that period were CORRECTED, perhaps this one."
    elif entry.get("corrected", False) is None:
        yield "This file does not show whether it was corrected."


def _duration(span_us: int) -> str:
    hours, minutes = divmod(span_us // _MINUTE_US, 60)
    days, hours = divmod(hours, 24)
    parts = [(days, "day"), (hours, "hour"), (0 if days else minutes, "minute")]
    return listing(plural(*each) for each in parts if each[0]) or "less than a minute"


def _weightiest(timeline: Sequence[Facts]) -> Iterator[str]:
    """Yields the entries that weigh most, by date, so that none is hidden by a repeating alarm."""
    newest = {it["name"]: index for index, it in enumerate(timeline) if it["kind"] == "alarm"}
    first = sorted(newest.values())[-_ALARM_NAMES_MAX:]
    kinds = ("closing", "transfer", "retirement")
    tiers = (
        lambda index, _: index in first,
        lambda _, entry: entry["kind"] in kinds or "after_alarm" in entry,
        lambda _, entry: entry["kind"] == "alarm",
        lambda _, entry: entry["kind"] == "sample",
    )
    newest_first = [*enumerate(timeline)][::-1]
    ranked = [*dict.fromkeys(it[0] for is_in in tiers for it in newest_first if is_in(*it))]
    for entry in (timeline[index] for index in sorted(ranked[:_ENTRIES_MAX])):
        if len(entry["text"]) > _TEXT_CHARACTERS_MAX:
            who = some([*map(name, entry["authors"])], 2)
            yield _entry({**entry, "text": f"the {entry['kind']} by {who} is in the details"})
        else:
            yield _entry(entry)
    if rest := ranked[_ENTRIES_MAX:]:
        more = plural(len(timeline) - _ENTRIES_MAX, "more entry", "more entries")
        alarms = plural(sum(timeline[index]["kind"] == "alarm" for index in rest), "alarm")
        yield f"Its timeline has {more}, with {alarms}."


def _entry(entry: Facts) -> str:
    if abs(entry["block_time_us"] - entry["time_us"]) <= _PROMPT_US:
        sentence = f"On {moment(entry['time_us'])} {entry['text']}."
    else:
        recorded = f"recorded on {moment(entry['block_time_us'])}"
        sentence = f"Dated {moment(entry['time_us'])}: {entry['text']} ({recorded})."
    return " ".join([sentence, *entry["remarks"]])


# The states.


def _of_subject(facts: Facts) -> list[tuple[Facts, Facts]]:
    """Returns each state that shows the case's twin, with that twin."""
    pairs = ((state, twin) for state in facts["states"] for twin in state["twins"])
    return [(state, twin) for state, twin in pairs if twin["id"] == facts["case"]]


def _headline(facts: Facts) -> str:
    state, twin = _of_subject(facts)[-1]
    own = (each for each in facts["timeline"] if each["twin"] == twin["id"])
    raised = [name(each["name"]) for each in own if each["kind"] == "alarm"]
    alarms = f"They include {plural(len(raised), 'alarm')}: {some([*dict.fromkeys(raised)])}."
    if not raised:
        alarms = "They include no alarm, which does not prove that there was none."
    return (
        f"This file shows chosen records of {_twin(twin)}. {alarms}"
        f" On {_when(state)} it belonged to {name(twin['owner'])}{_life(twin, owner=False)}."
    )


def _twin(twin: Facts) -> str:
    model = f" (model {value(twin['model'])})" if twin["model"] else ""
    return f"the twin {name(twin['id'])}{model}"


def _life(twin: Facts, *, owner: bool = True) -> str:
    successor = f" in favour of {name(twin['successor'])}" if twin["successor"] else ""
    retired = f", and was RETIRED{successor}" if twin["retired"] else ""
    return f" and belonged to {name(twin['owner'])}{retired}" if owner else retired


def _when(state: Facts) -> str:
    return f"{moment(state['time_us'])} (block {state['height']})"


def _owners(facts: Facts) -> Iterator[str]:
    *former, _ = [
        f"{name(owner)} on {moment([*own][-1][0]['time_us'])}"
        for owner, own in groupby(_of_subject(facts), key=lambda pair: pair[1]["owner"])
    ]
    if former:
        yield f"Earlier it belonged to {some(former)}."


def _others(facts: Facts) -> Iterator[str]:
    """Yields a sentence about each other twin, as the last state with it shows it."""
    subject, links = facts["case"], dict[str, str]()
    twins: dict[str, Facts] = {}
    for state in facts["states"]:
        for twin in state["twins"]:
            twins[twin["id"]] = twin
            for link in twin["relationships"]:
                if subject in (twin["id"], link["target"]):
                    other = link["target"] if twin["id"] == subject else twin["id"]
                    phrase = link_phrase(twin["id"], link["name"], link["target"])
                    links[other] = f"On {_when(state)} there was a {phrase}."
    held: dict[str, list[str]] = {}
    for course in facts["values"]:
        point = course["points"][-1]
        phrase = f"{_short(course)} {_quantity(point)} until at least {day(point['until_us'])}"
        held.setdefault(course["twin"], []).append(phrase)
    for other in sorted((twins.keys() | links.keys()) - {subject}):
        sentence = links.get(other, f"This file shows no link to {name(other)}.")
        if twin := twins.get(other):
            values = f", with {some(held[other], 3)}" if other in held else ""
            sentence += f" That is {_twin(twin)} of {name(twin['owner'])}{values}."
        yield sentence


# Values and series.


def _short(course: Facts) -> str:
    return ("desired " if course["section"] == Section.DESIRED else "") + name(course["path"])


def _quantity(point: Facts) -> str:
    return " ".join(filter(None, (value(value_from_json(point["value"])), point["unit"])))


def _held(course: Facts, point: Facts) -> str:
    desired = course["section"] == Section.DESIRED
    target = property_phrase(course["twin"], course["path"], desired=desired)
    label = f" ({value(course['label'])})" if course["label"] else ""
    origin = point["origin"]
    dated = ""
    if abs(origin["block_time_us"] - point["time_us"]) > _PROMPT_US:
        dated = f" and dated {moment(point['time_us'])}"
    return (
        f"The ledger held {_quantity(point)} as {target}{label} from"
        f" {moment(origin['block_time_us'])} until at least {moment(point['until_us'])},"
        f" last written by {names(origin['authors'])}{dated}"
    )


def _course(course: Facts) -> str:
    *earlier, last = course["points"]
    sentence = f"{_held(course, last)}."
    if not earlier:
        return sentence
    first = f"{_quantity(earlier[0])} dated {moment(earlier[0]['time_us'])}"
    between = "Others may lie between"
    if course["complete"]:
        between = "None between is left out, unless it was replaced within its block"
    count = plural(len(earlier), "earlier value")
    return f"{sentence} The file has {count}, beginning with {first}. {between}."


def _series(totals: Facts, state: Facts) -> str:
    unit = f" The model's unit is {totals['unit']}." if totals["unit"] else ""
    return f"On {_when(state)} the ledger had {figures_phrase(totals)}.{unit} {corrected(totals)}"
