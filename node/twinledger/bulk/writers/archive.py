"""Writes twinledger's own archive. Equal content gives equal files, apart from the manifest."""

import json
import shutil
import zipfile
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager
from dataclasses import replace
from pathlib import Path
from typing import IO, Any, Final

from twinledger.bulk import packages
from twinledger.bulk.archive import manifest, sample_rows
from twinledger.bulk.archive.manifest import Omission, Source
from twinledger.bulk.records import KEPT_COLUMNS, EarlierModels, keep_cell
from twinledger.bulk.writers.writer import (
    ExportedRelationship,
    ExportedTwin,
    HourOfSamples,
    Writer,
)
from twinledger.client.dtdl.writing import document_of
from twinledger.core.ledger.canonical import CanonicalValue
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.escapes import twin_name
from twinledger.core.ledger.json_form import value_to_json
from twinledger.v1.model_pb2 import Model

_PART_BYTES: Final = 2**20
"""The size at which a file of models or the line of a twin is divided. Readers take far more."""
_ROWS_AT_ONCE: Final = 10_000
_FILES_MAX: Final = packages.MEMBERS_MAX - 1_000
"""Readers take no more members, and some are needed for models and tables."""
_DESCRIPTION: Final = (
    "A twinledger ledger after one block, as far as the exporting identity could read it.",
    "The command import loads it into another ledger. Members and identities are not in it.",
    "models/*.json: DTDL interfaces, each after those that it needs.",
    "twins.jsonl and relationships.jsonl: one JSON object in each line.",
    "samples.csv: one sample in each row, with its time in UTC and its value as JSON.",
    "rights.jsonl: grants, denials and sign-offs.",
    "private_content.jsonl, private_files/ and private_samples.csv: private data, in clear.",
    "history.jsonl: who changed what and when. It is for reading, and is not imported.",
    "In values, 5 is an integer and 5.0 a double. $bytes is base64, and $time_us counts from 1970.",
)


