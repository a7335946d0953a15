"""Recognizes what a file, folder or DataFrame holds, by its content, and picks its reader."""

import os
import shutil
from collections.abc import Callable, Generator, Iterable, Iterator
from contextlib import ExitStack, closing, contextmanager
from pathlib import Path
from typing import TYPE_CHECKING, Any, BinaryIO, TypeAlias

from twinledger.bulk.archive.reading import is_archive, read_archive
from twinledger.bulk.file_kinds import FileKind, kind_of_file
from twinledger.bulk.formats import format_with_signature
from twinledger.bulk.packages import Scratch, files_in, is_tar
from twinledger.bulk.recognition import read_recognized
from twinledger.bulk.records import Loss, ModelDocument, Note, Record
from twinledger.bulk.tables.mapping import ALL_SHEETS, TableMapping
from twinledger.bulk.tables.reading import read_arrow, read_table
from twinledger.bulk.temporary import TemporaryFolder, delete_abandoned
from twinledger.core.ledger.deferred import deferred
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.system.files.extras import needing_extra
from twinledger.system.files.user_files import (
    errors_naming,
    hidden_model_files,
    is_model_file,
    read_model_files,
)

if TYPE_CHECKING:
    from twinledger.bulk.tables import exported, members
    from twinledger.client.dtdl import parser
else:
    parser = deferred("twinledger.client.dtdl.parser")
    exported = deferred("twinledger.bulk.tables.exported")
    members = deferred("twinledger.bulk.tables.members")

OpenSource: TypeAlias = Callable[[TableMapping], Generator[Record]]


def read_source(source: Any, mapping: TableMapping) -> Generator[Record]:
    """Yields the records of a path, a binary stream, or a table of pandas or Arrow.

    Raises:
        LedgerError: FILE_UNREADABLE, FILE_AMBIGUOUS or FILE_TOO_LARGE; BAD_REQUEST for a source of
            another type.
    """
    with opened_source(source) as read:
        yield from read(mapping)


@contextmanager
def opened_source(source: Any) -> Iterator[OpenSource]:
    """Yields a function that reads a source as `read_source` does, any number of times."""
    delete_abandoned()
    with ExitStack() as stack:
        path, name = None, getattr(source, "name", None)
        if isinstance(source, str | os.PathLike):
            name = str(path := Path(source))
            # `Path.is_dir` raises for a name that is too long.
            if not (os.path.isdir(path) or os.path.isfile(path)):  # noqa: PTH112, PTH113
                with errors_naming(path, Code.FILE_UNREADABLE):
                    pipe = stack.enter_context(path.open("rb"))
                path = stack.enter_context(_copied(pipe))
        elif hasattr(source, "readinto"):
            path = stack.enter_context(_copied(source))

        def read(mapping: TableMapping) -> Generator[Record]:
            if path is None:
                yield from read_arrow(_arrow_table(source), f"the {type(source).__name__}", mapping)
            elif path.is_dir():
                yield from _read_folder(path, mapping)
            else:
                yield from _read_file(
                    path, name if isinstance(name, str) else "the stream", mapping
                )

        yield read


@contextmanager
def _copied(stream: BinaryIO) -> Iterator[Path]:
    """Copies a stream into a temporary file, because readers look ahead and go back."""
    with closing(TemporaryFolder()) as temporary:
        copy = temporary.path / "copy"
        with errors_naming(copy, Code.FILE_UNREADABLE), copy.open("wb") as file:
            shutil.copyfileobj(stream, file)
        yield copy


def _read_file(path: Path, name: str, mapping: TableMapping) -> Iterator[Record]:
    if is_archive(path):
        return read_archive(path, name)
    form = kind_of_file(path, name)
    if form is FileKind.COMPRESSED or (form is FileKind.PACKAGE and mapping.table):
        return _read_members(path, name, mapping)
    sheet = None if mapping.sheet == ALL_SHEETS else mapping.sheet
    if form is FileKind.XLSX and (records := exported.read_exported(path, name, sheet)):
        return records
    is_tar_file = form is FileKind.PACKAGE and is_tar(path, name)  # it begins with any file's name
    if not is_tar_file and (records := read_recognized(path, name, sheet)) is not None:
        return records
    return (_read_package if form is FileKind.PACKAGE else read_table)(path, name, mapping)


