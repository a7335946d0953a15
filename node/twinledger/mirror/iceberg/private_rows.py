"""The rows of the private tables. Each file of the mirror's own lake gives one run of files.

So what merges, erases or repairs those files does the same to the tables.
"""

import hmac
import sys
from collections.abc import Iterator
from contextlib import closing, contextmanager
from functools import cache, partial
from pathlib import Path
from typing import Any, Final, NamedTuple

import pyarrow as pa
from pyarrow import parquet
from sqlalchemy import Connection

from twinledger.core.ledger.canonical import INT_MAX
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.twins.private.bindings import find_binding
from twinledger.core.twins.private.collections import find_collection, first_kept_day
from twinledger.core.twins.private.keys import SERIES_SHIFT
from twinledger.mirror.database.connecting import Database
from twinledger.mirror.database.lake_index import PRIVATE_CORRECTIONS, PRIVATE_SAMPLES
from twinledger.mirror.database.position import read_position
from twinledger.mirror.iceberg.files import CORRECTIONS, SAMPLES
from twinledger.mirror.iceberg.labels import corrected, labels, spread
from twinledger.mirror.lake.holding import is_on_chain
from twinledger.mirror.lake.integrity import require_intact
from twinledger.mirror.lake.keeping.rows import pc
from twinledger.mirror.lake.keeping.work import QuickState
from twinledger.mirror.lake.manifest import FOLDER_NAME, File, Kind, Manifest, lake_errors

_NAMES_MAX: Final = 500_000
Names = dict[int, tuple[str, str]]
"""The twin and the series of each slot. They hold until a recovery."""


class Source(NamedTuple):
    """A file of the mirror's own lake, and those with corrections that may meet its samples."""

    file: File
    corrections: tuple[File, ...]

    @property
    def table_name(self) -> str:
        """The table that gets its rows."""
        return PRIVATE_SAMPLES if self.file.kind == Kind.SAMPLES else PRIVATE_CORRECTIONS


class PrivateRows:
    """The mirror's own lake at one moment. It holds up erasures, so never wait for a store."""

    def __init__(self, manifest: Manifest, connection: Connection, names: Names) -> None:
        self.manifest = manifest
        self.connection = connection
        self._names = names
        self._state = QuickState(connection)
        self._collection = cache(partial(find_collection, self._state))

    def first_days(self, now_us: int) -> dict[str, int]:
        """Returns the first day of each collection that has not expired."""
        ids = self.manifest.run("SELECT collection FROM collections")
        records = filter(None, (self._collection(collection_id) for (collection_id,) in ids))
        return {record.id: first_kept_day(record.keep_days, now_us) for record in records}

    def sources(self, day: int, first_days: dict[str, int], secret: str) -> dict[str, Source]:
        """Returns a day's sources by the names of their runs, which change with their rows."""
        listed = self.manifest.files("kind IN (?, ?) AND day = ?", *[*Kind][:2], day)
        files = [file for file in listed if day >= first_days.get(file.collection, 0)]
        changes = sorted(file for file in files if file.kind == Kind.CORRECTIONS)
        result = {}
        for file in files:
            near = tuple(
                change
                for change in (changes if file.kind == Kind.SAMPLES else ())
                if change.last_slot >= file.first_slot
                and change.first_slot >> SERIES_SHIFT <= file.last_slot >> SERIES_SHIFT
            )
            # Keyed, because SQL users could test a guess against a checksum.
            identity = repr([(listed.name, listed.checksums) for listed in (file, *near)]).encode()
            result[hmac.digest(secret.encode(), identity, "sha256")[:16].hex()] = Source(file, near)
        return result

    def rows(self, source: Source) -> Iterator[pa.Table]:
        """Yields the rows of a source's run."""
        file = source.file
        changes = self._changes(source)
        author = cache(
            lambda segment: " ".join(self.manifest.entry(file.at, segment).origin.authors)
        )
        for group in self._read(file):
            is_sample = file.kind == Kind.SAMPLES
            rows = group if is_sample else group.filter(pc.is_valid(group["target_slot"]))
            segments = pc.dictionary_encode(rows["segment"].combine_chunks())
            heights = rows["height" if is_sample else "target_height"]
            named = labels(self.connection, rows["slot"], self._name, "height", heights)
            named.append(spread(map(author, segments.dictionary.to_pylist()), segments))
            if is_sample:
                columns = [*rows.columns, *named, pa.nulls(len(rows), pa.int64())]
                samples = pa.table(columns, names=SAMPLES.names)
                yield samples if changes is None else corrected(samples, changes)
            else:
                stored = _of_targets(rows).columns
                at = CORRECTIONS.names.index("twin")
                yield pa.table([*stored[:at], *named, *stored[at:]], schema=CORRECTIONS)

    def _changes(self, source: Source) -> pa.Table | None:
        target = pc.field("target_slot")
        file = source.file
        is_near = (target >= file.first_slot) & (target <= file.last_slot)
        tables = [
            table.filter(is_near)
            for correction in source.corrections
            for table in self._read(correction)
        ]
        order: Any = [(name, "ascending") for name in ("slot", "segment", "position")]
        return _of_targets(pa.concat_tables(tables).sort_by(order)) if tables else None

    def _read(self, file: File) -> Iterator[pa.Table]:
        folder = self.manifest.folder
        require_intact(folder, file, 0, INT_MAX)
        with parquet.ParquetFile(folder / file.name) as source:
            for number in range(source.num_row_groups):
                yield source.read_row_group(number, use_threads=False)
        require_intact(folder, file, 0, INT_MAX)

    def _name(self, slot: int) -> tuple[str, str]:
        if slot in self._names:
            return self._names[slot]
        if (named := find_binding(self._state, slot)) is None:
            raise LedgerError(Code.MIRROR_NOT_READY, "its state lacks a private series")
        name = sys.intern(named[0]), sys.intern(named[1])
        if len(self._names) < _NAMES_MAX:
            self._names[slot] = name
        return name


def _of_targets(corrections: pa.Table) -> pa.Table:
    """Returns corrections under the addresses of their samples."""
    names = [name for name in corrections.column_names if not name.startswith("target_")]
    taken = [
        f"target_{name}" if name in ("slot", "segment", "position") else name for name in names
    ]
    return corrections.select(taken).rename_columns(names)


@contextmanager
def private_rows(database: Database, mirror_folder: Path, names: Names) -> Iterator[PrivateRows]:
    """Yields a snapshot, or raises MIRROR_NOT_READY while the state does not reach that far."""
    folder = mirror_folder / FOLDER_NAME
    with (
        lake_errors(folder),
        closing(Manifest(folder)) as manifest,
        database.reading(None) as connection,
    ):
        if read_position(connection).height is None or not is_on_chain(connection, manifest.head):
            detail = "its private samples are not yet compared with its blocks"
            raise LedgerError(Code.MIRROR_NOT_READY, detail)
        yield PrivateRows(manifest, connection, names)
