"""Reads an archive, as a zip file or unpacked into a folder.

An import reads everything before it sends anything, so a fault may be reported after the records
that precede it.
"""

import re
import shutil
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import contextmanager
from functools import partial
from itertools import groupby
from pathlib import Path
from typing import IO, TYPE_CHECKING, Any, Final, TypeAlias

from twinledger.bulk.archive import manifest, sample_rows
from twinledger.bulk.archive.earlier_models import ModelTimeline
from twinledger.bulk.archive.manifest import Omission
from twinledger.bulk.archive.rights import right_from_json
from twinledger.bulk.packages import open_zip
from twinledger.bulk.records import (
    KEPT_COLUMNS,
    PRIVATE_COLUMNS,
    RUN_SAMPLES_MAX,
    EarlierModels,
    Loss,
    ModelDocument,
    Note,
    Position,
    PrivateEntry,
    Record,
    RelationshipEntry,
    RightEntry,
    TwinEntry,
    as_private,
)
from twinledger.bulk.temporary import TemporaryFolder
from twinledger.core.ledger import json_form, names
from twinledger.core.ledger.content.reference import content_path, is_file
from twinledger.core.ledger.deferred import deferred
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.untrusted import excerpt, printable
from twinledger.core.twins.access_rules import SignOff
from twinledger.core.twins.content.rights import read_readers
from twinledger.system.files.user_files import errors_naming

if TYPE_CHECKING:
    from twinledger.client.dtdl import parser
else:
    parser = deferred("twinledger.client.dtdl.parser")

LINE_BYTES_MAX: Final = json_form.MAX_CHARACTERS
_BLOCK_BYTES: Final = 2**20
_MANIFEST_BYTES_MAX: Final = 2**20
_TEXT_LENGTH_MAX: Final = 200
_MARK: Final = re.compile(rf'"format"\s*:\s*"{manifest.FORMAT_NAME}"'.encode())
_MODELS: Final = re.compile(r"models/[0-9]{4,9}\.json")
_OPENED: Final = (Omission.READ_RESTRICTIONS, Omission.UNSEEN_POLICIES)

_Open: TypeAlias = Callable[[str], IO[bytes]]


def is_archive(path: Path) -> bool:
    """Returns whether a zip file or a folder has an archive's manifest, of whatever version."""
    try:
        if path.is_dir():
            with (path / manifest.MANIFEST).open("rb") as stream:
                return bool(_MARK.search(stream.read(_MANIFEST_BYTES_MAX)))
        with open_zip(path, path.name) as package, package.open(manifest.MANIFEST) as member:
            return bool(_MARK.search(member.read(_MANIFEST_BYTES_MAX)))
    except OSError, KeyError, LedgerError:
        return False


def read_archive(path: Path, name: str) -> Iterator[Record]:
    """Yields an archive's notes, losses, models, twins, relationships and samples, in that order.

    Then come the earlier models of samples, the rights, and the private values and files.

    Ids and paths are in the ledger's form, which escaping leaves as it is. A very large twin has
    several entries.

    Raises:
        LedgerError: FILE_UNREADABLE, also if a file has other counts than the manifest;
            FILE_TOO_LARGE; FORMAT_UNKNOWN for an archive of a later version.
    """
    with errors_naming(Path(name), Code.FILE_UNREADABLE), _opened(path, name) as open_member:
        archive = _Archive(name, open_member)
        yield from archive.remarks()
        for member in filter(_MODELS.fullmatch, archive.files):
            yield ModelDocument(f"{name}/{member}", archive.document(member))
        yield from archive.entries(manifest.TWINS, _twin)
        yield from archive.entries(manifest.RELATIONSHIPS, _relationship)
        yield from archive.samples(manifest.SAMPLES, sample_rows.COLUMNS)
        private = archive.samples(manifest.PRIVATE_SAMPLES, PRIVATE_COLUMNS)
        yield from map(as_private, private)
        yield from archive.earlier_models()
        if manifest.RIGHTS in archive.files:
            yield from archive.entries(manifest.RIGHTS, _right)
        if manifest.PRIVATE_CONTENT in archive.files:
            yield from archive.entries(manifest.PRIVATE_CONTENT, archive.private_entry)


