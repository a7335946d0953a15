"""Picks an export's format, and makes its file appear whole or not at all."""

import os
from collections.abc import Iterator
from contextlib import closing, contextmanager, suppress
from pathlib import Path
from typing import Final

from twinledger.bulk.archive.manifest import Source
from twinledger.bulk.formats import Format, formats
from twinledger.bulk.temporary import TemporaryFolder, delete_abandoned
from twinledger.bulk.writers.archive import ArchiveWriter
from twinledger.bulk.writers.csv_files import FOLDER_FILES, CsvFileWriter, CsvFolderWriter
from twinledger.bulk.writers.workbook import WorkbookWriter
from twinledger.bulk.writers.writer import Output
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.untrusted import excerpt
from twinledger.system.files import platform
from twinledger.system.files.user_files import errors_naming

_OWN_WRITERS: Final[dict[str, type[Output]]] = {
    "archive": ArchiveWriter,
    "xlsx": WorkbookWriter,
    "csv": CsvFileWriter,
}
_OWN_SUFFIXES: Final = {".zip": "archive", ".xlsx": "xlsx", ".csv": "csv"}
_SCRATCH: Final = ".export-"


def format_names() -> list[str]:
    """Returns the formats of exports. A plug-in that failed to load may be one, so it counts."""
    return [*_OWN_WRITERS, *_exporting_plugins(), *formats().failures]


def _exporting_plugins() -> dict[str, Format]:
    return {name: known for name, known in formats().loaded.items() if known.can_export}


class Destination:
    """The file or folder of an export, which is checked before anything is read.

    Attributes:
        path: Its name.
        format: One of `format_names`.
        plugin: The plug-in of that format; None for archives and tables.
    """

    def __init__(self, path: Path, format_name: str, *, force: bool) -> None:
        """Raises BAD_REQUEST if the format is unclear, and EXPORT_FAILED if the name is in use."""
        self.path = path
        self.format = format_name or _format_of(path)
        if self.format not in format_names():
            detail = f"{excerpt(self.format)} is no format; there are {', '.join(format_names())}"
            raise LedgerError(Code.BAD_REQUEST, detail)
        self.plugin = None if self.format in _OWN_WRITERS else formats().named(self.format)
        self._is_folder = self.format == "csv" and path.suffix.lower() != ".csv"
        self._force = force
        with errors_naming(path, Code.EXPORT_FAILED):
            self._check_free()

    @contextmanager
    def writer(self, source: Source) -> Iterator[Output]:
        """Yields a writer in a hidden folder; the caller calls `finish`. Then the file is moved.

        Raises:
            LedgerError: EXPORT_FAILED for any error of the disk, also inside the `with`.
        """
        if self.plugin is not None:
            kind = self.plugin.writer()
        else:
            kind = CsvFolderWriter if self._is_folder else _OWN_WRITERS[self.format]
        delete_abandoned(self.path.parent, _SCRATCH)
        with (
            errors_naming(self.path, Code.EXPORT_FAILED),
            closing(TemporaryFolder(self.path.parent, _SCRATCH)) as scratch,
        ):
            writer = kind(scratch.path / "export", source)
            try:
                yield writer
            finally:
                with suppress(OSError):  # on a full disk, closing would hide the first error
                    writer.open_files.close()
            is_private = writer.has_private_samples or writer.has_private_content
            self._publish(writer.path, is_private=is_private)

    def _check_free(self) -> None:
        if not os.path.lexists(self.path):
            return
        if self._is_folder:
            # Even --force must not delete a folder that holds anything else.
            is_replaceable = self.path.name not in ("", "..") and self.path.is_dir()
            is_replaceable = is_replaceable and all(
                path.name in FOLDER_FILES and path.is_file() for path in self.path.iterdir()
            )
        else:
            is_replaceable = self.path.is_file()
        if not is_replaceable:
            kind = "the folder of an earlier export" if self._is_folder else "an ordinary file"
            detail = f"{self.path} exists and is not {kind}; choose another name"
            raise LedgerError(Code.EXPORT_FAILED, detail)
        if not self._force:
            raise LedgerError(Code.EXPORT_FAILED, f"{self.path} exists; add --force to replace it")
        if self._is_folder and not (self.path.is_symlink() or platform.may_empty(self.path)):
            raise LedgerError(Code.EXPORT_FAILED, f"you may not change the folder {self.path}")

    def _publish(self, finished: Path, *, is_private: bool) -> None:
        for file in finished.iterdir() if self._is_folder else [finished]:
            with file.open("r+b") as stream:
                platform.sync(stream.fileno())
        self._check_free()  # again: the export may have taken hours
        if is_private:
            finished.chmod(0o700 if self._is_folder else 0o600)
        elif self.path.exists():
            platform.copy_permissions(self.path, finished)  # it may have been private
        if self._is_folder and self.path.exists():
            self._swap_folders(finished)
        else:
            platform.rename(finished, self.path)
        platform.sync_directory(self.path.parent)

    def _swap_folders(self, finished: Path) -> None:
        """Meanwhile the earlier one is outside the hidden folder, which is deleted in any case."""
        earlier = self.path.with_name(f"earlier{finished.parent.name}")
        try:
            try:
                platform.rename(self.path, earlier)
                # Windows moves no folder while a virus scanner reads one of its files.
                platform.rename(finished, self.path)
            finally:
                if os.path.lexists(earlier):
                    platform.rename(earlier, self.path if finished.exists() else finished)
        except OSError as error:
            if not os.path.lexists(earlier):
                raise
            outcome = error.strerror if finished.exists() else "the new export is in place"
            detail = f"{self.path}: {outcome}; the earlier export is now {earlier}"
            raise LedgerError(Code.EXPORT_FAILED, detail) from error


def _format_of(path: Path) -> str:
    of_plugins = {
        known.suffix: name for name, known in _exporting_plugins().items() if known.suffix
    }
    by_suffix = of_plugins | _OWN_SUFFIXES
    if name := by_suffix.get(path.suffix.lower()):
        return name
    suffixes = ", ".join(sorted(by_suffix))
    detail = f"the name {path} does not tell the format; end it in {suffixes}, or add --format"
    raise LedgerError(Code.BAD_REQUEST, detail)
