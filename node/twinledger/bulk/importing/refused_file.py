"""Writes the rows that an import leaves out as CSV, for a person to go through."""

import csv
from collections.abc import Iterable
from pathlib import Path
from typing import Final

from twinledger.bulk.records import Refusal
from twinledger.core.inputs.cells import cell_text, may_be_formula
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.patterns import lazy_pattern
from twinledger.system.files.user_files import errors_naming

_HEADER: Final = ("file", "line", "cause", "detail", "row")
_START: Final = ",".join(_HEADER).encode("utf-8-sig")
"""The byte-order mark makes spreadsheets read UTF-8."""
_CONTROL: Final = lazy_pattern(r"[\0-\x08\x0b\x0c\x0e-\x1f\x7f-\x9f]")
_NUMBER: Final = lazy_pattern(r"[+-]?[0-9.,]+")


def write_refusals(path: Path, refusals: Iterable[Refusal]) -> None:
    """Writes a line for each refusal. It replaces an earlier file of refusals, and no other."""
    with errors_naming(path):
        if path.is_file():
            with path.open("rb") as previous:
                if previous.read(len(_START)) not in (_START, b""):
                    detail = (
                        f"{path} exists and is no list of refused rows; --refused names another"
                    )
                    raise LedgerError(Code.CONFIG_INVALID, detail)
        with path.open("w", encoding="utf-8-sig", errors="backslashreplace", newline="") as file:
            writer = csv.writer(file)
            writer.writerow(_HEADER)
            for (name, line), cause, detail, cells, *_ in refusals:
                # After a semicolon, an option's dashes would count as a formula.
                words = [text.replace("; --", ": --") for text in (cause, detail)]
                writer.writerow(map(_as_text, (name, str(line or ""), *words, *cells)))


def _as_text(cell: str) -> str:
    is_formula = may_be_formula(cell) and not _NUMBER.fullmatch(cell)
    return cell_text(cell, among_numbers=True) if is_formula or _CONTROL.search(cell) else cell
