"""An operator's work on a mirror's Iceberg tables: status, check, drop and adopt."""

from collections.abc import Iterator
from contextlib import ExitStack, closing
from dataclasses import dataclass, replace
from pathlib import Path
from typing import TYPE_CHECKING, Final

from sqlalchemy import Connection as Snapshot
from sqlalchemy import func, select

from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.proofs.wording.phrases import plural
from twinledger.mirror.database import lake_index, schema
from twinledger.mirror.database.connecting import Database
from twinledger.mirror.database.lake_index import FILES, PRIVATE_SAMPLES, PUBLIC_SAMPLES, read_state
from twinledger.mirror.database.stretches import boundary_us
from twinledger.mirror.database.writing import Writer
from twinledger.mirror.iceberg import ownership
from twinledger.mirror.iceberg.stores import open_store
from twinledger.mirror.lake.copies import LINK_FILE, LakeLink, Purge
from twinledger.mirror.lake.manifest import FOLDER_NAME
from twinledger.mirror.operating.opening import Progress
from twinledger.system.files.extras import needing_extra
from twinledger.system.files.user_files import errors_naming

if TYPE_CHECKING:
    from twinledger.mirror.iceberg.checking import TablesCheck

_ABANDONED: Final = {
    Code.LAKE_UNAVAILABLE: "No erasure reaches it any more, so destroy it.",
    Code.DATABASE_FOREIGN: "Another mirror may still use it. If none does, destroy it.",
}
"""The errors in spite of which tables can be given up, each with what is then left to do."""


@dataclass(frozen=True, slots=True)
class TablesStatus:
    """The Iceberg tables, as the mirror's database lists them."""

    location: str
    public_height: int
    private_height: int
    keeps_versions: bool
    public_samples: int
    private_samples: int
    size_bytes: int
    files: int
    damaged_files: int
    moved_samples: int = 0
    sql_from_us: int | None = None

    def warnings(self, folder: Path) -> Iterator[str]:
        """Yields what the operator should know."""
        if self.keeps_versions:
            yield (
                f"The bucket of {self.location} keeps versions. The mirror deletes those of erased"
                " samples, but no replica or backup of them. Prefer a bucket without versions."
            )
        if self.damaged_files:
            files = plural(self.damaged_files, "damaged file")
            yield f"The lake has {files}. A running mirror writes such files again."
        if folder.exists() and not (folder / LINK_FILE).exists():
            yield f"Erasures wait until this mirror runs with --lake {self.location}."


def tables_status(snapshot: Snapshot) -> TablesStatus | None:
    """Returns the status of the tables, if there are any."""
    if (state := read_state(snapshot)) is None:
        return None
    rows = func.sum(FILES.row_count)
    samples = (rows.filter(FILES.table_name == name) for name in (PUBLIC_SAMPLES, PRIVATE_SAMPLES))
    query = select(*samples, func.sum(FILES.size), func.count(), func.count().filter(FILES.damaged))
    figures = (int(figure or 0) for figure in snapshot.execute(query).one())
    heights = state.public_height, state.private_height
    moved = int(snapshot.scalar(select(func.sum(schema.moved_days.c.samples))) or 0)
    status = TablesStatus(state.location, *heights, state.keeps_versions, *figures)
    return replace(status, moved_samples=moved, sql_from_us=boundary_us(snapshot))


def check_iceberg(
    database: Database,
    folder: Path,
    chain_id: bytes,
    progress: Progress,
    *,
    heights: range | None = None,
    repairs: bool,
    is_sound: bool = False,
) -> "TablesCheck | None":
    """Checks the tables, if there are any. If it `repairs`, the mirror will write them again.

    `is_sound` says that the database was checked just now, so that it is right if the two differ.
    """
    with database.reading(any_version=True) as snapshot:
        if read_state(snapshot) is None:
            return None
    with needing_extra("lake"):
        from twinledger.mirror.iceberg import checking  # noqa: PLC0415 - needs that extra
    with ExitStack() as stack:
        writer = stack.enter_context(closing(Writer(database, chain_id))) if repairs else None
        with progress.stage("Checking the lake"):
            result, repair = checking.check_tables(
                database, folder, heights or checking.ALL_HEIGHTS
            )
        if writer and result.findings:
            if repair.after != repair.before and not is_sound:
                raise LedgerError(
                    Code.LAKE_DAMAGED,
                    message="The lake differs from the database, and either may be wrong.",
                    next_step="Repeat this without --only and --heights.",
                )
            writer.commit_lake(repair)
    return result


def drop_tables(
    database: Database, folder: Path, chain_id: bytes, progress: Progress, *, abandon: bool
) -> tuple[str, str | None]:
    """Brings a stopped mirror's samples back from its tables, and deletes those.

    Returns:
        Their location. If they could only be abandoned, also what the operator must still do.
    """
    with closing(Writer(database, chain_id)) as writer:
        state, location = _find_lake(database, folder)
        with progress.stage("Bringing back old samples"):
            writer.return_all_samples()
        advice = None
        try:
            with progress.stage("Deleting the tables"):
                store = open_store(location)
                ownership.require_original(store, folder)
                ownership.release(store, state)
        except LedgerError as error:
            if not abandon or error.code not in _ABANDONED:
                raise
            advice = _ABANDONED[error.code]
        writer.forget_lake()
        with errors_naming(folder):
            (folder / LINK_FILE).unlink(missing_ok=True)
    return location, advice


def adopt_tables(database: Database, folder: Path, chain_id: bytes) -> str:
    """Makes a stopped mirror the only writer of its tables again, and returns their location."""
    with closing(Writer(database, chain_id)) as writer:
        state, location = _find_lake(database, folder)
        store = open_store(location)
        after = ownership.renamed(state, location)
        ownership.read_marker(store)
        with errors_naming(folder):
            folder.mkdir(mode=0o700, parents=True, exist_ok=True)
            Purge().save(folder / FOLDER_NAME)
            LakeLink.new(folder, location).save(folder)
        writer.commit_lake(lake_index.Commit(state, after))
        ownership.stamp(store, after)
    return location


def _find_lake(database: Database, folder: Path) -> tuple[lake_index.LakeState | None, str]:
    """Returns what the database knows of the tables, and their location by it or by the folder."""
    with database.reading() as snapshot:
        state = read_state(snapshot)
    lake = state or LakeLink.load(folder)
    if lake is None:
        raise LedgerError(Code.CONFIG_INVALID, "this mirror has no lake")
    return state, lake.location
