"""The facts that events state about single twins, and the state that follows from them.

A twin keeps its facts as samples of the series ``epcis``. Its state follows from all of them in
the order of their times, so files may come in any order, and a fact can be withdrawn.
"""

import json
import math
import re
from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping
from contextlib import suppress
from itertools import product
from typing import Any, Final, NamedTuple, TypeAlias, TypeGuard

from twinledger.core.ledger.errors import LedgerError
from twinledger.core.ledger.escapes import escape_segment, short_segment_name
from twinledger.plugins.epcis.documents.events import Event, digest_of, json_text
from twinledger.plugins.epcis.documents.identifiers import key_name

SERIES: Final = "epcis"
CONTAINS: Final = "contains"
_CONTAINS_SOME: Final = "containsSome"
"""A lot is in many places at once, so a hand-over must not take it along."""
_ASSOCIATED: Final = "associatedWith"
_MADE_FROM: Final = "madeFrom"
_RELATIONSHIPS: Final = {
    "AggregationEvent": (CONTAINS, _CONTAINS_SOME),
    "AssociationEvent": (_ASSOCIATED, _ASSOCIATED),
}
_STATED: Final = ("bizStep", "disposition", "bizLocation")
_PAIRS_MAX: Final = 100
_ILMD: Final = "ilmd/"
_ILMD_PATH: Final = re.compile(rf"{_ILMD}[A-Za-z0-9_.-]{{1,64}}")
_GROUP_BYTES: Final = 900
_ENTRY_BYTES: Final = 12
_GROUPS_MAX: Final = 8
"""Each twin of an event gets all groups, which must not take quadratic room."""

Link: TypeAlias = tuple[str, str, str]
"""The source, name and target of a relationship."""


class Fact(NamedTuple):
    """One sample of a twin. docs/epcis.md lists the entries, which are all texts."""

    time_us: int
    entries: tuple[tuple[str, str], ...]

    def get(self, name: str) -> str:
        """Returns an entry; empty if there is none."""
        return next((text for key, text in self.entries if key == name), "")

    @classmethod
    def of(cls, time_us: int, entries: Mapping[str, str]) -> "Fact":
        """Leaves out the empty entries."""
        return cls(time_us, tuple(sorted((key, text) for key, text in entries.items() if text)))


def is_fact(value: Any) -> TypeGuard[dict[str, str]]:
    """Returns whether a sample, which any writer may have recorded, has the form of a fact."""
    return isinstance(value, dict) and all(
        text and isinstance(text, str) for text in value.values()
    )


def facts_of(event: Event, *, with_properties: bool) -> Iterator[tuple[str, Fact]]:
    """Yields each fact of an event after its twin. Their number is linear in the event's size."""
    stated = _properties(event) if with_properties else ()
    for twin_id, entries in (*stated, *_packings(event), *_origins(event)):
        yield twin_id, Fact.of(event.time_us, {"event": event.digest, **entries})


def _properties(event: Event) -> Iterator[tuple[str, Mapping[str, str]]]:
    groups, _ = property_groups(event)
    subjects = dict.fromkeys(filter(None, (event.parent, *event.objects)))
    yield from product(subjects, groups)
    # The parts of a lot have different locations and dispositions, and the same master data.
    ilmd = [{key: value for key, value in group.items() if key not in _STATED} for group in groups]
    yield from product(dict.fromkeys(kind[0] for kind in event.classes), filter(None, ilmd))


def property_groups(event: Event) -> tuple[list[dict[str, str]], int]:
    """Returns an event's properties in groups that fit a sample, and how many do not fit."""
    location = key_name(event.location("bizLocation"))
    entries = [*zip(_STATED, (event.step, event.disposition, location), strict=True)]
    ilmd = event.body.get("ilmd", {})
    entries += (
        (_ilmd_path(key), json_text(value)) for key, value in ilmd.items() if value is not None
    )
    groups = list[dict[str, str]]()
    room = 0
    unfit_count = 0
    met = set[str]()
    for path, text in (entry for entry in entries if entry[1]):
        size = len(f"{path}{text}".encode()) + _ENTRY_BYTES
        is_full = size > room and len(groups) == _GROUPS_MAX
        if not path or path in met or size > _GROUP_BYTES or is_full:
            unfit_count += 1
            continue
        if size > room:
            groups.append({})
            room = _GROUP_BYTES
        groups[-1][path], room = text, room - size
        met.add(path)
    return groups, unfit_count


def _ilmd_path(key: str) -> str:
    """Returns the path of an attribute of master data; empty if its name allows none."""
    for shorten in (str, short_segment_name):
        with suppress(LedgerError):
            return _ILMD + escape_segment(shorten(key.removeprefix("cbvmda:")))
    return ""


