"""Reads the things of Eclipse Ditto.

An attribute becomes ``attributes/NAME``, and a feature's property ``features/FEATURE/NAME``, which
is reported or desired. The thing's definition becomes the twin's model, as a free label.
"""

import json
from collections import Counter
from collections.abc import Iterable, Iterator
from typing import Any, Final

from twinledger.bulk.properties import Properties, is_label, loss_records
from twinledger.bulk.records import (
    Fate,
    Item,
    Position,
    Record,
    Refusal,
    Tally,
    TwinEntry,
    counted_row,
)
from twinledger.core.ledger.untrusted import excerpt

_POLICIES: Final = "Ditto policies (access rules are not carried over: the ledger's defaults apply)"
_OF_POLICIES: Final = frozenset({"policyId", "_policy", "_copyPolicyFrom", "acl"})
_OF_THINGS: Final = _OF_POLICIES | {"thingId", "definition", "attributes", "features", "_metadata"}
_OF_FEATURES: Final = frozenset({"definition", "properties", "desiredProperties"})
_BOOKKEEPING: Final = frozenset(
    {"_revision", "_created", "_modified", "_namespace", "__schemaVersion", "__lifecycle"}
)
_UNKNOWN: Final = "fields that Ditto's things do not have"


class _NotAnObjectError(Exception):
    """A part of a thing has the wrong type. The argument is its key."""


def read_things(items: Iterable[tuple[Position, Any]]) -> Iterator[Record]:
    """Yields a twin for each thing."""
    losses = Counter[str]()
    for position, thing in items:
        yield Tally(Item.ENTRIES, Fate.READ)
        yield from counted_row(_thing(position, thing, losses), Item.ENTRIES)
    yield from loss_records(losses)


def _thing(position: Position, thing: Any, losses: Counter[str]) -> list[Record]:
    if not (isinstance(thing, dict) and isinstance(thing.get("thingId"), str)):
        return [Refusal(position, "a thing has no text as thingId", excerpt(json.dumps(thing)))]
    try:
        return _twin(position, thing, losses)
    except _NotAnObjectError as error:
        detail = f"{excerpt(error.args[0])} of {excerpt(thing['thingId'])}"
        return [Refusal(position, "a part of a thing is not a JSON object", detail)]


def _twin(position: Position, thing: dict[str, Any], losses: Counter[str]) -> list[Record]:
    twin = thing["thingId"]
    definition = thing.get("definition")
    reported = Properties(position, twin, losses)
    desired = Properties(position, twin, losses)
    model = str(definition) if is_label(definition) else ""
    if definition and not model:
        reported.put(("definition",), definition)
    for key, value in _object(thing, "attributes").items():
        reported.put(("attributes", key), value)
    features = _object(thing, "features")
    for name in features:
        feature = _object(features, name)
        for section, part in ((reported, "properties"), (desired, "desiredProperties")):
            for key, value in _object(feature, part).items():
                section.put(("features", name, key), value)
        if feature.get("definition"):
            reported.put(("definitions", name), feature["definition"])
        losses["features without any content"] += not any(feature.values())
        losses[_UNKNOWN] += len(feature.keys() - _OF_FEATURES - _BOOKKEEPING)
    losses[_POLICIES] += not _OF_POLICIES.isdisjoint(thing)
    losses["_metadata objects of Ditto things"] += bool(thing.get("_metadata"))
    losses[_UNKNOWN] += len(thing.keys() - _OF_THINGS - _BOOKKEEPING)
    is_deleted = thing.get("__lifecycle") == "DELETED"
    entry = TwinEntry(position, twin, model, reported.values, desired.values, retired=is_deleted)
    return [entry, *reported.records, *desired.records]


def _object(keys: dict[str, Any], key: str) -> dict[str, Any]:
    value = keys.get(key)
    if not isinstance(value, dict | None):
        raise _NotAnObjectError(key)
    return value or {}
