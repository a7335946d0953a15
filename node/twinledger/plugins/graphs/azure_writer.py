"""Writes the NDJSON file that an import job of Azure Digital Twins takes.

One line that Azure refuses fails the whole job, so whatever exceeds its limits is left out and
counted. Azure's ids and names have no room for a plant's own names, so the ledger's are used.
"""

import hashlib
import json
from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from pathlib import Path
from typing import Any, Final

from twinledger.bulk.archive.manifest import Omission, Reason, Source
from twinledger.bulk.writers.writer import ExportedRelationship, ExportedTwin, Writer
from twinledger.client.dtdl.writing import document_of
from twinledger.core.ledger.canonical import CanonicalValue, Timestamp
from twinledger.core.twins.models.describing import all_parts
from twinledger.v1.model_pb2 import Model

_TWIN_BYTES_MAX: Final = 32 * 1024
_TEXT_BYTES_MAX: Final = 4 * 1024


class _UnfitError(Exception):
    """Azure cannot hold a value."""


_REFUSED: Final = "Azure Digital Twins would refuse them"


class AzureOmission(Reason):
    """The things that only this format leaves out."""

    UNMODELLED_TWINS = "twins without a DTDL model", _REFUSED
    RETIRED_TWINS = "retired twins", "in Azure Digital Twins they would pass for active ones"
    LARGE_TWINS = "twins of more than 32 KB", _REFUSED
    UNFIT_VALUES = "values with a text of more than 4 KB or a time beyond 9999", _REFUSED
    COMPONENT_RELATIONSHIPS = "relationships of components", _REFUSED


class AzureWriter(Writer):
    """Writes the sections Header, Models, Twins and Relationships."""

    def __init__(self, path: Path, source: Source) -> None:
        super().__init__(path, source)
        self._file = self.open_files.enter_context(path.open("xb"))
        self._models: Mapping[str, Model] = {}
        self._components: dict[str, list[str]] = {}
        self._section = ""

    def begin(self, models: Mapping[str, Model]) -> None:
        """Writes the header."""
        self._models = models
        author = self.source.exported_by
        header = {"fileVersion": "1.0.0", "author": author, "organization": author.split("/")[0]}
        self._write("Header", header)

    def admit(self, twin: ExportedTwin) -> bool:
        """Returns whether a twin is active, has a DTDL model, and is small enough."""
        if twin.model not in self._models:
            omission = AzureOmission.UNMODELLED_TWINS
        elif twin.retired:
            omission = AzureOmission.RETIRED_TWINS
        elif len(_line(self._entry(twin, Counter()))) > _TWIN_BYTES_MAX:
            omission = AzureOmission.LARGE_TWINS
        else:
            return True
        self.left_out[omission] += 1
        return False

    def write_models(self, models: Sequence[Model]) -> None:
        """Writes a DTDL interface in each line."""
        for model in models:
            self._write("Models", document_of(model))
        self.counts["models"] = len(models)

    def write_twins(self, twins: Iterable[ExportedTwin]) -> None:
        """Writes the reported values, with paths as nested objects."""
        for twin in twins:
            self._write("Twins", self._entry(twin, self.left_out))
            self.left_out[Omission.DESIRED_VALUES] += len(twin.desired)
            self.counts["twins"] += 1
        self.left_out[Omission.OWNERS] = self.counts["twins"]

    def write_relationships(self, relationships: Iterable[ExportedRelationship]) -> None:
        """Writes the relationships, each with an id that is the same in every export."""
        for source, name, target, properties in relationships:
            if "." in name:
                self.left_out[AzureOmission.COMPONENT_RELATIONSHIPS] += 1
                continue
            digest = hashlib.sha256(f"{name}/{target}".encode()).hexdigest()
            entry = {
                "$dtId": source,
                "$relationshipId": f"{name}-{digest[:16]}",
                "$targetId": target,
                "$relationshipName": name,
            }
            for key in sorted(properties):
                try:
                    entry[key] = _plain(properties[key])
                except _UnfitError:
                    self.left_out[AzureOmission.UNFIT_VALUES] += 1
            self._write("Relationships", entry)
            self.counts["relationships"] += 1

    def finish(self) -> None:
        """Closes the file. The format has no place for a description."""
        self.open_files.close()

    def _write(self, section: str, entry: Mapping[str, Any]) -> None:
        if section != self._section:
            self._section = section
            self._file.write(json.dumps({"Section": section}).encode() + b"\n")
        self._file.write(_line(entry))

    def _entry(self, twin: ExportedTwin, left_out: Counter[Reason]) -> dict[str, Any]:
        if twin.model not in self._components:
            parts = all_parts(twin.model, self._models)
            self._components[twin.model] = [part.path for part in parts if part.kind == "component"]
        entry: dict[str, Any] = {"$dtId": twin.id, "$metadata": {"$model": twin.model}}
        # Azure requires every component, even one without values.
        entry |= {name: {"$metadata": {}} for name in self._components[twin.model]}
        for path in sorted(twin.reported):
            try:
                _put(entry, path.split("/"), _plain(twin.reported[path]))
            except _UnfitError:
                left_out[AzureOmission.UNFIT_VALUES] += 1
        return entry


def _line(entry: Mapping[str, Any]) -> bytes:
    return json.dumps(entry, ensure_ascii=False, separators=(",", ":")).encode() + b"\n"


def _put(entry: dict[str, Any], segments: Sequence[str], value: Any) -> None:
    for segment in segments[:-1]:
        entry = entry.setdefault(segment, {})
    entry[segments[-1]] = value


def _plain(value: CanonicalValue) -> Any:
    """Returns a value in ordinary JSON. No model allows bytes."""
    match value:
        case Timestamp() if value.in_calendar():
            return value.isoformat()
        case Timestamp() | bytes():
            raise _UnfitError
        case str() if len(value.encode()) > _TEXT_BYTES_MAX:
            raise _UnfitError
        case list():
            return [_plain(item) for item in value]
        case dict():
            return {key: _plain(item) for key, item in value.items()}
    return value
