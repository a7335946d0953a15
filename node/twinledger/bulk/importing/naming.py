"""Gives the names in a file their form in the ledger, and advises on those that a model lacks."""

import re
import unicodedata
from collections.abc import Callable, Iterable
from functools import lru_cache
from typing import Final

from twinledger.core.inputs.fitting import ResolvedModel, Slot
from twinledger.core.ledger import escapes, names
from twinledger.core.ledger.errors import Code, LedgerError, suppress_codes
from twinledger.core.ledger.untrusted import excerpt
from twinledger.system.files import shells

_BEFORE_A_UNIT: Final = re.compile(r"[\[({,°%]| in | / ")


class Naming:
    """Escapes names, and shortens those that do not fit. Each method raises as ``escapes`` does.

    Attributes:
        shortened: What the ledger calls each name that was shortened.
        path: Returns the path of a property or a series.
    """

    def __init__(self, depth_max: int) -> None:
        self._depth_max = depth_max
        self._full_names: dict[str, str] = {}
        self.shortened: dict[str, str] = {}
        self.path: Callable[[str], str] = lru_cache(4096)(self._path)

    def twin_id(self, name: str) -> str:
        """Returns the id of a twin, which also serves as a free label."""
        try:
            return names.twin_id(escapes.escape_twin_id(name))
        except LedgerError:
            return self._escaped(name, escapes.short_twin_name(name), escapes.escape_twin_id)

    def relationship(self, name: str) -> str:
        """Returns the name of a relationship."""
        try:
            return names.relationship(escapes.escape_relationship(name))
        except LedgerError:
            short = escapes.short_relationship_name(name)
            return self._escaped(name, short, escapes.escape_relationship)

    def _path(self, name: str) -> str:
        try:
            return names.path(escapes.escape_path(name), self._depth_max)
        except LedgerError:
            short = escapes.short_path_name(name, self._depth_max)
            return self._escaped(name, short, escapes.escape_path)

    def _escaped(self, name: str, short: str, escape: Callable[[str], str]) -> str:
        other = self._full_names.setdefault(escaped := escape(short), name)
        if other != name and _spelling(other) != _spelling(name):
            detail = f"{excerpt(name)} and {excerpt(other)} have the same short name; change one"
            raise LedgerError(Code.BAD_PATH, detail)
        self.shortened[name] = short
        return escaped

    def header(self, path: str) -> str:
        """Returns what the file calls a path."""
        return self._full_names.get(path) or escapes.path_name(path)


def _spelling(name: str) -> str:
    return unicodedata.normalize("NFC", name).replace("\\/", "/")


def is_defined(model: ResolvedModel, slot: Slot, path: str) -> bool:
    """Returns whether a model has a path."""
    with suppress_codes(Code.MODEL_VIOLATION):
        model.type_of(slot, path)
        return True
    return False


def renames(
    model: ResolvedModel, slot: Slot, headers: Iterable[str], above: str = ""
) -> dict[str, str]:
    """Returns by header the --rename that gives it its model's name, unless two would get that.

    A header may differ in case, in spaces, and by a unit at its end. `above` begins all paths.
    """
    known = {_letters(part): part for part in model.parts}
    by_name: dict[str, list[str]] = {}
    for header in headers:
        ends = [
            len(header),
            *reversed([match.start() for match in _BEFORE_A_UNIT.finditer(header)]),
        ]
        starts = (header[:end].strip() for end in ends)
        guesses = (
            candidate
            for start in starts
            for candidate in (start, known.get(_letters(start)))
            if candidate
        )
        if name := next(
            (guess for guess in guesses if is_defined(model, slot, above + guess)), None
        ):
            by_name.setdefault(name, []).append(header)
    return {
        header: f"{header}={name}"
        for name, (header, *others) in by_name.items()
        if header != name and not others
    }


def rename_advice(values: Iterable[str]) -> str:
    """Returns the advice to add a --rename for each of `values`, which come from `renames`."""
    return " ".join(["add", *(f"--rename {shells.quoted(value)}" for value in values)])


def _letters(name: str) -> str:
    return "".join(filter(str.isalnum, name)).casefold()