@contextmanager
def _opened(path: Path, name: str) -> Iterator[_Open]:
    if path.is_dir():
        yield lambda member: (path / member).open("rb")
    else:
        with open_zip(path, name) as package:
            yield package.open


class _Archive:
    """An open archive whose manifest is valid.

    Attributes:
        files: The number of models in each file of models, and of lines in each other file.
    """

    def __init__(self, name: str, open_member: _Open) -> None:
        self._name = name
        self._open_member = open_member
        self._copies: TemporaryFolder | None = None
        self._file_count = 0
        position = Position(f"{name}/{manifest.MANIFEST}")
        raw = self._read_member(manifest.MANIFEST, _MANIFEST_BYTES_MAX)
        with _faults_at(position):
            self._manifest = json_form.parse(raw.decode("utf-8-sig"))
            version = _field(self._manifest, "version", int)
        if version not in range(1, manifest.VERSION + 1):
            detail = (
                f"{name} is an archive of version {version}, and this program reads version"
                f" {manifest.VERSION}; import it with a newer release"
            )
            raise LedgerError(Code.FORMAT_UNKNOWN, detail)
        with _faults_at(position):
            files = _field(self._manifest, "files", dict)
            required = [*files, manifest.TWINS, manifest.RELATIONSHIPS]
            self.files: dict[str, int] = {key: _field(files, key, int) for key in required}

    def remarks(self) -> list[Note | Loss]:
        """Returns where the archive comes from, and what an import of it will lack."""
        with _faults_at(Position(f"{self._name}/{manifest.MANIFEST}")):
            chain_id = printable(_field(self._manifest, "chain_id", str), 64)
            height = _field(self._manifest, "height", int)
            losses = [_loss(omission) for omission in _field(self._manifest, "left_out", list)]
        if updates := self.files.get(manifest.HISTORY, 0):
            losses.append(Loss("updates in the archive's history, which is for reading", updates))
        origin = Note(f"{self._name}: an archive of chain {chain_id} at height {height}")
        return [origin, Note(manifest.PROVENANCE), *losses]

    def document(self, member: str) -> bytes:
        """Returns a file of models."""
        raw = self._read_member(member, parser.DOCUMENT_BYTES_MAX)
        with _faults_at(Position(f"{self._name}/{member}")):
            models = json_form.parse(raw.decode("utf-8-sig"))
        self._check_count(member, len(models) if isinstance(models, list) else 1, "models")
        return raw

    def entries(self, member: str, convert: Callable[[Position, Any], Record]) -> Iterator[Record]:
        """Yields the record of each line of JSON."""
        for first, lines in self._blocks(member):
            for number, line in enumerate(lines, first):
                position = Position(f"{self._name}/{member}", number)
                with _faults_at(position):
                    record = convert(position, json_form.parse(line))
                yield record

    def samples(self, member: str, columns: tuple[str, ...]) -> Iterator[Record]:
        """Yields the runs of samples, if there are any."""
        if member not in self.files:
            return
        file = f"{self._name}/{member}"
        header = ",".join(columns)
        runs_of = sample_rows.runs_of
        for first, lines in self._blocks(member):
            first_line = lines[0].rstrip("\r") if first == 1 else header
            if columns == PRIVATE_COLUMNS and first_line == ",".join(KEPT_COLUMNS):
                runs_of = sample_rows.kept_runs_of
            elif first_line != header:
                detail = f"{Position(file, 1)}: expected the header {header}"
                raise LedgerError(Code.FILE_UNREADABLE, detail)
            for start in range(int(first == 1), len(lines), RUN_SAMPLES_MAX):
                part = lines[start : start + RUN_SAMPLES_MAX]
                yield from runs_of(file, first + start, part)

    def private_entry(self, position: Position, entry: Any) -> PrivateEntry:
        """Returns a private value, or a file with a copy of its bytes."""
        twin = names.twin_id(_field(entry, "twin", str))
        path = content_path(_field(entry, "path", str))
        readers = _field(entry, "readers", list)
        if not all(type(reader) is str for reader in readers):
            raise LedgerError(Code.FILE_UNREADABLE, "expected texts in `readers`")
        readers = read_readers(readers)
        if not is_file(path):
            if "value" not in entry:
                raise LedgerError(Code.FILE_UNREADABLE, "expected the field `value`")
            value = json_form.value_from_json(entry["value"], path)
            return PrivateEntry(position, twin, path, readers, value)
        # Files are numbered in their order, so no entry can name a path, or one file many times.
        self._file_count += 1
        member = manifest.PRIVATE_FILE.format(self._file_count)
        if _field(entry, "file", str) != member:
            raise LedgerError(Code.FILE_UNREADABLE, f"expected {member} in the field `file`")
        self._copies = self._copies or TemporaryFolder()
        copy = self._copies.path / str(self._file_count)
        with self._open(member) as source, copy.open("wb") as target:
            shutil.copyfileobj(source, target)
        if copy.stat().st_size != _field(entry, "size", int):
            raise LedgerError(Code.FILE_UNREADABLE, f"{member} is truncated or was edited")
        media_type = _field(entry, "media_type", str, "")
        name = _field(entry, "name", str, "")
        return PrivateEntry(
            position, twin, path, readers, None, copy, media_type, name, self._copies
        )

    def earlier_models(self) -> Iterator[Record]:
        """Yields the models of samples from their own file, or else from the history."""
        if manifest.EARLIER_MODELS in self.files:
            yield from self.entries(manifest.EARLIER_MODELS, _earlier_models)
        elif {manifest.HISTORY, manifest.SAMPLES} <= self.files.keys():
            try:
                yield from self._from_history()
            except LedgerError as error:  # an import does not depend on it
                yield Note(f"the history is not used: {printable(error.detail, _TEXT_LENGTH_MAX)}")

    def _from_history(self) -> Iterator[Record]:
        def lines() -> Iterator[str]:
            return (line for _, block in self._blocks(manifest.HISTORY) for line in block)

        def twin_of(line: str) -> str:
            return line.partition(",")[0]

        migrated = {twin_of(line) for line in lines() if '"operation":"migrate"' in line}
        for twin, of_twin in groupby(lines() if migrated else (), twin_of):
            if twin in migrated:
                yield from _of_updates(map(json_form.parse, of_twin))

    def _blocks(self, member: str) -> Iterator[tuple[int, list[str]]]:
        """Yields the lines of a file, many at a time, with the number of the first."""
        file = f"{self._name}/{member}"
        count = 0
        rest = b""
        with self._open(member) as stream:
            for block in iter(partial(stream.read, _BLOCK_BYTES), b""):
                whole, newline, rest = (rest + block).rpartition(b"\n")
                if len(rest) > LINE_BYTES_MAX:
                    detail = (
                        f"{Position(file, count + 1)} is longer than {LINE_BYTES_MAX >> 20} MiB"
                    )
                    raise LedgerError(Code.FILE_TOO_LARGE, detail)
                if newline:
                    with _faults_at(Position(file)):
                        lines = whole.decode().split("\n")
                    yield count + 1, lines
                    count += len(lines)
        if rest:
            detail = f"{file} is truncated: line {count + 1} has no end"
            raise LedgerError(Code.FILE_UNREADABLE, detail)
        self._check_count(member, count, "lines")

    def _check_count(self, member: str, count: int, unit: str) -> None:
        if count != self.files[member]:
            detail = (
                f"{self._name}/{member} is truncated or was edited: it has {count:,} {unit}, and"
                f" {manifest.MANIFEST} says {self.files[member]:,}"
            )
            raise LedgerError(Code.FILE_UNREADABLE, detail)

    def _read_member(self, member: str, bytes_max: int) -> bytes:
        with self._open(member) as stream:
            raw = stream.read(bytes_max + 1)
        if len(raw) > bytes_max:
            detail = f"{self._name}/{member} has more than {bytes_max >> 20} MiB"
            raise LedgerError(Code.FILE_TOO_LARGE, detail)
        return raw

    def _open(self, member: str) -> IO[bytes]:
        try:
            return self._open_member(member)
        except KeyError, FileNotFoundError:
            raise LedgerError(Code.FILE_UNREADABLE, f"{self._name} lacks {member}") from None