class ArchiveWriter(Writer):
    """Writes the zip file, one member after the other."""

    holds_samples = True
    holds_history = True
    holds_earlier_models = True
    holds_rights = True
    holds_private_content = True

    def __init__(self, path: Path, source: Source) -> None:
        super().__init__(path, source)
        package = zipfile.ZipFile(path, "x", zipfile.ZIP_DEFLATED, compresslevel=3)
        self._package = self.open_files.enter_context(package)
        self._open_member = self.open_files.enter_context(ExitStack())
        self._member: IO[bytes]
        self._files: dict[str, int] = {}
        self.counts.update(rights=0, private_values=0, files=0)
        index = path.with_name("private-index").open("x+", encoding="utf-8", newline="\n")
        self._private_index = self.open_files.enter_context(index)
        """The lines of private values and files. They wait while files' bytes are written."""

    def write_models(self, models: Sequence[Model]) -> None:
        """Writes lists of DTDL interfaces, in as many files as their size requires."""
        texts = (_compact(document_of(model)) for model in models)
        for number, part in enumerate(_parts(texts), start=1):
            self._write(
                manifest.MODELS.format(number), "[\n" + ",\n".join(part) + "\n]\n", len(part)
            )
        self.counts["models"] = len(models)

    def write_twins(self, twins: Iterable[ExportedTwin]) -> None:
        """Writes a line for each twin, or several for a very large one."""
        self._write(manifest.TWINS, "", 0)
        for twin in twins:
            for line in _twin_lines(twin):
                self._write(manifest.TWINS, line + "\n")
            self.counts["twins"] += 1
        self.left_out[Omission.OWNERS] = self.counts["twins"]

    def write_relationships(self, relationships: Iterable[ExportedRelationship]) -> None:
        """Writes a line for each relationship."""
        self._write(manifest.RELATIONSHIPS, "", 0)
        for relationship in relationships:
            entry: dict[str, Any] = {
                "source": relationship.source,
                "name": relationship.name,
                "target": relationship.target,
            }
            if values := relationship.properties:
                entry["properties"] = {key: value_to_json(values[key]) for key in sorted(values)}
            self._write(manifest.RELATIONSHIPS, _compact(entry) + "\n")
            self.counts["relationships"] += 1

    def write_earlier_models(self, records: Iterable[EarlierModels]) -> None:
        """Writes a line for each series, or several for one whose models often alternate."""
        for twin, series, models, starts, _ in records:
            for first in range(0, len(starts), _ROWS_AT_ONCE):
                entry = {"twin": twin, "series": series, "models": models}
                line = _compact({**entry, "starts": starts[first : first + _ROWS_AT_ONCE]})
                self._write(manifest.EARLIER_MODELS, line + "\n")

    def write_rights(self, rights: Iterable[Mapping[str, Any]]) -> None:
        """Writes a line for each."""
        for right in rights:
            self._write(manifest.RIGHTS, _compact(right) + "\n")
            self.counts["rights"] += 1

    def write_private_value(
        self, twin_id: str, path: str, readers: Sequence[str], value: CanonicalValue
    ) -> None:
        """Adds a line with the value."""
        self._add_private(twin_id, path, readers, value=value_to_json(value))
        self.counts["private_values"] += 1

    @contextmanager
    def private_file(
        self, twin_id: str, path: str, readers: Sequence[str], media_type: str, name: str
    ) -> Iterator[IO[bytes]]:
        """Adds a member with the bytes, and a line that names it."""
        if self.counts["files"] == _FILES_MAX:
            detail = f"an archive holds {_FILES_MAX:,} files; divide the export with --prefix"
            raise LedgerError(Code.EXPORT_FAILED, detail)
        member = manifest.PRIVATE_FILE.format(self.counts["files"] + 1)
        self._open_member.close()
        with self._package.open(member, "w", force_zip64=True) as file:
            yield file
        size = self._package.getinfo(member).file_size
        labels = {"media_type": media_type, "name": name}
        self._add_private(twin_id, path, readers, file=member, size=size, **labels)
        self.counts["files"] += 1

    def _add_private(self, twin_id: str, path: str, readers: Sequence[str], **fields: Any) -> None:
        self.has_private_content = True
        entry = {"twin": twin_id, "path": path, "readers": readers, **fields}
        self._private_index.write(_compact(entry) + "\n")

    def write_samples(
        self, hours: Iterable[HourOfSamples], *, is_private: bool = False, keep_days: int = 0
    ) -> None:
        """Adds a row for each sample."""
        columns: tuple[str, ...]
        member, columns = manifest.SAMPLES, sample_rows.COLUMNS
        if is_private:
            member, columns = manifest.PRIVATE_SAMPLES, KEPT_COLUMNS
            self.has_private_samples = True
        if member not in self._files:
            self._write(member, ",".join(columns) + "\n")
        for twin_id, series, times_us, values in hours:
            for start in range(0, len(values), _ROWS_AT_ONCE):
                part = slice(start, start + _ROWS_AT_ONCE)
                text = sample_rows.rows_text(twin_id, series, times_us[part], values[part])
                if is_private:
                    text = text.replace("\n", f",{keep_cell(keep_days)}\n")
                self._write(member, text, len(values[part]))
            self.counts["samples"] += len(values)

    def write_update(self, update: Mapping[str, Any]) -> None:
        """Adds a line to the history."""
        self._write(manifest.HISTORY, _compact(update) + "\n")
        self.counts["updates"] += 1

    def finish(self) -> None:
        """Writes the manifest, and makes sure that no reader takes the file for a zip bomb."""
        self._private_index.seek(0)
        for line in self._private_index:
            self._write(manifest.PRIVATE_CONTENT, line)
        content = {
            "format": manifest.FORMAT_NAME,
            "version": self._version(),
            "description": _DESCRIPTION,
            **self.description(),
            "files": self._files,
        }
        self._write(manifest.MANIFEST, json.dumps(content, indent=2) + "\n")
        self.open_files.close()
        unpacked_bytes = sum(member.file_size for member in self._package.infolist())
        allowed = packages.RATIO_MAX * self.path.stat().st_size
        if unpacked_bytes > max(packages.UNPACKED_BYTES_ALLOWED, allowed):
            _decompress(self.path)

    def _version(self) -> int:
        """Returns the least version that has all it holds, so that no reader skips any of it."""
        if self.has_private_content or self.counts["rights"]:
            return 4
        if self.has_private_samples:
            return 3
        return 2 if self.has_relationship_properties else 1

    def _write(self, name: str, text: str, count: int = 1) -> None:
        """Appends lines or models to the newest member, or begins the next member with them."""
        if name not in self._files:
            self._open_member.close()
            member = self._package.open(name, "w", force_zip64=True)
            self._member, self._files[name] = self._open_member.enter_context(member), 0
        self._member.write(text.encode())
        self._files[name] += count


def _compact(content: Any) -> str:
    return json.dumps(content, ensure_ascii=False, separators=(",", ":"), allow_nan=False)


def _parts(texts: Iterable[str]) -> Iterator[list[str]]:
    part: list[str] = []
    size = 0
    for text in texts:
        if part and size + len(text.encode()) > _PART_BYTES:
            yield part
            part = []
            size = 0
        part.append(text)
        size += len(text.encode()) + 2
    if part:
        yield part


def _twin_lines(twin: ExportedTwin) -> Iterator[str]:
    line = _compact(
        {
            "id": twin.id,
            "name": twin_name(twin.id),
            "model": twin.model,
            "owner": twin.owner,
            "reported": _json_values(twin.reported),
            "desired": _json_values(twin.desired),
            "retired": twin.retired,
            "successor": twin.successor or None,
        }
    )
    count = len(twin.reported) + len(twin.desired)
    if len(line) <= _PART_BYTES or count == 1:
        yield line
        return
    reported = sorted(twin.reported.items())
    desired = sorted(twin.desired.items())
    first = min(count // 2, len(reported))
    second = count // 2 - first
    for own_reported, own_desired in (
        (reported[:first], desired[:second]),
        (reported[first:], desired[second:]),
    ):
        yield from _twin_lines(
            replace(twin, reported=dict(own_reported), desired=dict(own_desired))
        )


def _json_values(values: Mapping[str, CanonicalValue]) -> dict[str, Any]:
    return {path: value_to_json(values[path]) for path in sorted(values)}


def _decompress(path: Path) -> None:
    """Rewrites a zip file without compression."""
    compressed = path.rename(path.with_name("compressed"))
    with zipfile.ZipFile(compressed) as old, zipfile.ZipFile(path, "x") as new:
        for name in old.namelist():
            with old.open(name) as source, new.open(name, "w", force_zip64=True) as target:
                shutil.copyfileobj(source, target)
