"""Takes the resources out of bundles and NDJSON, and counts those that are not read."""

import re
from collections.abc import Iterable, Iterator
from typing import Any, Final, NamedTuple

from twinledger.bulk.records import (
    Fate,
    FormatEntry,
    Item,
    Loss,
    Note,
    Position,
    Record,
    Refusal,
    Tally,
)
from twinledger.plugins.fhir.documents.elements import objects, text, wrong_type
from twinledger.plugins.fhir.documents.resources import KINDS, Resource
from twinledger.plugins.fhir.documents.sensitive import meta_labels

_TYPE: Final = re.compile(r"[A-Z][A-Za-z]{2,47}")
_BUNDLE_DEPTH_MAX: Final = 8


class Entry(NamedTuple):
    """A resource in a file.

    Attributes:
        position: Its line, or that of its bundle.
        number: Its number in the outermost bundle or list, from 1; 0 if it is in none.
        resource: The resource.
        labels: The security labels of the bundles around it.
    """

    position: Position
    number: int
    resource: Resource
    labels: frozenset[str] = frozenset()

    @property
    def exact_position(self) -> Position:
        """Its position for a refusal."""
        return _exact(self.position, self.number)


def read_fhir(values: Iterable[tuple[Position, Any]]) -> Iterator[Record]:
    """Yields the records of a file's outermost JSON values."""
    for position, value in values:
        items = enumerate(value, start=1) if isinstance(value, list) else [(0, value)]
        for number, item in items:
            yield from _records(position, number, {"resource": item}, 0, frozenset())


def _records(
    position: Position, number: int, entry: Any, depth: int, labels: frozenset[str]
) -> Iterator[Record]:
    try:
        kind = _kind(entry)
        if kind == "Bundle":
            yield from _bundle(position, number, entry["resource"], depth, labels)
            return
        if kind in KINDS:
            resource = Resource.of(entry["resource"], text(entry, "fullUrl"))
            yield FormatEntry("fhir", position, Entry(position, number, resource, labels))
        else:
            yield from _left_out(kind, entry)
    except ValueError as error:
        yield Refusal(_exact(position, number), *error.args)
        yield Tally(Item.ENTRIES, Fate.REFUSED)
    yield Tally(Item.ENTRIES, Fate.READ)


def _kind(entry: Any) -> str:
    """Returns the type of an entry's resource; empty if it has none."""
    if not isinstance(entry, dict):
        raise wrong_type("entry")
    if "modifierExtension" in entry:
        raise ValueError("the entry has a modifierExtension, which may change its meaning")
    if "resource" not in entry:
        return ""
    kind = entry["resource"].get("resourceType") if isinstance(entry["resource"], dict) else None
    if not (isinstance(kind, str) and _TYPE.fullmatch(kind)):
        raise ValueError("it is no FHIR resource: it lacks a valid resourceType")
    if kind != kind.title() and kind.title() in (*KINDS, "Bundle"):
        raise ValueError(f"its resourceType must be spelled {kind.title()}")
    return kind


def _bundle(
    position: Position, number: int, bundle: dict[str, Any], depth: int, labels: frozenset[str]
) -> Iterator[Record]:
    entries = bundle.get("entry", [])
    if not isinstance(entries, list):
        raise wrong_type("entry")
    if depth == _BUNDLE_DEPTH_MAX:
        raise ValueError(f"bundles are nested more than {_BUNDLE_DEPTH_MAX} levels deep")
    if any(link.get("relation") == "next" for link in objects(bundle, "link")):
        yield Note(f"{position.file}: it links to a next page, which is not fetched")
    labels |= meta_labels(bundle)
    for own, entry in enumerate(entries, start=1):
        yield from _records(position, number or own, entry, depth + 1, labels)


def _left_out(kind: str, entry: dict[str, Any]) -> Iterator[Record]:
    contained = entry["resource"].get("contained") if kind else None
    for inner in contained if isinstance(contained, list) else ():
        if isinstance(inner, dict) and inner.get("resourceType") == "Observation":
            yield Loss(f"Observations that {kind} resources contain")
    yield Loss(f"{kind} resources" if kind else "entries without a resource, such as deletions")
    yield Tally(Item.ENTRIES, Fate.LEFT_OUT)


def _exact(position: Position, number: int) -> Position:
    return Position(f"{position}, entry {number}") if number else position
