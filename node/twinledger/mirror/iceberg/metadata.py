"""Iceberg's own files: a table's metadata, its list of manifests, and the manifests.

Each is named by its digest, so the catalogue's one address vouches for all that a reader follows.
All follow from the index, and are written anew if they are damaged. No value of a sample is in any.
"""

import io
import re
from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from hashlib import sha256
from typing import Any, Final
from uuid import UUID, uuid5

from pyiceberg import manifest
from pyiceberg.conversions import to_bytes
from pyiceberg.io import FileIO, InputFile, OutputFile
from pyiceberg.io.pyarrow import pyarrow_to_schema
from pyiceberg.manifest import DataFile, ManifestEntry, ManifestEntryStatus, ManifestFile
from pyiceberg.partitioning import PartitionField, PartitionSpec
from pyiceberg.table.metadata import TableMetadata, TableMetadataUtil, new_table_metadata
from pyiceberg.table.refs import SnapshotRef
from pyiceberg.table.snapshots import Snapshot, SnapshotLogEntry
from pyiceberg.table.sorting import UNSORTED_SORT_ORDER
from pyiceberg.transforms import DayTransform
from pyiceberg.typedef import Record

from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.mirror.database.lake_index import LakeFile
from twinledger.mirror.iceberg.files import stored_schema
from twinledger.mirror.iceberg.stores import Store

_MANIFEST_DAYS: Final = 16
_SNAPSHOTS_MAX: Final = 150
_FILE_BYTES_MAX: Final = 64 << 20
_SUFFIX: Final = ".metadata.json"
_PREVIOUS: Final = "twinledger.previous-metadata"
_PROPERTIES: Final = {"gc.enabled": "false"}
"""With this, other engines refuse to delete the table's files."""


def _digest(content: bytes) -> str:
    return str(UUID(bytes=sha256(content).digest()[:16]))


class _Buffer(io.BytesIO):
    def close(self) -> None:
        """Keeps the content for the upload."""


class _Blob(InputFile, OutputFile):
    """A file in memory. Its location ends with its digest."""

    def __init__(self, prefix: str, suffix: str = ".avro", content: bytes = b"") -> None:
        self._prefix = prefix
        self._suffix = suffix
        self.buffer = _Buffer(content)

    @property
    def location(self) -> str:
        return f"{self._prefix}-{_digest(self.buffer.getvalue())}{self._suffix}"

    def __len__(self) -> int:
        return len(self.buffer.getvalue())

    def exists(self) -> bool:
        return True

    def open(self, *_options: object, **_named: object) -> Any:
        return self.buffer

    def create(self, *_options: object, **_named: object) -> Any:
        return self.buffer

    def to_input_file(self) -> InputFile:
        return self


class _CheckedFiles(FileIO):
    """Reads files that have the digest in their name, or raises LAKE_DAMAGED."""

    def __init__(self, store: Store) -> None:
        super().__init__()
        self._store = store

    def new_input(self, location: str) -> _Blob:
        name = location.removeprefix(f"{self._store.url}/")
        content = None
        if re.fullmatch(r"\w+/metadata/\w[\w.-]+", name):
            content = self._store.get(name, 0, _FILE_BYTES_MAX)
        if content is None or _digest(content) not in name:
            raise LedgerError(Code.LAKE_DAMAGED, f"{name} is not as the mirror wrote it")
        return _Blob(location, content=content)

    def new_output(self, location: str) -> OutputFile:
        raise PermissionError(location)

    def delete(self, location: object) -> None:
        raise PermissionError(location)


