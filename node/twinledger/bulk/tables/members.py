"""Finds the tables among the files of a package or a folder."""

import os
import re
from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import closing
from dataclasses import replace
from fnmatch import fnmatchcase
from functools import partial
from pathlib import Path, PurePosixPath
from typing import Final, NamedTuple

from twinledger.bulk.file_kinds import FileKind, Unread, kind_of_file
from twinledger.bulk.packages import MEMBERS_MAX, Scratch, open_zip
from twinledger.bulk.records import Loss, Record
from twinledger.bulk.tables.combining import Combination, check_only_one
from twinledger.bulk.tables.mapping import ALL_SHEETS, TableMapping
from twinledger.bulk.tables.relevance import holds_data, is_description, is_log
from twinledger.bulk.tables.table import argument, listed, quoted
from twinledger.bulk.tables.text.encodings import unicode_form
from twinledger.bulk.tables.workbooks.sheets import has_sheet_of_data
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.system.files import paths
from twinledger.system.files.user_files import errors_naming, is_of_a_tool

_DEPTH_MAX: Final = 3
_START_CHARACTERS: Final = 2**18
_OF_TOOLS: Final = "are hidden or a tool's"
_NO_TABLES: Final = (".md", ".rst", ".py", ".r", ".toml", ".yaml", ".yml", ".ini")


class Member(NamedTuple):
    """A file in a package: its path there, where it is unpacked, and its format."""

    name: str
    path: Path
    format: FileKind | Unread


