"""The words for each kind of a twin's leaves. Importing this module fails if a kind has none."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, Final, NamedTuple

from twinledger.ledger.errors import Code
from twinledger.ledger.json_form import value_from_json
from twinledger.ledger.names import Section
from twinledger.proofs.wording.operations import (
    answer_phrase,
    complete,
    content_phrase,
    link_phrase,
    property_phrase,
    readers_phrase,
    request_phrase,
    series_readers,
)
from twinledger.proofs.wording.phrases import listing, moment, name, names, plural, value
from twinledger.twins import state_kinds
from twinledger.twins.commands import name_and_number


class LeafWords(NamedTuple):
    """The words that follow `the ledger held`.

    Attributes:
        present: Returns them for a leaf, given the twin's id and the leaf as JSON.
        absent: Returns them for a missing leaf, given the twin's id and the leaf's key.
        counts_zero: Whether a twin without such leaves is said to have 0 of them.
        written: The words between a leaf's own sentence and the authors of its origin.
        nouns: The words for one and for several, if they are not those of the kind.
    """

    present: Callable[[str, dict[str, Any]], str]
    absent: Callable[[str, str], str]
    counts_zero: bool = False
    written: str = "It was last written by"
    nouns: tuple[str, str] | None = None


def words_at(key: str) -> LeafWords:
    """Returns the words for the kind of a key in a twin's tree."""
    return LEAF_WORDS[state_kinds.twin_leaf_kind(key.encode(), Code.PROOF_PROPERTY).name]


def count_leaves(twin: dict[str, Any]) -> str:
    """Returns `2 properties and 1 relationship` for a whole twin as JSON."""
    return listing(
        plural(
            len(twin.get(kind.plural, ())),
            *(LEAF_WORDS[kind.name].nouns or (kind.name, kind.plural)),
        )
        for kind in state_kinds.TABLE.leaf_kinds
        if twin.get(kind.plural, ()) or LEAF_WORDS[kind.name].counts_zero
    )


def _property(twin_id: str, leaf: dict[str, Any]) -> str:
    target = property_phrase(twin_id, leaf["path"], desired=leaf["section"] == Section.DESIRED)
    return f"{value(value_from_json(leaf['value']))} as {target}"


def _no_property(twin_id: str, key: str) -> str:
    section, _, path = key.partition("/")
    target = property_phrase(twin_id, path, desired=section == Section.DESIRED)
    caveat = f"longer names, beginning {name(path)}/, and private values are not covered"
    if "/" in path:
        caveat += "; nor is an entry of a table that is stored under a shorter name"
    return f"nothing as {target} ({caveat})"


def _link(twin_id: str, leaf: dict[str, Any]) -> str:
    link = f"a {link_phrase(twin_id, leaf['name'], leaf['target'])}"
    if "properties" not in leaf:
        return link
    return f"{link} with the properties {value(value_from_json(leaf['properties']))}"


def _no_link(twin_id: str, key: str) -> str:
    _, relationship, target = key.split("/")
    return f"no {link_phrase(twin_id, relationship, target)}"


def _series(twin_id: str, leaf: dict[str, Any]) -> str:
    samples = plural(leaf["count"], "public sample")
    latest = f"{value(value_from_json(leaf['value']))} on {moment(leaf['latest_us'])}"
    return f"{samples} of {name(twin_id)}'s {name(leaf['name'])} (the latest: {latest})"


def _no_series(twin_id: str, key: str) -> str:
    return f"no public samples of {name(twin_id)}'s {name(key.partition('/')[2])}"


def _command(twin_id: str, leaf: dict[str, Any]) -> str:
    content = value_from_json(leaf["value"])
    given = "" if content is None else f" with the value {value(content)}"
    request = request_phrase(twin_id, leaf["name"], leaf["number"])
    request += f", sent by {name(leaf['sender'])}{given}"
    if not leaf["answered"]:
        return f"{request}, with no answer (one was due before {moment(leaf['deadline_us'])})"
    return f"{request}, answered {answer_phrase(value_from_json(leaf['result']), leaf['error'])}"


def _no_command(twin_id: str, key: str) -> str:
    request = request_phrase(twin_id, *name_and_number(key.partition("/")[2]))
    return f"no {request} (a twin keeps only its newest requests)"


def _content(twin_id: str, leaf: dict[str, Any]) -> str:
    target = f"a record of {content_phrase(twin_id, leaf['path'])}"
    if leaf["number"] < leaf["erased_through"]:
        erasure = leaf["erasure"]
        who, when = names(erasure["authors"]), moment(erasure["block_time_us"])
        return f"{target}, which {who} erased on {when}"
    return f"{target} (for {readers_phrase(leaf['readers'])})"


def _no_content(twin_id: str, key: str) -> str:
    return f"no record of {content_phrase(twin_id, key.partition('/')[2])}"


def _private_series(twin_id: str, leaf: dict[str, Any]) -> str:
    kept = [each for each in leaf["bindings"] if not each["erased"]]
    readers = {it for each in kept for it in each["readers"] if it not in dict(each["removed"])}
    series = f"the PRIVATE series {name(leaf['name'])} of {name(twin_id)}"
    return f"a record of {series} (all or some of it for {series_readers(sorted(readers))})"


def _no_private_series(twin_id: str, key: str) -> str:
    return f"no record that {name(twin_id)}'s {name(key.split('/', 2)[2])} is a private series"


LEAF_WORDS: Final = {
    "property": LeafWords(_property, _no_property, counts_zero=True),
    "relationship": LeafWords(_link, _no_link, counts_zero=True),
    "series": LeafWords(
        _series,
        _no_series,
        written="This does not show who recorded which sample. The last to add or correct any was",
    ),
    "command": LeafWords(_command, _no_command),
    "content": LeafWords(
        _content,
        _no_content,
        written="The record alone does not show what it says. It was last written by",
        nouns=("private property or file", "private properties or files"),
    ),
    "private series": LeafWords(
        _private_series,
        _no_private_series,
        written="No count or latest value in this file includes its private samples. It was last"
        " changed by",
        nouns=("private series", "private series"),
    ),
}
"""The words for each kind, by its `TwinLeafKind.name`."""

complete(LEAF_WORDS, state_kinds.TABLE.leaf_kinds)