class Table:
    """An Iceberg table, partitioned by day. It is empty until it is loaded or written.

    Attributes:
        address: That of its metadata, or None.
    """

    def __init__(self, store: Store, name: str, lake_id: str) -> None:
        self.address: str | None = None
        self._store = store
        self._files = _CheckedFiles(store)
        self._folder = f"{store.url}/{name}/metadata"
        self._hint = f"{name}/metadata/version-hint.text"
        self._manifests: list[ManifestFile] = []
        self._schema = pyarrow_to_schema(stored_schema(name))
        time_id = self._schema.find_field("time").field_id
        spec = PartitionSpec(PartitionField(time_id, 1000, DayTransform(), "time_day"))
        self._metadata: TableMetadata = new_table_metadata(
            self._schema,
            spec,
            UNSORTED_SORT_ORDER,
            f"{store.url}/{name}",
            _PROPERTIES | {"format-version": "2"},
            uuid5(UUID(lake_id), name),
        )

    def load(self, address: str) -> None:
        """Reads the table as the catalogue names it, or raises LAKE_DAMAGED."""
        raw = self._files.new_input(address).buffer.getvalue()
        metadata = TableMetadataUtil.parse_raw(raw.decode())
        listing = self._files.new_input(metadata.snapshots[-1].manifest_list)
        self._manifests = list(manifest.read_manifest_list(listing))
        self._metadata, self.address = metadata, address

    @property
    def own_files(self) -> set[str]:
        """The names of the metadata files that a reader of the newest snapshot needs."""
        listing = (snapshot.manifest_list for snapshot in self._metadata.snapshots[-1:])
        addresses = [self.address, *listing, *(listed.manifest_path for listed in self._manifests)]
        return {self._hint, *map(self._name, filter(None, addresses))}

    def data_files(self) -> Iterator[str]:
        """Yields the names of the files that a reader gets, or raises LAKE_DAMAGED."""
        for old_manifest in self._manifests:
            for entry in old_manifest.fetch_manifest_entry(self._files):
                yield self._name(entry.data_file.file_path)

    def is_current(self, summary: Mapping[str, str], since_ms: int) -> bool:
        """Returns whether it has a summary, and no snapshot that was replaced before a time."""
        snapshots = self._metadata.snapshots
        if not snapshots or any(snapshot.timestamp_ms < since_ms for snapshot in snapshots[1:]):
            return False
        is_purge = since_ms > snapshots[-1].timestamp_ms
        own = snapshots[-1].summary
        if (
            is_purge
            and not snapshots[1:]
            and any(listed.deleted_files_count for listed in self._manifests)
        ):
            return False
        return own is not None and all(own[key] == text for key, text in summary.items())

    def write(
        self,
        files: Sequence[LakeFile],
        removed: Sequence[LakeFile],
        revision: int,
        summary: Mapping[str, str],
        since_ms: int,
    ) -> None:
        """Stores a snapshot of all these files, and forgets those replaced before a time."""
        parent = self._metadata.current_snapshot_id
        if since_ms > revision:  # no manifest may go on describing an erased file
            self._manifests = []
            removed = ()
        self._write_manifests(files, removed, revision)
        listing = _Blob(f"{self._folder}/snap-{revision}")
        with manifest.write_manifest_list(
            2, listing, revision, parent, revision, "deflate"
        ) as writer:
            writer.add_manifests(self._manifests)
        figures = {
            "added-data-files": str(sum(file.revision == revision for file in files)),
            "total-data-files": str(len(files)),
            "total-records": str(sum(file.row_count for file in files)),
            "total-files-size": str(sum(file.size for file in files)),
        }
        ids = dict.fromkeys(("snapshot-id", "sequence-number", "timestamp-ms"), revision)
        fields = {"parent-snapshot-id": parent, "schema-id": 0, "summary": {**figures, **summary}}
        newest = Snapshot.model_validate({**ids, **fields, "manifest-list": self._put(listing)})
        snapshots = [*self._metadata.snapshots, newest][-_SNAPSHOTS_MAX:]
        kept = snapshots[sum(snapshot.timestamp_ms < since_ms for snapshot in snapshots[1:]) :]
        changes: dict[str, Any] = {
            "properties": _PROPERTIES | {_PREVIOUS: self.address or ""},
            "snapshots": kept,
            "snapshot_log": [
                SnapshotLogEntry.model_validate(snapshot.model_dump()) for snapshot in kept
            ],
            "refs": {"main": SnapshotRef.model_validate({**ids, "type": "branch"})},
            "current_snapshot_id": revision,
            "last_sequence_number": revision,
            "last_updated_ms": revision,
        }
        self._metadata = self._metadata.model_copy(update=changes)
        content = self._metadata.model_dump_json().encode()
        self.address = self._put(_Blob(f"{self._folder}/00000", _SUFFIX, content))

    def _write_manifests(
        self, files: Sequence[LakeFile], removed: Sequence[LakeFile], revision: int
    ) -> None:
        spans = defaultdict[int, list[tuple[ManifestEntryStatus, LakeFile]]](list)
        status = ManifestEntryStatus
        for file in files:
            fate = status.ADDED if file.revision == revision else status.EXISTING
            spans[file.day // _MANIFEST_DAYS].append((fate, file))
        for file in removed:
            spans[file.day // _MANIFEST_DAYS].append((status.DELETED, file))
        known = {listed.manifest_path.rpartition("_days")[0]: listed for listed in self._manifests}
        self._manifests, layout = [], (self._metadata.spec(), self._schema)
        for span, entries in sorted(spans.items()):
            prefix = f"{self._folder}/from_{span * _MANIFEST_DAYS}"
            if prefix not in known or any(fate != status.EXISTING for fate, _ in entries):
                output = _Blob(f"{prefix}_days")
                with manifest.write_manifest(2, *layout, output, revision, "deflate") as writer:
                    for fate, file in entries:
                        writer.add_entry(self._entry(fate, file, revision))
                self._put(output)
                known[prefix] = written = writer.to_manifest_file()
                written.sequence_number = revision
            self._manifests.append(known[prefix])

    def _entry(self, status: ManifestEntryStatus, file: LakeFile, revision: int) -> ManifestEntry:
        fields: list[Any] = [*map(self._schema.find_field, ("slot", "time", "height", "twin"))]

        def bounds(*values: Any) -> dict[int, bytes]:
            pairs = zip(fields, values, strict=True)
            return {field.field_id: to_bytes(field.field_type, value) for field, value in pairs}

        return ManifestEntry.from_args(
            status=status,
            snapshot_id=revision if status == ManifestEntryStatus.DELETED else file.revision,
            sequence_number=file.revision,
            file_sequence_number=file.revision,
            data_file=DataFile.from_args(
                content=manifest.DataFileContent.DATA,
                file_path=f"{self._store.url}/{file.name}",
                file_format=manifest.FileFormat.PARQUET,
                partition=Record(file.day),
                column_sizes={},  # optional, but pyiceberg's `inspect` needs it
                record_count=file.row_count,
                file_size_in_bytes=file.size,
                lower_bounds=bounds(
                    file.first_slot, file.first_us, file.first_height, file.first_twin
                ),
                upper_bounds=bounds(file.last_slot, file.last_us, file.last_height, file.last_twin),
            ),
        )

    def has_hint(self) -> bool:
        """Returns whether a reader without the catalogue is led to this metadata, or the last."""
        return self._hinted() in (self.address, self._metadata.properties.get(_PREVIOUS))

    def write_hint(self) -> None:
        """Leads those readers to this metadata, once the catalogue has it."""
        if self.address and self.address != self._hinted():
            version = self.address.rpartition("/")[2].removesuffix(_SUFFIX)
            self._store.put(self._hint, version.encode())

    def _hinted(self) -> str:
        hint = self._store.get(self._hint, 0, 100)
        return f"{self._folder}/{hint.decode(errors='replace')}{_SUFFIX}" if hint else ""

    def _put(self, blob: _Blob) -> str:
        self._store.put(self._name(blob.location), blob.buffer.getvalue())
        return blob.location

    def _name(self, address: str) -> str:
        return address.removeprefix(f"{self._store.url}/")
