"""Builds the exported tables of twins, relationships and samples, with the plant's own names."""

from abc import abstractmethod
from collections.abc import Iterable, Sequence
from pathlib import Path
from typing import Final, NamedTuple, TypeAlias

from twinledger.bulk.archive.manifest import Omission, Source
from twinledger.bulk.archive.sample_rows import COLUMNS, time_cells
from twinledger.bulk.records import KEPT_COLUMNS, keep_cell
from twinledger.bulk.writers.writer import (
    ExportedRelationship,
    ExportedTwin,
    HourOfSamples,
    Writer,
)
from twinledger.core.ledger.canonical import CanonicalValue
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.escapes import path_name, relationship_name, twin_name
from twinledger.v1.model_pb2 import Model

COLUMNS_MAX: Final = 16_384
"""What a spreadsheet holds."""
_TWIN_COLUMNS: Final = ("id", "model", "owner", "retired", "successor")


class Value(NamedTuple):
    """A cell with a value from the ledger. Any other cell is a name, or empty."""

    content: CanonicalValue


Cell: TypeAlias = str | Value


class TableWriter(Writer):
    """Turns an export into rows. A twin is a row, with a column for each path that any twin has."""

    holds_samples = True

    def __init__(self, path: Path, source: Source) -> None:
        super().__init__(path, source)
        self._reported: set[str] = set()
        self._desired: set[str] = set()
        self._has_samples = False

    @abstractmethod
    def begin_table(self, name: str, columns: Sequence[str]) -> None:
        """Ends the previous table, and writes the header of the next."""

    @abstractmethod
    def write_row(self, cells: Sequence[Cell]) -> None:
        """Adds a row to the newest table."""

    def admit(self, twin: ExportedTwin) -> bool:
        """Collects the columns, or raises EXPORT_FAILED if there are too many."""
        self._reported.update(twin.reported)
        self._desired.update(twin.desired)
        if len(_TWIN_COLUMNS) + len(self._reported) + len(self._desired) > COLUMNS_MAX:
            detail = (
                f"the twins have more properties than the {COLUMNS_MAX:,} columns of a table;"
                " choose fewer with --prefix, or use --format archive"
            )
            raise LedgerError(Code.EXPORT_FAILED, detail)
        return True

    def write_models(self, models: Sequence[Model]) -> None:
        """Counts the models as left out."""
        self.left_out[Omission.UNFIT_MODELS] = len(models)

    def write_twins(self, twins: Iterable[ExportedTwin]) -> None:
        """Writes the table `twins`."""
        reported = sorted(self._reported)
        desired = sorted(self._desired)
        headers = [*map(_reported_header, reported), *[f"desired/{path_name(p)}" for p in desired]]
        self.begin_table("twins", [*_TWIN_COLUMNS, *headers])
        for twin in twins:
            cells: list[Cell] = [twin_name(twin.id), twin.model, twin.owner, Value(twin.retired)]
            cells.append(twin_name(twin.successor))
            for paths, values in ((reported, twin.reported), (desired, twin.desired)):
                cells += [Value(values[path]) if path in values else "" for path in paths]
            self.write_row(cells)
            self.counts["twins"] += 1

    def write_relationships(self, relationships: Iterable[ExportedRelationship]) -> None:
        """Writes the table `relationships`. If there are properties, a column has them as JSON."""
        width = 4 if self.has_relationship_properties else 3
        self.begin_table("relationships", ExportedRelationship._fields[:width])
        for source, name, target, properties in relationships:
            cells: list[Cell] = [twin_name(source), relationship_name(name), twin_name(target)]
            cells.append(Value(dict(properties)) if properties else "")
            self.write_row(cells[:width])
            self.counts["relationships"] += 1

    def write_samples(
        self, hours: Iterable[HourOfSamples], *, is_private: bool = False, keep_days: int = 0
    ) -> None:
        """Adds to the table `samples`. Times are text, since a spreadsheet's own have no zone."""
        if not self._has_samples:
            self._has_samples = True
            self.begin_table("samples", COLUMNS)
        if is_private and not self.has_private_samples:
            self.has_private_samples = True
            self.begin_table("private_samples", KEPT_COLUMNS)
        keep = [keep_cell(keep_days)] if is_private else []
        for twin_id, series, times_us, values in hours:
            names = twin_name(twin_id), path_name(series)
            for time, value in zip(time_cells(times_us), values, strict=True):
                self.write_row([time, *names, Value(value), *keep])
            self.counts["samples"] += len(values)


def _reported_header(path: str) -> str:
    name = path_name(path)
    is_ambiguous = name in _TWIN_COLUMNS or name.startswith(("reported/", "desired/"))
    return f"reported/{name}" if is_ambiguous else name
