"""A member that imports FHIR, and looks at what the ledger then has."""

import gzip
import warnings
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from tests.support.bulk.fhir import write_ndjson
from twinledger.client import Code, ImportPlan, LedgerError, LedgerWarning, SyncLedger, Twin


@dataclass
class Clinic:
    """The imports of one source. Unless a call names readers, they are for the own member."""

    ledger: SyncLedger
    folder: Path
    source: str
    member: str = "clinic"

    @property
    def prefix(self) -> str:
        return f"fhir-{self.member}:{self.source}-"

    def plan(self, *resources: Any, **options: Any) -> ImportPlan:
        """Plans the import of one file, or of resources. The plan's accounts must add up."""
        is_file = isinstance(resources[0], Path)
        file = resources[0] if is_file else write_ndjson(self.folder / "in.ndjson", *resources)
        plan = self.ledger.imports.plan(file, **{"readers": [], "source": self.source} | options)
        assert "not accounted for" not in str(plan)
        return plan

    def load(self, *resources: Any, **options: Any) -> ImportPlan:
        """Imports them. It must record what it planned, and nothing a second time."""
        plan = self.plan(*resources, **options)
        with warnings.catch_warnings():
            warnings.filterwarnings("ignore", ".*(grant|more than once)", LedgerWarning)
            assert self.ledger.imports.run(plan).recorded == plan.new
        assert self.plan(*resources, **options).new.total == 0
        return plan

    def twins(self) -> dict[str, Twin]:
        """Returns the twins by their FHIR id, or else by their own."""
        twins = {}
        for twin in self.ledger.twins.list(prefix=self.prefix):
            details, subject = (twin.reported.get(it) for it in ("details", "results/subject"))
            twins[(details or {}).get("id") or (subject or twin.id).removeprefix("Patient/")] = twin
        return twins

    def samples(self, patient_id: str = "p1") -> list[tuple[int, Any]]:
        """Returns the hour of the day and the value of all samples of a patient."""
        twin = self.twins()[patient_id]
        series = (self.ledger.twins.samples(twin.id, each.name) for each in twin.private_series)
        return sorted((us // 3_600_000_000 % 24, it) for each in series for us, it in each)

    def export(self, name: str, ledger: SyncLedger | None = None) -> tuple[Path, dict[str, int]]:
        """Returns the file, and what it leaves out."""
        path = self.folder / name
        result = (ledger or self.ledger).export(path, format="fhir", prefix=self.prefix, force=True)
        return path, {each.kind: each.number for each in result.left_out}


def every_version(ledger: SyncLedger, twin_id: str) -> str:
    """Returns the text of all versions of a twin's files that a holder still serves."""
    twin, text = ledger.twins.get(twin_id), b""
    for content in (each for each in twin.contents if each.path.startswith("file/")):
        for number in range(1, content.number + 1):
            try:
                text += gzip.decompress(
                    b"".join(ledger.content.stream(twin_id, content.path[5:], number=number))
                )
            except LedgerError as error:
                if error.code not in (Code.CONTENT_NOT_FOUND, Code.CONTENT_ERASED):
                    raise
    return text.decode()


def erasure_warnings(ledger: SyncLedger, twin_id: str, name: str = "") -> list[str]:
    """Erases a name, or else everything, and returns the warnings."""
    with warnings.catch_warnings(record=True) as caught:
        warnings.simplefilter("always")
        ledger.content.erase(twin_id, name, everything=not name)
    return [str(each.message) for each in caught]
