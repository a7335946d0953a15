"""Reads the JSON of Azure Digital Twins: Explorer's exports, import jobs and answers to queries."""

import json
from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from itertools import count
from typing import Any, Final

from twinledger.bulk.properties import Properties, loss_records
from twinledger.bulk.records import (
    Fate,
    Item,
    Position,
    Record,
    Refusal,
    RelationshipEntry,
    Tally,
    TwinEntry,
    counted_row,
    dropped,
    model_document,
)
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.untrusted import excerpt

GRAPH: Final = "digitalTwinsGraph"
_MODELS: Final = "digitalTwinsModels"
_BOOKKEEPING: Final = frozenset({"$dtId", "$etag", "$metadata", "$lastUpdateTime"})
_OF_RELATIONSHIPS: Final = _BOOKKEEPING | {
    "$relationshipId",
    "$relationshipName",
    "$sourceId",
    "$targetId",
}


class AzureGraph:
    """Turns the twins and relationships of one file into records.

    Attributes:
        losses: What was left out so far.
    """

    def __init__(self) -> None:
        self.losses = Counter[str]()
        self._relationships: set[tuple[str, str, str]] = set()

    def twin(self, position: Position, twin: str, model: str, keys: dict[str, Any]) -> list[Record]:
        """Returns a twin, and the refusals of its properties."""
        properties = Properties(position, twin, self.losses)
        for key, value in keys.items():
            if key in _BOOKKEEPING:
                continue
            if isinstance(value, dict) and "$metadata" in value:  # that marks a component
                for inner, item in value.items():
                    if inner not in _BOOKKEEPING:
                        properties.put((key, inner), item)
            else:
                properties.put((key,), value)
        return [TwinEntry(position, twin, model, properties.values), *properties.records]

    def relationship(
        self,
        position: Position,
        source: str,
        name: str,
        target: str,
        values: Sequence[tuple[str, Any]] = (),
    ) -> list[Record]:
        """Returns a relationship and the refusals of its values, unless the file has had it."""
        if (ends := (source, name, target)) in self._relationships:
            self.losses["relationships that repeat another's source, name and target"] += 1
            return dropped(Item.RELATIONSHIPS, Fate.LEFT_OUT if values else Fate.MERGED, position)
        self._relationships.add(ends)
        properties = Properties(position, source, self.losses)
        for key, value in values:
            properties.put_entry(key, value)
        entry = RelationshipEntry(position, source, name, target, properties.values)
        return [entry, *properties.records]

    def item(self, position: Position, item: Any) -> list[Record]:
        """Returns the records of a twin or relationship in JSON."""
        records = counted_row(self._item(position, item), Item.ENTRIES)
        return [Tally(Item.ENTRIES, Fate.READ), *records]

    def _item(self, position: Position, item: Any) -> list[Record]:
        keys = item if isinstance(item, dict) else {}
        if "$targetId" in keys or "$relationshipName" in keys:
            return self._json_relationship(position, keys)
        twin = keys.get("$dtId")
        metadata = keys.get("$metadata")
        if not isinstance(twin, str):
            return [Refusal(position, "a twin has no text as $dtId", _shown(item))]
        model = metadata.get("$model") if isinstance(metadata, dict) else metadata
        if not isinstance(model, str | None):
            return [Refusal(position, "a twin has no text as $metadata.$model", excerpt(twin))]
        return self.twin(position, twin, model or "", keys)

    def _json_relationship(self, position: Position, keys: dict[str, Any]) -> list[Record]:
        source = keys.get("$sourceId", keys.get("$dtId"))  # import jobs have the second
        name = keys.get("$relationshipName")
        target = keys.get("$targetId")
        if not (isinstance(source, str) and isinstance(name, str) and isinstance(target, str)):
            cause = "a relationship has no text as its source, $relationshipName or $targetId"
            return [Refusal(position, cause, _shown(keys))]
        values = [item for item in keys.items() if item[0] not in _OF_RELATIONSHIPS]
        return self.relationship(position, source, name, target, values)


def read_export(values: Iterable[tuple[Position, Any]]) -> Iterator[Record]:
    """Yields the records of a graph that Azure Digital Twins Explorer exported."""
    graph = AzureGraph()
    numbers = count(1)
    for start, export in values:
        position = Position(start.file)
        parts = export.get(GRAPH) if isinstance(export, dict) else None
        if not isinstance(parts, dict):
            raise LedgerError(Code.FILE_UNREADABLE, f"{start}: there is no object {GRAPH}")
        for model in _listed(export, _MODELS, start):
            yield model_document(f"{position}, model {next(numbers)}", model)
        for key in ("digitalTwins", "relationships"):
            for item in _listed(parts, key, start):
                yield from graph.item(position, item)
        unknown = export.keys() - {GRAPH, _MODELS, "digitalTwinsFileInfo"}
        unknown |= parts.keys() - {"digitalTwins", "relationships"}
        graph.losses["unknown parts of an exported graph"] += len(unknown)
    yield from loss_records(graph.losses)


def read_items(items: Iterable[tuple[Position, Any]]) -> Iterator[Record]:
    """Yields the records of the lines of an import job, or of any twins and relationships."""
    graph = AzureGraph()
    section = None
    for position, item in items:
        keys = item if isinstance(item, dict) else {}
        if "$dtId" in keys:
            yield from graph.item(position, item)
        elif "Section" in keys:
            section = keys["Section"]
        elif section == "Models" or "@id" in keys:
            yield model_document(str(position), item)
        elif not (section == "Header" and "fileVersion" in keys):
            yield from graph.item(position, item)
    yield from loss_records(graph.losses)


def _listed(keys: dict[str, Any], key: str, position: Position) -> list[Any]:
    items = keys.get(key)
    if not isinstance(items, list | None):
        raise LedgerError(Code.FILE_UNREADABLE, f"{position}: {key} is not a list")
    return items or []


def _shown(item: Any) -> str:
    return excerpt(json.dumps(item))
