"""Checks a lake's files against its manifest, and its entries against the state."""

from contextlib import closing, suppress
from pathlib import Path

from twinledger.core.ledger.errors import LedgerError
from twinledger.core.twins.private.days import find_day
from twinledger.mirror.database.connecting import Database
from twinledger.mirror.database.findings import Finding
from twinledger.mirror.database.state import StoredState
from twinledger.mirror.lake.holding import is_on_chain
from twinledger.mirror.lake.integrity import is_intact
from twinledger.mirror.lake.manifest import FOLDER_NAME, DayId, Manifest, lake_errors


def check_lake(database: Database, folder: Path, *, repairs: bool = False) -> list[Finding]:
    """Returns what is damaged. With `repairs`, the stopped mirror will take those days again.

    It keeps no snapshot open for long, because that would hold up erasures.
    """
    with lake_errors(folder):
        with closing(Manifest(folder)) as manifest:
            files, days = manifest.files("true"), manifest.run("SELECT collection, day FROM days")
        files = [file for file in files if not is_intact(folder, file)]
        days = [at for at in map(DayId._make, days) if not _has_its_entries(database, folder, at)]
        with closing(Manifest(folder)) as manifest:  # a compaction may have replaced one
            files = [file for file in files if manifest.files("id = ?", file.id)]
        if repairs and (files or days):
            with closing(Manifest(folder, writes=True)) as manifest, manifest.transaction():
                for wrong_file in files:
                    manifest.run(
                        "DELETE FROM files WHERE run = ? AND last_day > day", wrong_file.run
                    )
                for at in [*days, *(file.at for file in files if file.day == file.last_day)]:
                    manifest.set_day(at, digest=b"")
    return [Finding(FOLDER_NAME, file.name, "is not as it was written") for file in files] + [
        Finding(FOLDER_NAME, f"{at.collection} {at.day}", "has other segments than the ledger")
        for at in days
    ]


def _has_its_entries(database: Database, folder: Path, at: DayId) -> bool:
    with closing(Manifest(folder)) as manifest, database.reading(None) as connection:
        row = manifest.day(at)
        record = find_day(StoredState(connection), *at)
        is_current = record is not None and record.segments == row.segments
        is_current &= is_on_chain(connection, manifest.head)  # a recovery is no damage
        with suppress(LedgerError):
            digest = manifest.digest(at, row.segments)
            return digest == (record.digest if record and is_current else row.digest or digest)
    return False
