"""The drill: applies every kind of damage to a copy, and reports which check detects it."""

import shutil
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

from twinledger.core.ledger.errors import LedgerError
from twinledger.server.maintenance.auditing.audit import audit_folder
from twinledger.server.maintenance.auditing.damage import Damage, damages
from twinledger.server.storage.folder.copy import held, work_folder
from twinledger.server.storage.folder.data_folder import DataFolder
from twinledger.server.storage.folder.draft import copy_folder


@dataclass(frozen=True, slots=True)
class Exercise:
    """One kind of damage, and the check that detected it.

    Attributes:
        damage: The damage that was applied.
        found_by: `start-up`, `audit`, or empty if it went undetected.
        code: The error's code; empty if it went undetected.
        message: The error's message, or the reason why the damage is harmless.
        height: The first wrong height that the audit named, if it named one.
    """

    damage: Damage
    found_by: str
    code: str
    message: str
    height: int | None = None

    @property
    def passed(self) -> bool:
        """Whether the damage was detected or is harmless."""
        return bool(self.found_by or self.damage.advice)


def drill_folder(folder: Path, *, scratch: Path | None = None) -> Iterator[Exercise]:
    """Damages copies of a stopped node's folder, one at a time, and yields each outcome.

    Args:
        folder: The data folder; nothing in it is changed.
        scratch: The working directory, with room for two more chains; by default beside the folder.

    Raises:
        LedgerError: DATA_IN_USE, CONFIG_INVALID; DATA_DAMAGED if the folder is already damaged.
        StorageFailure: the disk refused.
    """
    folder = folder.resolve()
    with held(folder), work_folder(folder, scratch) as work:
        opened = work / "opened"
        damaged = work / "damaged"
        copy_folder(folder, opened)
        for damage in damages(folder, opened):
            copy_folder(folder, damaged)
            damage.do(damaged)
            yield exercise(damage, damaged, work / "started")
            shutil.rmtree(damaged)


def exercise(damage: Damage, damaged: Path, started: Path) -> Exercise:
    """Runs the start-up checks on a copy (`started`) of a damaged folder, then the audit."""
    copy_folder(damaged, started)
    try:
        with DataFolder.open(started, reserve_bytes=0) as folder:
            folder.open_stores().close()
    except LedgerError as error:
        return Exercise(damage, "start-up", error.code, error.detail)
    finally:
        shutil.rmtree(started)
    report = audit_folder(damaged)
    first = report.findings.first
    if first is None:
        return Exercise(damage, "", "", damage.advice)
    return Exercise(
        damage, "audit", "DATA_DAMAGED", f"{first.record} {first.problem}", first.height
    )
