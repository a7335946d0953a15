"""The sentences about the twins that a case's twin is or was linked to, such as its parts."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

from twinledger.ledger.json_form import value_from_json
from twinledger.ledger.names import Section
from twinledger.proofs.wording.operations import link_phrase
from twinledger.proofs.wording.phrases import moment, name, names, plural, some, value

Facts = dict[str, Any]


def links_at_a_glance(facts: Facts) -> Iterator[str]:
    """Yields one sentence that sorts several links by how they end."""
    if not facts["links"][1:]:
        return
    clauses = []
    for end, words in (
        ("standing", "still linked to it at the end"),
        ("removed", "link REMOVED"),
        ("unknown", "linked earlier, but NOT shown at the end"),
    ):
        if others := [name(_other(facts, it)) for it in facts["links"] if it["end"] == end]:
            clauses.append(f"{words}: {some([*dict.fromkeys(others)])}")
    sentence = "; ".join(clauses)
    yield f"{sentence[0].upper()}{sentence[1:]}."


def link_sentence(link: Facts) -> str:
    """Returns since when a link stood, by whom, and what the file shows of its end."""
    phrase = f"The {link_phrase(link['source'], link['name'], link['target'])}"
    added, removed = link["added"], link["removed"]
    if removed:
        beginning = f"was added {_by(added)}, and " if added else "was "
        sentence = f"{phrase} {beginning}REMOVED {_by(removed)}."
    elif link["shown_us"] is None:
        sentence = f"{phrase} was added {_by(added)}. The file does NOT show whether it stayed."
    elif link["end"] == "standing":
        end = f"It still stood at the end, on {moment(link['shown_us'])}."
        sentence = f"{phrase} was added {_by(added)}. {end}"
    else:
        end = f"The file last shows it on {moment(link['shown_us'])}, and NOT at the end."
        sentence = f"{phrase} was added {_by(added)}. {end}"
    if count := link["earlier_entries"]:
        sentence += f" The timeline has {plural(count, 'earlier change')} of it."
    return sentence


def _by(entry: Facts) -> str:
    return f"by {names(entry['authors'])}, dated {moment(entry['time_us'])}"


def _other(facts: Facts, link: Facts) -> str:
    return str(link["target"] if link["source"] == facts["case"] else link["source"])


def related_sentences(facts: Facts) -> Iterator[str]:
    """Yields each link with its other twin, in the order of their dates; then the other twins."""
    twins = {twin["id"]: twin for state in facts["states"] for twin in state["twins"]}
    del twins[facts["case"]]
    held: dict[str, list[str]] = {}
    for course in facts["values"]:
        point = course["points"][-1]
        label = ("desired " if course["section"] == Section.DESIRED else "") + name(course["path"])
        phrase = f"{label} {quantity(point)} as of {moment(point['until_us'])}"
        held.setdefault(course["twin"], []).append(phrase)

    def about(twin: Facts) -> str:
        values = f", with {some(held[twin['id']], 3)}" if twin["id"] in held else ""
        return f"{twin_phrase(facts, twin)} belonged to {name(twin['owner'])}{values}."

    for link in facts["links"]:
        twin = twins.pop(_other(facts, link), None)
        yield link_sentence(link) + (f" {about(twin)}" if twin else "")
    for twin_id in sorted(twins):
        yield f"This file shows no link to {name(twin_id)}. {about(twins[twin_id])}"


def twin_phrase(facts: Facts, twin: Facts) -> str:
    """Returns a twin's id, with its model's display name if the file has one."""
    model = facts["model_labels"].get(twin["model"]) or twin["model"]
    return name(twin["id"]) + (f" (model {value(model)})" if model else "")


def quantity(point: Facts) -> str:
    """Returns a property's value with its unit."""
    return " ".join(filter(None, (value(value_from_json(point["value"])), point["unit"])))
