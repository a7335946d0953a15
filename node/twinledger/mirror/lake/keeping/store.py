"""Writes, reads and destroys the lake's files.

No file is changed. One that the manifest no longer names is overwritten before it is deleted, also
after a mere compaction, because its samples may be erased later.
"""

import logging
import re
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import contextmanager, suppress
from itertools import chain, count, groupby, islice
from pathlib import Path
from typing import Any, Final

import pyarrow as pa
from pyarrow import parquet

from twinledger.core.ledger.errors import LedgerError
from twinledger.mirror.lake import statements
from twinledger.mirror.lake.engine import Engine
from twinledger.mirror.lake.integrity import checksums, is_intact, take_suspect
from twinledger.mirror.lake.keeping.encodings import writer_options
from twinledger.mirror.lake.keeping.rows import SCHEMAS, merged, pc
from twinledger.mirror.lake.manifest import DayId, File, Kind, Manifest, damaged
from twinledger.system.files import durable, paths, platform

GROUP_ROWS: Final = 1 << 17
"""A query for one series reads a whole row group."""
FILE_GROUPS: Final = 16
"""An erasure rewrites a whole file."""
_GROUP_BYTES: Final = 16 << 20
_READ_ROWS_MIN: Final = 1_024
_READS_OF_GROUP: Final = 8
_INTEGERS: Final = ("slot", "time_us", "segment", "position", "height")
_FILE_NAME: Final = re.compile(r"/(\d+/\w+-\d+\.parquet)'")
_TEMPORARY: Final = "temporary"

_logger = logging.getLogger(__name__)


