"""Compares the Iceberg tables with a mirror's blocks and its own private files.

Ranges of heights can be checked apart, on any machine that reaches the database and the store.
"""

import secrets
from collections import Counter
from collections.abc import Container, Iterable, Iterator
from dataclasses import dataclass, field
from datetime import date, timedelta
from functools import partial
from hashlib import blake2b
from pathlib import Path
from typing import Any, Final

import pyarrow as pa
from sqlalchemy import Connection

from twinledger.core.ledger.canonical import INT_MAX
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.limits import DAY_US
from twinledger.core.twins.private.bindings import find_binding
from twinledger.mirror.database import lake_index
from twinledger.mirror.database.connecting import Database
from twinledger.mirror.database.findings import Finding
from twinledger.mirror.database.lake_index import (
    FILES,
    PRIVATE,
    PUBLIC,
    PUBLIC_CORRECTIONS,
    PUBLIC_SAMPLES,
    TABLES,
    Commit,
    LakeFile,
    LakeState,
)
from twinledger.mirror.iceberg import files, ownership, public_rows
from twinledger.mirror.iceberg.metadata import Table
from twinledger.mirror.iceberg.private_rows import Names, private_rows
from twinledger.mirror.iceberg.stores import open_store
from twinledger.mirror.lake.copies import LakeLink
from twinledger.mirror.lake.keeping.rows import pc
from twinledger.mirror.lake.keeping.work import QuickState

ALL_HEIGHTS: Final = range(INT_MAX)
_ROWS_AT_ONCE: Final = 8_192


@dataclass(slots=True)
class TablesCheck:
    """The result of a check.

    Attributes:
        files: The files that match their digests.
        compared_rows: The rows that were also derived again.
        uncompared_rows: Private ones whose source is out of reach, or has changed since.
        erased_files: The files of private rows that still have erased samples.
        waiting_files: The mirror's own private files that are not yet in the lake.
    """

    public_height: int
    private_height: int
    files: int = 0
    compared_rows: int = 0
    uncompared_rows: int = 0
    erased_files: int = 0
    waiting_files: int = 0
    findings: list[Finding] = field(default_factory=list)


def check_tables(
    database: Database, mirror_folder: Path, heights: range = ALL_HEIGHTS
) -> tuple[TablesCheck, Commit]:
    """Returns the result and its repair. The mirror may run meanwhile.

    Raises:
        LedgerError: LAKE_UNAVAILABLE; DATABASE_FOREIGN if the lake is newer than the database, as
            with a backup; or MIRROR_NOT_READY if a commit has overtaken the check.
    """
    with database.reading(any_version=True) as connection:
        store = open_store(_state(connection).location)
    # Read the marker first. Otherwise a new commit would look like a stranger's.
    marker = ownership.read_marker(store)
    with database.reading(None) as connection:
        state = _state(connection)
        listed = lake_index.read_files(connection)
        catalog = lake_index.read_catalog(connection)
    ownership.require_own(store, state, marker)
    check = _Check(database, state)
    for name in TABLES:
        own = [lake_file.name for lake_file in listed if lake_file.table_name == name]
        if own or name in catalog:
            check.metadata(name, catalog.get(name, name), own)
    runs: dict[str, list[LakeFile]] = {}
    for file in (lake_file for lake_file in listed if lake_file.table_name in PRIVATE):
        runs.setdefault(file.run, []).append(file)
    link = LakeLink.load(mirror_folder)
    if link:
        check.note_waiting(runs.keys(), mirror_folder, link, heights)
    for run in (run for run in runs.values() if run[0].first_height in heights):
        check.private(run, mirror_folder, link)
    check.public([lake_file for lake_file in listed if lake_file.table_name in PUBLIC], heights)
    damaged = [lake_file._replace(damaged=True) for lake_file in check.damaged]
    return check.result, Commit(state, check.after, damaged, (), dict.fromkeys(check.rewritten))


def _state(connection: Connection) -> LakeState:
    if (state := lake_index.read_state(connection)) is None:
        raise LedgerError(Code.CONFIG_INVALID, "this mirror has no lake")
    return state


def _overtaken() -> LedgerError:
    detail = "a file was replaced during the check; repeat it, or check fewer heights at once"
    return LedgerError(Code.MIRROR_NOT_READY, detail)


