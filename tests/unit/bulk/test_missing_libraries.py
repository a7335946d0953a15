"""Each format whose library is missing names the extra that brings it."""

import sys
import zipfile
from pathlib import Path

import openpyxl
import pandas as pd
import pytest

from twinledger.bulk.archive.manifest import Source
from twinledger.bulk.sources import read_source
from twinledger.bulk.tables.mapping import TableMapping
from twinledger.bulk.writers.destination import Destination
from twinledger.core.ledger.errors import LedgerError
from twinledger.plugins import aas

NAMING_THE_EXTRA = r"(?s)MISSING_EXTRA.* to add the exchange extra"
TABLE = pd.DataFrame({"id": ["pump-7"], "flow": [12.5]})


def write_aasx(path: Path) -> None:
    with zipfile.ZipFile(path, "w") as package:
        package.writestr("_rels/.rels", '<Relationship Target="/aasx/aasx-origin"/>')


def write_xlsx(path: Path) -> None:
    (book := openpyxl.Workbook()).active.append(["id", "flow"])
    book.save(path)


WRITERS = {
    "xlsx": write_xlsx,
    "Parquet": TABLE.to_parquet,
    "AASX": write_aasx,
    "AAS in JSON": lambda path: path.write_text('{"assetAdministrationShells": []}'),
    "AAS in XML": lambda path: path.write_text('<a xmlns="https://admin-shell.io/aas/3/0"/>'),
}


def remove_the_extra(monkeypatch: pytest.MonkeyPatch) -> None:
    for module in ("basyx.aas", "lxml", "pyarrow", "python_calamine", "xlsxwriter"):
        monkeypatch.setitem(sys.modules, module, None)
    for module in ("plugins.aas.files", "bulk.tables.parquet"):
        monkeypatch.delitem(sys.modules, f"twinledger.{module}", raising=False)
    monkeypatch.delattr(aas, "files", raising=False)


@pytest.mark.parametrize("kind", WRITERS)
def test_reading_a_file_names_the_extra(kind, tmp_path, monkeypatch):
    WRITERS[kind](tmp_path / "file")
    remove_the_extra(monkeypatch)
    with pytest.raises(LedgerError, match=NAMING_THE_EXTRA):
        list(read_source(tmp_path / "file", TableMapping()))


def test_reading_a_data_frame_names_the_extra(monkeypatch):
    remove_the_extra(monkeypatch)
    with pytest.raises(LedgerError, match=NAMING_THE_EXTRA):
        list(read_source(TABLE, TableMapping()))


def test_writing_xlsx_names_the_extra_and_leaves_no_file(tmp_path, monkeypatch):
    remove_the_extra(monkeypatch)
    destination = Destination(tmp_path / "pumps.xlsx", "", force=False)
    source = Source(bytes(32), 1, 0, "utility/admin", proven=True)
    with pytest.raises(LedgerError, match=NAMING_THE_EXTRA), destination.writer(source):
        pass
    assert not any(tmp_path.iterdir())