class Store:
    """The lake's one writer.

    Attributes:
        pinned: The runs that a long job is reading, which no compaction may replace.
        to_retake: The days to drop, and to take in again.
    """

    def __init__(self, folder: Path) -> None:
        """Opens or makes a lake. What a kill has left is destroyed by the first `sweep`."""
        folder.mkdir(mode=0o700, exist_ok=True)
        self.folder = folder
        self.manifest = Manifest(folder, writes=True)
        self.pinned: set[int] = set()
        self.to_retake: set[DayId] = set()
        self._engine = Engine(folder, threads=1, megabytes=2_000)
        self._scanned: dict[str, File] = {}
        self._created: set[Path] = set()
        self._dropped: set[Path] = set()
        last = self.manifest.value("SELECT max(id) FROM files") or 0
        for path in chain(folder.glob("*/*-[0-9]*.parquet"), folder.glob(f"{_TEMPORARY}/seal-*")):
            last = max(last, _id_of(path))
            if not self._is_listed(path):
                self._dropped.add(path)
        for file in map(File._make, self.manifest.stream("SELECT * FROM files")):
            if not paths.exists(folder / file.name):  # as in a copy of a running mirror's folder
                self.to_retake.add(file.at)
        self._ids = count(last + 1)

    def close(self) -> None:
        """Releases the manifest."""
        self._engine.close()
        self.manifest.close()

    def write(
        self,
        kind: Kind,
        at: DayId,
        tables: Iterable[pa.Table],
        on_file: Callable[[File], None] | None = None,
    ) -> list[File]:
        """Writes ordered rows as a run of files, which count once they are given to `replace`.

        `on_file` gets each file when it is complete, and may raise to end the run.
        """
        groups = row_groups(tables)
        files = list[File]()
        for first in groups:
            file = self._write(kind, at, first, islice(groups, FILE_GROUPS - 1))
            files.append(file._replace(run=files[0].id if files else file.id, part=len(files)))
            if on_file:
                on_file(file)
        return files

    def rewrite(self, file: File, tables: Iterable[pa.Table]) -> list[File]:
        """Writes the file that takes another's place in its run; none if there is no row."""
        groups = row_groups(tables)
        if (first := next(groups, None)) is None:
            return []
        new = self._write(Kind(file.kind), file.at, first, groups)
        kept = {name: getattr(file, name) for name in ("last_day", "run", "part", "is_summed")}
        return [new._replace(**kept)]

    def _write(self, kind: Kind, at: DayId, first: pa.Table, rest: Iterable[pa.Table]) -> File:
        file = File(next(self._ids), kind, at.collection, at.day, at.day)
        path = self._create(file.name)
        rows = 0
        slots = list[int]()
        times = list[int]()
        heights = list[int]()
        parts = list[tuple[int, int, int]]()
        options = writer_options(first, _INTEGERS, "time_us")
        options["write_statistics"] = [*_INTEGERS]
        with path.open("r+b") as output:
            with parquet.ParquetWriter(output, SCHEMAS[kind], **options) as writer:
                for group in chain([first], rest):
                    writer.write_table(group)
                    rows += len(group)
                    for name, seen in (("slot", slots), ("time_us", times), ("height", heights)):
                        seen.extend(pc.min_max(group[name]).as_py().values())
                    parts.append((output.tell(), slots[-2], slots[-1]))
            output.flush()
            platform.sync(output.fileno())
        platform.sync_directory(path.parent)
        file = file._replace(rows=rows, size=path.stat().st_size, checksums=checksums(path, parts))
        file = file._replace(first_slot=min(slots), last_slot=max(slots), last_height=max(heights))
        return file._replace(first_us=min(times), last_us=max(times), first_height=min(heights))

    def _create(self, name: str) -> Path:
        path = self.folder / name
        if not paths.exists(path.parent):
            path.parent.mkdir(mode=0o700)
            platform.sync_directory(self.folder)
        self._created.add(path)
        path.touch(mode=0o600, exist_ok=False)
        return path

    @contextmanager
    def temporary(self) -> Iterator[Path]:
        """Yields an empty file for a seal, and destroys it."""
        path = self._create(f"{_TEMPORARY}/seal-{next(self._ids)}")
        try:
            yield path
        finally:
            durable.destroy(path)

    def replace(self, old: Iterable[File], new: Iterable[File] = ()) -> None:
        """Changes which files count, within a transaction of the manifest."""
        for file in old:
            self.manifest.run("DELETE FROM files WHERE id = ?", file.id)
            self._dropped.add(self.folder / file.name)
        for file in new:
            self.manifest.insert("files", file)

    def _require_intact(self, file: File) -> None:
        """Raises DATABASE_DAMAGED for a file that has changed, and has its day taken again."""
        if not is_intact(self.folder, file):
            _logger.warning("%s is damaged, so its day is taken in again", file.name)
            self.to_retake.add(file.at)
            raise damaged(self.folder, f"{file.name} is not as it was written")

    @contextmanager
    def _checking(self, files: list[File]) -> Iterator[None]:
        """Checks files before and after they are read."""
        for file in files:
            self._require_intact(file)
        yield
        for file in files:
            self._require_intact(file)

    def check_suspect(self) -> None:
        """Has a day taken again in which a query has found a changed file."""
        if file_id := take_suspect(self.folder):
            for file in self.manifest.files("id = ?", file_id):
                with suppress(LedgerError):
                    self._require_intact(file)

    def read(self, files: Iterable[File]) -> Iterator[pa.Table]:
        """Yields the rows of files in small tables. No damage passes into a new file or a seal."""
        for file in files:
            with self._checking([file]), parquet.ParquetFile(self.folder / file.name) as source:
                for group in range(source.num_row_groups):
                    rows = source.metadata.row_group(group).num_rows // _READS_OF_GROUP + 1
                    size = max(rows, _READ_ROWS_MIN)
                    for batch in source.iter_batches(size, [group], use_threads=False):
                        yield pa.Table.from_batches([batch])

    @contextmanager
    def merging(self, files: list[File]) -> Iterator[Iterator[pa.Table]]:
        """Yields the rows of a day's runs `files` in order, and pins these runs meanwhile."""
        runs = runs_of(files)
        self.pinned |= runs.keys()
        try:
            yield merged(map(self.read, runs.values()))
        finally:
            self.pinned -= runs.keys()

    def scan(self, kind: Kind, files: Sequence[File], condition: str = "true") -> str:
        """Returns the query for the rows of `files`. It must run before the next pause."""
        self._scanned.update((file.name, file) for file in files)
        return statements.scan(self.folder, kind, files, condition)

    def _files_in(self, query: str) -> list[File]:
        return [self._scanned[name] for name in {*_FILE_NAME.findall(query)}]

    def rows(self, query: str) -> list[Any]:
        """Returns the rows of a DuckDB query."""
        with self._checking(self._files_in(query)), self._engine.cursor() as cursor:
            return list(cursor.execute(query).fetchall())

    def write_query(self, kind: Kind, at: DayId, query: str) -> list[File]:
        """Writes the rows of a DuckDB query as a run."""
        with self._checking(self._files_in(query)), self._engine.cursor() as cursor:
            batches = cursor.sql(query).to_arrow_reader(GROUP_ROWS // _READS_OF_GROUP + 1)
            return self.write(kind, at, (pa.Table.from_batches([batch]) for batch in batches))

    def sweep(self, *, is_idle: bool, wait_ms: int = 0) -> bool:
        """Destroys the files that count no more, unless a query may read one; returns if it did.

        While no job is writing, it also destroys those that never came to count.
        """
        self._scanned.clear()
        if is_idle:
            self._dropped |= {path for path in self._created if not self._is_listed(path)}
            self._created.clear()
        if self._dropped and self.manifest.has_older_readers(wait_ms):
            return False
        folders = {path.parent for path in self._dropped}
        for path in list(self._dropped):
            if not self._is_listed(path):  # its transaction may have failed
                durable.destroy(path)
            self._dropped.remove(path)
        for folder in folders:
            with suppress(OSError):
                folder.rmdir()
        return True

    @property
    def garbage(self) -> int:
        """How many files wait to be destroyed."""
        return len(self._dropped)

    def _is_listed(self, path: Path) -> bool:
        return bool(self.manifest.value("SELECT 1 FROM files WHERE id = ?", _id_of(path)))


def runs_of(files: Iterable[File]) -> dict[int, list[File]]:
    """Groups files that are in the order of their runs."""
    return {run: list(parts) for run, parts in groupby(files, lambda file: file.run)}


def _id_of(path: Path) -> int:
    return int(path.stem.rpartition("-")[2])


def row_groups(tables: Iterable[pa.Table]) -> Iterator[pa.Table]:
    """Yields the rows of `tables` in tables of the size of a row group."""
    waiting = []
    rows = 0
    size = 0
    for table in filter(len, tables):
        row_bytes = table.nbytes // len(table)
        rest = table
        while len(rest):
            room = min(GROUP_ROWS - rows, (_GROUP_BYTES - size) // row_bytes + 1)
            part = rest.slice(0, room)
            rest = rest.slice(min(room, len(rest)))
            waiting.append(part)
            rows = rows + len(part)
            size = size + len(part) * row_bytes
            if rows >= GROUP_ROWS or size >= _GROUP_BYTES:
                yield pa.concat_tables(waiting)
                waiting = []
                rows = 0
                size = 0
    if waiting:
        yield pa.concat_tables(waiting)