@contextmanager
def _faults_at(position: Position) -> Iterator[None]:
    try:
        yield
    except UnicodeDecodeError:
        raise LedgerError(Code.FILE_UNREADABLE, f"{position} is not UTF-8") from None
    except LedgerError as error:
        raise LedgerError(Code.FILE_UNREADABLE, f"{position}: {error.detail}") from None


def _field(entry: Any, key: str, kind: type, default: Any = None) -> Any:
    """Returns a field of a JSON object. Without a default it is required."""
    value = entry.get(key) if isinstance(entry, dict) else None
    value = default if value is None else value
    if type(value) is not kind:
        expected = {str: "a text", int: "a whole number", bool: "true or false", list: "a list"}
        detail = f"expected {expected.get(kind, 'an object')} in the field {excerpt(key)}"
        raise LedgerError(Code.FILE_UNREADABLE, detail)
    return value


def _loss(entry: Any) -> Loss:
    number = _field(entry, "number", int)
    omission = Omission.__members__.get(_field(entry, "kind", str).upper())
    if omission in _OPENED:
        return Loss(f"read protections of {omission.what}: {omission.why}", number)
    what = printable(_field(entry, "what", str), _TEXT_LENGTH_MAX)
    return Loss(what if omission is Omission.OWNERS else f"{what} (not in the archive)", number)