def _packings(event: Event) -> Iterator[tuple[str, Mapping[str, str]]]:
    if not (event.parent and event.type in _RELATIONSHIPS):
        return
    of_objects, of_classes = _RELATIONSHIPS[event.type]
    action = {"action": event.action}
    for child in event.objects:
        yield event.parent, {**action, "relationship": of_objects, "target": child}
        if of_objects == CONTAINS:
            yield child, {**action, "parent": event.parent}
    amounts = defaultdict[tuple[str, str], list[float | None]](list)
    for child, quantity, unit in event.classes:
        amounts[child, unit].append(quantity)
    for (child, unit), own in amounts.items():
        total = "" if None in own else repr(math.fsum(filter(None, own)))
        amount = {"quantity": total, "uom": unit[:8]}
        yield event.parent, {**action, "relationship": of_classes, "target": child, **amount}
    if event.action == "DELETE" and not event.named:  # it means all children
        for name in dict.fromkeys((of_objects, of_classes)):
            yield event.parent, {**action, "relationship": name}


def _origins(event: Event) -> Iterator[tuple[str, Mapping[str, str]]]:
    """Relates outputs to inputs, through a twin of the transformation if it is long or large."""
    if event.type != "TransformationEvent":
        return
    outputs = event.named
    inputs = event.inputs
    process = event.body.get("transformationID")
    pairs: Iterable[tuple[str, str]] = product(outputs, inputs)
    if process or len(outputs) * len(inputs) > max(_PAIRS_MAX, len(outputs) + len(inputs)):
        between = f"transformation:{digest_of(key_name(process)) if process else event.digest}"
        pairs = [*product(outputs, [between]), *product([between], inputs)]
    for output, origin in pairs:
        if output != origin:
            yield output, {"action": "ADD", "relationship": _MADE_FROM, "target": origin}


def in_order(facts: Iterable[Fact]) -> list[Fact]:
    """Sorts by time. Within one, things are taken out before they are put in, as in repacking."""
    return sorted(
        facts, key=lambda fact: (fact.time_us, fact.get("action") != "DELETE", fact.entries)
    )


def values_of(fact: Fact) -> dict[str, Any]:
    """Returns the properties that a fact states, by path."""
    values: dict[str, Any] = {name: text for name, text in fact.entries if name in _STATED}
    for path, text in (entry for entry in fact.entries if _ILMD_PATH.fullmatch(entry[0])):
        with suppress(ValueError, RecursionError):
            value = json.loads(text)
            is_number = isinstance(value, int | float) and abs(value) < 2**63
            values[path] = value if is_number or isinstance(value, str) else text
    return values


def paths_of(fact: Fact) -> list[str]:
    """Returns the paths of its twin's policy that a fact is about.

    Packing a thing takes it out of another, so that counts as relating the thing itself.
    """
    paths = [f"reported/{path}" for path in values_of(fact)]
    if (name := fact.get("relationship")) or fact.get("target"):
        paths.append(f"relationship/{name}/{fact.get('target')}".removesuffix("/"))
    if fact.get("parent"):
        paths.append(f"relationship/{CONTAINS}")
    return paths


def targets_of(facts: Iterable[Fact]) -> set[tuple[str, str]]:
    """Returns the name and target of each relationship that a twin has after its own facts."""
    held = defaultdict[str, defaultdict[str, dict[str, float]]](lambda: defaultdict(dict))
    for fact in in_order(facts):
        of_name = held[fact.get("relationship")]
        target = fact.get("target")
        action = fact.get("action")
        unit = fact.get("uom")
        quantity = _quantity(fact)
        if action == "DELETE" and not target:
            of_name.clear()
        elif action == "DELETE" and math.isinf(quantity):
            of_name.pop(target, None)
        elif action == "DELETE":
            of_name[target][unit] = max(round(of_name[target].get(unit, 0) - quantity, 9), 0)
        elif target:
            earlier = of_name[target].get(unit, 0) if action == "ADD" else 0
            of_name[target][unit] = earlier + quantity
    return {
        (name, twin_id)
        for name, own in held.items()
        for twin_id in own
        if any(own[twin_id].values())
    }


def _quantity(fact: Fact) -> float:
    """An unknown quantity is infinite: taking out a known part leaves some."""
    try:
        return float(fact.get("quantity") or "inf")
    except ValueError:
        return math.inf


def last_parent(facts: Iterable[Fact]) -> str:
    """Returns the twin that a thing was last put into or seen in. It has left all earlier ones."""
    packed = in_order(
        fact for fact in facts if fact.get("parent") and fact.get("action") != "DELETE"
    )
    return packed[-1].get("parent") if packed else ""