def _read_folder(path: Path, mapping: TableMapping) -> Iterator[Record]:
    if is_archive(path):
        return read_archive(path, str(path))
    if mapping.table:
        return _read_members(path, str(path), mapping)
    if records := exported.read_exported(path, str(path)):
        return records
    try:
        documents, others = read_model_files(
            [path], parser.DOCUMENT_BYTES_MAX, parser.looks_like_dtdl
        )
    except LedgerError as error:
        if next(hidden_model_files([path], parser.looks_like_dtdl), None) and not mapping.given():
            raise LedgerError(Code.FILE_UNREADABLE, error.detail) from None
        return _read_members(path, str(path), mapping)  # it reports an unreadable file too
    if _are_metadata(documents.values(), mapping):
        return _read_members(path, str(path), mapping)
    return _ontology(str(path), documents.items(), len(others))


def _read_package(path: Path, name: str, mapping: TableMapping) -> Iterator[Record]:
    files = files_in(path, name, is_model_file, parser.DOCUMENT_BYTES_MAX)
    documents = [
        (f"{name}:{member}", content)
        for member, content in files
        if parser.looks_like_dtdl(content)
    ]
    if not documents or _are_metadata((content for _, content in documents), mapping):
        return _read_members(path, name, mapping)
    return _ontology(name, documents, len(files) - len(documents))


def _are_metadata(documents: Iterable[bytes], mapping: TableMapping) -> bool:
    """Broken JSON may be meant as DTDL, but not if it names no model and tables are expected."""
    documents = [*documents]
    has_format = any(map(format_with_signature, documents))  # a long one was not read to its end
    names_a_model = any(
        b"dtmi:" in document.replace(b"\0", b"") for document in documents
    )  # also UTF-16
    return (bool(mapping.given()) or has_format) and not names_a_model


def _read_members(path: Path, name: str, mapping: TableMapping) -> Iterator[Record]:
    with closing(Scratch(path, name)) as scratch:
        yield from members.Members(path, name, mapping, scratch).records(_read_file)


def _ontology(name: str, documents: Iterable[tuple[str, bytes]], others: int) -> Iterator[Record]:
    records = [ModelDocument(*document) for document in documents]
    yield Note(f"{name}: DTDL files ({len(records):,}); its other files are not read")
    yield from records
    if others:
        yield Loss(f"JSON files in {name} that are not DTDL; name a file to import it", others)


def _check_axes(frame: Any) -> None:
    """Raises FILE_AMBIGUOUS for columns or an index that only their user can make plain."""
    if frame.columns.nlevels > 1:
        detail = (
            "the DataFrame's columns have several levels, which may name twins or series: move one"
            " into the rows with stack(), or join them with columns.map('/'.join)"
        )
        raise LedgerError(Code.FILE_AMBIGUOUS, detail)
    levels = getattr(frame.index, "levels", [frame.index])
    if any(str(level.dtype).startswith("period") for level in levels):
        detail = (
            "the index has periods, and a sample has one time: choose their start or end with"
            " to_timestamp(how=...)"
        )
        raise LedgerError(Code.FILE_AMBIGUOUS, detail)


def _arrow_table(source: Any) -> Any:
    """Converts a DataFrame or Series. An index that is more than row numbers becomes a column."""
    if not any(hasattr(source, attribute) for attribute in ("reset_index", "__arrow_c_stream__")):
        detail = f"a source is a path, a binary file or a DataFrame, not {type(source).__name__}"
        raise LedgerError(Code.BAD_REQUEST, detail)
    with needing_extra("exchange"):
        import pyarrow as pa  # noqa: PLC0415

    try:
        if not hasattr(source, "reset_index"):
            return pa.table(source)
        if hasattr(source, "to_frame"):
            source = source.to_frame("value" if source.name is None else source.name)
        _check_axes(source)
        is_numbering = source.index.name is None and source.index.dtype.kind in "iu"
        frame = source.reset_index(drop=is_numbering)
        return pa.Table.from_pandas(frame.rename(columns=str), preserve_index=False)
    except (pa.ArrowException, ValueError, TypeError, OverflowError) as error:
        detail = f"the {type(source).__name__} is no table of plain columns: {error}"
        raise LedgerError(Code.FILE_UNREADABLE, detail) from None