def _twin(position: Position, entry: Any) -> TwinEntry:
    return TwinEntry(
        position,
        _field(entry, "id", str),
        _field(entry, "model", str, ""),
        _values(entry, "reported"),
        _values(entry, "desired"),
        _field(entry, "retired", bool, False),
        _field(entry, "successor", str, ""),
        has_stored_model=True,
        has_typed_id=False,
    )


def _right(position: Position, entry: Any) -> RightEntry:
    twin = _field(entry, "twin", str, "")
    model = _field(entry, "model", str, "")
    right = right_from_json(entry)
    if bool(twin) == bool(model) or (model and isinstance(right, SignOff)):
        raise LedgerError(Code.FILE_UNREADABLE, "expected `twin`, or `model` for a fleet right")
    twin = twin and names.twin_id(twin)
    model = model and names.model(model)
    return RightEntry(position, twin, model, _field(entry, "owner", str), right)


def _values(entry: Any, section: str) -> Mapping[str, Any]:
    return {
        path: json_form.value_from_json(value, json_form.join(section, path))
        for path, value in _field(entry, section, dict, {}).items()
    }


def _earlier_models(_: Position, entry: Any) -> EarlierModels:
    models = _field(entry, "models", list)
    starts = _field(entry, "starts", list)
    is_valid = all(type(model) is str for model in models) and all(
        type(start) is list and [*map(type, start)] == [int] * 3 and 0 <= start[2] < len(models)
        for start in starts
    )
    if not (starts and is_valid):
        detail = "expected texts in `models`, and a time, a number and a model in each of `starts`"
        raise LedgerError(Code.FILE_UNREADABLE, detail)
    twin = _field(entry, "twin", str)
    series = _field(entry, "series", str)
    return EarlierModels(twin, series, models, [*map(tuple, starts)])


def _of_updates(updates: Iterable[Any]) -> Iterator[EarlierModels]:
    """Yields the models of one twin's samples; nothing if its history has a gap."""
    timeline = None
    for version, update in enumerate(updates, 1):
        operation = _field(update, "operation", dict)
        kind = operation.get("operation")
        if _field(update, "version", int) != version or (kind == "create") != (version == 1):
            return
        timeline = timeline or ModelTimeline(_field(update, "twin", str))
        if kind in ("create", "migrate"):
            timeline.note_model(_field(operation, "model", str, ""))
        for batch in _field(operation, "batches", list, []):
            ends = {_field(batch, key, int) for key in ("first_us", "last_us")}
            timeline.note_samples(_field(batch, "series", str), ends)
    if timeline:
        yield from timeline.records(has_all_times=False)


def _relationship(position: Position, entry: Any) -> RelationshipEntry:
    source, name, target = (_field(entry, key, str) for key in ("source", "name", "target"))
    return RelationshipEntry(position, source, name, target, _values(entry, "properties"))