class Members:
    """The files of a folder, a package or a compressed file, also those of packages inside it.

    Attributes:
        tables: The files to read; at least one. That of a compressed file has no name.
        mapping: The options for each of them.
    """

    def __init__(self, path: Path, name: str, mapping: TableMapping, scratch: Scratch) -> None:
        """Raises FILE_UNREADABLE, FILE_TOO_LARGE, or BAD_REQUEST for an option."""
        self._name = name
        self._scratch = scratch
        self._combine = mapping.combine
        of_sheets = mapping.combine if mapping.sheet == ALL_SHEETS else None
        self.mapping = replace(mapping, table=(), combine=of_sheets)
        self._left_out: dict[str, list[str]] = {}
        self._patterns = mapping.table
        with errors_naming(Path(name), Code.FILE_UNREADABLE):
            files = self._in_folder(path) if paths.is_dir(path) else self._unpacked(path, "", 0)
            self.tables = sorted(files, key=lambda member: member.name)
            self._choose()

    def name_of(self, member: str) -> str:
        """Returns what messages call a member."""
        return f"{self._name}:{member}" if member else self._name

    def losses(self) -> Iterator[Loss]:
        """Yields the files that are not read, by cause."""
        for cause, names in self._left_out.items():
            yield Loss(f"files in {self._name} that {cause}: {listed(names)}", len(names))

    def only_table(self) -> Member:
        """Returns the table for a reader that takes one, or raises FILE_AMBIGUOUS."""
        check_only_one(self._name, "table", (table.name for table in self.tables))
        return self.tables[0]

    def records(
        self, read: Callable[[Path, str, TableMapping], Iterator[Record]]
    ) -> Iterator[Record]:
        """Yields the records of all tables. Raises FILE_AMBIGUOUS if sensors might be mixed."""
        readers = {
            table.name: partial(read, table.path, self.name_of(table.name)) for table in self.tables
        }
        if all(map(_has_plugin, self.tables)):
            for reader in readers.values():
                yield from reader(self.mapping)
        else:
            combination = Combination(self._name, "table", readers, self.mapping)
            yield from combination.records(self._combine)
        yield from self.losses()

    def _in_folder(self, top: Path) -> Iterator[Member]:
        def refuse(error: OSError) -> None:
            raise error

        count = 0
        for folder, below, names in os.walk(top, onerror=refuse):
            if (count := count + len(below) + len(names)) > MEMBERS_MAX:
                detail = f"{self._name} holds more than {MEMBERS_MAX:,} files"
                raise LedgerError(Code.FILE_TOO_LARGE, detail)
            skipped = {
                name for name in below if is_of_a_tool(name) or Path(folder, name).is_symlink()
            }
            below[:] = sorted(set(below) - skipped)
            for path in (Path(folder, name) for name in sorted([*names, *skipped])):
                member = path.relative_to(top).as_posix()
                if path.is_file() if path.is_symlink() else paths.is_file(path):
                    self._scratch.packed_bytes += path.stat().st_size
                    yield from self._unpacked(path, member, 0)
                else:
                    self._leave_out(member, _OF_TOOLS if is_of_a_tool(path.name) else "are links")

    def _unpacked(self, path: Path | None, member: str, depth: int) -> Iterator[Member]:
        name = self.name_of(member)
        parts = PurePosixPath(member).parts  # Excel's lock of an open file begins with ~$
        if path is None or any(is_of_a_tool(part) or part.startswith("~$") for part in parts):
            self._leave_out(member, _OF_TOOLS if path else "are links")
            return
        if depth > _DEPTH_MAX:
            detail = f"{name} is packed more than the limit of {_DEPTH_MAX} times; unpack it first"
            raise LedgerError(Code.FILE_TOO_LARGE, detail)
        form = kind_of_file(path, name)
        if form is FileKind.COMPRESSED:
            yield from self._unpacked(self._scratch.decompress(path, name), member, depth + 1)
        elif form is FileKind.PACKAGE:
            with closing(self._scratch.unpack(path, name)) as files:
                copies = [(str(PurePosixPath(member, name)), copy) for name, copy in files]
            for inner, copy in copies:
                yield from self._unpacked(copy, inner, depth + 1)
        else:
            if form in (FileKind.XLSX, FileKind.ODS):
                with open_zip(path, name) as package:
                    self._scratch.count(sum(member.file_size for member in package.infolist()))
            yield Member(member, path, form)

    def _choose(self) -> None:
        names = Counter(table.name for table in self.tables)
        if not names:
            raise LedgerError(Code.FILE_UNREADABLE, f"{self._name} has no tables and no DTDL files")
        if twice := [name for name, count in names.items() if count > 1]:
            detail = f"{self._name} holds several files called {argument(twice[0])}"
            raise LedgerError(Code.FILE_UNREADABLE, detail)
        if self._patterns and "" not in names:
            self._choose_named(list(names))
            return
        if {"manifest.json", "twins.jsonl"} <= {PurePosixPath(name).name for name in names}:
            detail = f"{self._name} holds an archive of twinledger; import that on its own"
            raise LedgerError(Code.FILE_UNREADABLE, f"{detail}, as the export wrote it")
        others = (table for table in self.tables if not isinstance(table.format, Unread))
        if any(map(_has_plugin, self.tables)) and all(map(self._describes, others)):
            self._keep(_has_plugin, "have another format")
            return
        if len(names) > 1 and all(isinstance(table.format, Unread) for table in self.tables):
            detail = f"{self._name} has no tables and no DTDL files, only"
            files = listed(map(_label, self.tables))
            raise LedgerError(Code.FILE_UNREADABLE, f"{detail} {files}; name a file to import it")
        self._keep(lambda member: not isinstance(member.format, Unread), "are no tables")
        self._keep(lambda member: not self._describes(member), "only describe the data")
        key = self.mapping.id or self.mapping.source_column
        self._keep(self._holds_data, f"have no column {quoted(key)}" if key else "have no samples")

    def _choose_named(self, names: list[str]) -> None:
        chosen: set[str] = set()
        for pattern in self._patterns:
            matches = [name for name in names if name == pattern] or [
                name
                for name in names
                if fnmatchcase(name, pattern) or fnmatchcase(name, f"*/{pattern}")
            ]
            if not matches:
                detail = f"{self._name} has no file {quoted(pattern)} for --table; it has"
                raise LedgerError(Code.BAD_REQUEST, f"{detail} {listed(map(argument, names))}")
            chosen.update(matches)
        self._keep(lambda member: member.name in chosen, "are not chosen")

    def _keep(self, is_wanted: Callable[[Member], bool], cause: str) -> None:
        """Leaves out the other files. If none would be left, their reader says what is wrong."""
        if len(self.tables) > 1 and (kept := dict.fromkeys(filter(is_wanted, self.tables))):
            if others := [_label(table) for table in self.tables if table not in kept]:
                self._left_out[cause] = others
            self.tables = list(kept)

    def _leave_out(self, member: str, cause: str) -> None:
        self._left_out.setdefault(cause, []).append(argument(member))

    def _holds_data(self, member: Member) -> bool:
        if member.format is FileKind.PARQUET:
            return True
        if member.format is not FileKind.TEXT:
            return has_sheet_of_data(member.path, self.name_of(member.name), self.mapping)
        key = self.mapping.id or self.mapping.source_column
        given = self.mapping.separator or ""
        if key and (given or not re.fullmatch(r"[\w .#/-]+", key, re.ASCII)):
            return True  # only the reader can find such a column
        return holds_data(self._first_rows(member), self.mapping)

    def _describes(self, member: Member) -> bool:
        name = PurePosixPath(member.name).name.lower()
        if name.endswith(".refused.csv"):  # an import's own list
            return True
        if not (name.endswith(_NO_TABLES) or is_description(name)):
            return False
        if member.format is FileKind.TEXT:
            return not is_log(self._first_rows(member))
        return not self._holds_data(member)

    def _first_rows(self, member: Member) -> Iterator[list[str]]:
        """Splits the start of a text roughly, without any question."""
        with member.path.open(encoding=unicode_form(member.path), errors="replace") as file:
            text = re.sub("[\0\"'=]", "", file.read(_START_CHARACTERS))
        key = self.mapping.id or self.mapping.source_column
        given = self.mapping.separator or ""
        for line in text.splitlines():
            cells = re.split(re.escape(given) if len(given) == 1 else "[,;|\t]", line)
            yield cells if key or cells[1:] else line.split()


def _has_plugin(member: Member) -> bool:
    return isinstance(member.format, Unread) and member.format.has_plugin


def _label(member: Member) -> str:
    what = f" ({member.format.what})" if isinstance(member.format, Unread) else ""
    return argument(member.name) + what