class _Check:
    def __init__(self, database: Database, state: LakeState) -> None:
        self.result = TablesCheck(state.public_height, state.private_height)
        self.store = open_store(state.location)
        self.after = state
        self.damaged: set[LakeFile] = set()
        self.rewritten: set[str] = set()
        self._database, self._state = database, state
        self._names: Names = {}
        self._key = secrets.token_bytes(16)
        self._sums = Counter[tuple[str, int]]()

    def metadata(self, name: str, address: str, expected: list[str]) -> None:
        """Follows the catalogue and the hint, as other engines do."""
        table = Table(self.store, name, self._state.lake_id)
        problem = None
        try:
            table.load(address)
            if sorted(table.data_files()) != sorted(expected):
                problem = "it lists other files than the mirror's index"
            elif not table.has_hint() and self._is_newest(name, address):
                problem = "version-hint.text names other metadata than the catalogue"
        except LedgerError as error:
            if error.code is not Code.LAKE_DAMAGED:
                raise
            if not self._is_newest(name, address):
                raise _overtaken() from None
            problem = error.detail
        if problem:
            self.rewritten.add(name)
            self.result.findings.append(Finding(name, "metadata", problem))

    def _is_newest(self, name: str, address: str) -> bool:
        with self._database.reading() as connection:
            return lake_index.read_catalog(connection).get(name, name) == address

    def note_waiting(
        self, runs: Container[str], mirror_folder: Path, link: LakeLink, heights: range
    ) -> None:
        """Counts the mirror's own files that have no run."""
        with private_rows(self._database, mirror_folder, self._names) as rows:
            for (day,) in rows.manifest.run("SELECT DISTINCT day FROM files"):
                for run, source in rows.sources(day, {}, link.secret).items():
                    if run not in runs and source.file.first_height in heights:
                        self.result.waiting_files += any(map(len, rows.rows(source)))

    def private(self, run: list[LakeFile], mirror_folder: Path, link: LakeLink | None) -> None:
        """Compares a run with the file that it was made of."""
        stored = list(map(self._fetched, run))
        count = sum(file.row_count for file in run)
        if self.damaged.intersection(run):
            return
        if link:
            with private_rows(self._database, mirror_folder, self._names) as rows:
                if source := rows.sources(run[0].day, {}, link.secret).get(run[0].run):
                    if not _are_equal(
                        (table for tables in stored for table in tables), rows.rows(source)
                    ):
                        self._note(run[0], "differs from the mirror's own samples")
                    self.result.compared_rows += count
                    return
        with self._database.reading(None) as connection:
            slots: set[Any] = {
                slot
                for tables in stored
                for table in tables
                for slot in table["slot"].unique().to_pylist()
            }
            bindings = filter(None, map(partial(find_binding, QuickState(connection)), slots))
            self.result.erased_files += len(run) * any(binding.erased for _, _, binding in bindings)
        self.result.uncompared_rows += count

    def public(self, listed: list[LakeFile], heights: range) -> None:
        """Compares each day's rows of `heights` with the blocks, by a keyed sum."""
        height = self._state.public_height
        column = pc.field("height")
        for file in listed:
            if file.first_height < heights.stop and file.last_height >= heights.start:
                for group in self._fetched(file):
                    rows = group.filter((column >= heights.start) & (column < heights.stop))
                    self._add(file.table_name, rows, 1)
                    self.result.compared_rows += len(rows)
        left = range(heights.start, min(heights.stop, height + 1))
        with self._database.reading(None) as connection:
            for rows in public_rows.corrections(connection, left, None):
                self._add(PUBLIC_CORRECTIONS, rows, -1)
        while left:
            with self._database.reading(None) as connection:
                rows, left = public_rows.recorded(connection, left)
                self._add(PUBLIC_SAMPLES, public_rows.at_height(connection, rows, height), -1)
        differing = {key for key, difference in self._sums.items() if difference}
        for name, day in sorted(differing - {lake_file[:2] for lake_file in self.damaged}):
            text = str(date(1970, 1, 1) + timedelta(day))
            self.result.findings.append(Finding(name, text, "differs from the stored blocks"))
            # The index itself is wrong, so nothing says which blocks the day needs.
            self.after = self.after._replace(public_height=0)
            self.damaged.update(listed)

    def _add(self, name: str, rows: pa.Table, sign: int) -> None:
        for batch in rows.to_batches(_ROWS_AT_ONCE):
            for row in zip(*batch.to_pydict().values(), strict=True):
                digest = blake2b(repr(row).encode(), digest_size=16, key=self._key).digest()
                self._sums[name, row[1] // DAY_US] += sign * int.from_bytes(digest)

    def _fetched(self, file: LakeFile) -> Iterable[pa.Table]:
        try:
            groups = files.read_whole(self.store, file)
        except files.FileDamagedError as error:
            with self._database.reading() as connection:
                if not lake_index.read_files(
                    connection,
                    FILES.table_name == file.table_name,
                    FILES.day == file.day,
                    FILES.digest == file.digest,
                ):
                    raise _overtaken() from None
            self._note(file, error.problem)
            return ()
        if file.damaged:
            self._note(file, "waits to be written again")
        self.result.files += 1
        return groups

    def _note(self, file: LakeFile, problem: str) -> None:
        self.damaged.add(file)
        self.result.findings.append(Finding(file.table_name, file.name.partition("/")[2], problem))


def _are_equal(one: Iterator[pa.Table], other: Iterator[pa.Table]) -> bool:
    """Returns whether two sequences have the same rows, however these are divided."""
    one = filter(len, one)
    other = filter(len, other)
    left = next(one, None)
    right = next(other, None)
    while left is not None and right is not None:
        count = min(len(left), len(right))
        if not left[:count].equals(right[:count].cast(left.schema)):
            return False
        left = left[count:] if count < len(left) else next(one, None)
        right = right[count:] if count < len(right) else next(other, None)
    return left is None and right is None
