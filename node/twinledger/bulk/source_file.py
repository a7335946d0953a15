"""A file that is being imported, as the formats get it to recognize and read."""

from collections.abc import Iterable, Iterator
from functools import cached_property
from itertools import chain
from pathlib import Path
from typing import Any, Final

from twinledger.bulk.json_files import PLAIN, JsonReading, begins_like_json, json_values
from twinledger.bulk.records import Note, Position, Record
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.system.files.user_files import errors_naming

_START_BYTES: Final = 65_536
_PAGE_KEYS: Final = ("items", "result", "value")
"""The keys under which the answer of a web service usually has its list."""
_CURSOR_KEYS: Final = ("cursor", "nextPageOffset", "continuationToken", "nextLink")
_ENTRY_KEYS: Final = ("$dtId", "$targetId", "thingId", "modelType", "operation")
"""An object with one of these is no page, whichever lists it has."""


class SourceFile:
    """One file. Its first JSON value is parsed only once, however many formats look at it.

    Attributes:
        path: Where it is. This may be a temporary copy.
        name: What messages call it.
        sheet: The sheet that the user chose, if it is a workbook.
        start: Its first 64 KiB.
    """

    def __init__(self, path: Path, name: str, sheet: str | None = None) -> None:
        """Raises FILE_UNREADABLE."""
        self.path = path
        self.name = name
        self.sheet = sheet
        with errors_naming(Path(name), Code.FILE_UNREADABLE), path.open("rb") as file:
            self.start = file.read(_START_BYTES)
        self._remaining = json_values(path, name)
        self._parsed: list[tuple[Position, Any]] = []
        self._fault: LedgerError | None = None

    @cached_property
    def is_json(self) -> bool:
        """Whether it begins like JSON."""
        return not self.is_zip and begins_like_json(self.start, self.name)

    @property
    def is_zip(self) -> bool:
        """Whether it is a zip file, as workbooks are too."""
        return self.start.startswith(b"PK\x03\x04")

    @cached_property
    def first_value(self) -> Any:
        """Its first JSON value; None if it has none that can be parsed."""
        return next((value for _, value in self._looked_ahead()), None)

    @property
    def first_object(self) -> dict[str, Any]:
        """That value, or the first item if it is a list. It is empty unless that is an object."""
        value = self.first_value
        first = value[0] if isinstance(value, list) and value else value
        return first if isinstance(first, dict) else {}

    @cached_property
    def first_entry(self) -> Any:
        """The first of `entries`; None if there is none that can be parsed."""
        return next((entry for _, entry in _entries(self._looked_ahead(), [])), None)

    @property
    def entry_keys(self) -> set[str]:
        """The keys of the first entry, if that is an object."""
        return set(self.first_entry) if isinstance(self.first_entry, dict) else set()

    def values(self, reading: JsonReading = PLAIN) -> Iterator[tuple[Position, Any]]:
        """Yields its outermost JSON values. Call this or `entries` once.

        Raises:
            LedgerError: FILE_UNREADABLE or FILE_TOO_LARGE.
        """
        parsed = self._parsed
        self._parsed = []
        for name in ("first_value", "first_entry"):  # a document may fill much of the memory
            vars(self).pop(name, None)
        if reading is not PLAIN:
            self.close()
            return json_values(self.path, self.name, reading)
        if self._fault is not None:
            raise self._fault
        return chain(parsed, self._remaining)

    def entries(self, notes: list[Note]) -> Iterator[tuple[Position, Any]]:
        """Yields values, but for a list or a page its items. Adds a note if pages are missing."""
        return _entries(self.values(), notes)

    def described(self, description: str, records: Iterable[Record]) -> Iterator[Record]:
        """Yields a note that says what the file is, and then its records."""
        yield Note(f"{self.name}: {description}")
        yield from records

    def close(self) -> None:
        """Closes the file, if looking at its JSON has opened it."""
        self._remaining.close()

    def _looked_ahead(self) -> Iterator[tuple[Position, Any]]:
        """Yields values and keeps them for `values`, which also raises the fault that ends them.

        A fault quotes the file, so it waits until the format is known: the file may be private.
        """
        yield from list(self._parsed)
        try:
            while self.is_json and (value := next(self._remaining, None)):
                self._parsed.append(value)
                yield value
        except LedgerError as fault:
            self._fault = fault


def _entries(
    values: Iterable[tuple[Position, Any]], notes: list[Note]
) -> Iterator[tuple[Position, Any]]:
    page: dict[str, Any] = {}
    for position, value in values:
        if isinstance(value, dict) and (key := _page_key(value)):
            page = value
            items = value[key]
        elif isinstance(value, list):
            items = value
        else:
            yield position, value
            continue
        for item in items:
            yield Position(position.file), item
    paging = page.get("paging_metadata")
    paging = paging if isinstance(paging, dict) else page
    if any(paging.get(key) not in (None, "", -1) for key in _CURSOR_KEYS):
        notes.append(Note(f"{position.file}: it ends with a cursor, so its source has more pages"))


def _page_key(value: dict[str, Any]) -> str:
    """Returns the key of a page's list; empty if the object is no page."""
    if value.keys().isdisjoint(_PAGE_KEYS) or not value.keys().isdisjoint(_ENTRY_KEYS):
        return ""
    return next((key for key in _PAGE_KEYS if isinstance(value.get(key), list)), "")
