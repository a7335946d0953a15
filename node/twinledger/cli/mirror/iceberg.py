"""`mirror drop-lake` and `adopt-lake`, and the Iceberg tables in `run`, `check` and `status`."""

import re
from collections.abc import Iterator
from contextlib import ExitStack, closing
from dataclasses import dataclass, replace
from importlib.util import find_spec
from pathlib import Path
from typing import TYPE_CHECKING, Final

import click
from sqlalchemy import Connection as Snapshot
from sqlalchemy import func, select

from twinledger.cli.mirror.options import Files, mirror_options, require_mirror
from twinledger.cli.shell.connection import Connection
from twinledger.cli.shell.examples import exampled_command
from twinledger.cli.shell.output import print_json, print_table, spinner, time_text, wants_json
from twinledger.core.ledger.canonical import INT_MAX
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.limits import DAY_US
from twinledger.core.proofs.wording.phrases import plural
from twinledger.mirror.database import lake_index, schema
from twinledger.mirror.database.connecting import Database
from twinledger.mirror.database.findings import FINDINGS_IN_A_TABLE_MAX
from twinledger.mirror.database.lake_index import FILES, PRIVATE_SAMPLES, PUBLIC_SAMPLES, read_state
from twinledger.mirror.database.stretches import boundary_us
from twinledger.mirror.database.writing import Writer
from twinledger.mirror.iceberg import ownership
from twinledger.mirror.iceberg.stores import open_store
from twinledger.mirror.lake.copies import LINK_FILE, LakeLink, Purge
from twinledger.mirror.lake.manifest import FOLDER_NAME
from twinledger.system.files.extras import missing_extra, needing_extra
from twinledger.system.files.user_files import errors_naming

if TYPE_CHECKING:
    from twinledger.mirror.following.iceberg_tables import LakeSettings
    from twinledger.mirror.iceberg.checking import TablesCheck

_ABANDONED: Final = {
    Code.LAKE_UNAVAILABLE: "No erasure reaches it any more, so destroy it.",
    Code.DATABASE_FOREIGN: "Another mirror may still use it. If none does, destroy it.",
}


def lake_settings(
    folder: Path, typed: str | None, every_seconds: int, sql_keep: str | None = None
) -> "LakeSettings | None":
    """Returns the settings of a mirror that keeps Iceberg tables, or None."""
    from twinledger.mirror.following.iceberg_tables import LakeSettings

    keep_us = None if sql_keep is None else _days_us(sql_keep)
    if (location := ownership.chosen_location(folder, typed)) is None:
        if keep_us:
            raise click.UsageError("--sql-keep needs --lake, where the older samples go.")
        return None
    for library in ("pyiceberg", "botocore", "numpy", "pyarrow", "duckdb"):
        if find_spec(library) is None:
            raise missing_extra("lake", ModuleNotFoundError(name=library))
    return LakeSettings(location, every_seconds, keep_us)


def _days_us(text: str) -> int:
    if not re.fullmatch(r"[1-9][0-9]{0,4}d", text):
        raise click.UsageError("--sql-keep takes whole days from 1d to 99999d, such as 90d.")
    return int(text[:-1]) * DAY_US


@exampled_command("drop-lake", example="twinledger mirror drop-lake --profile auditor.toml")
@mirror_options
@click.option(
    "--abandon",
    is_flag=True,
    help="Go on if the tables cannot be deleted: they are gone, or you destroy them yourself.",
)
def drop_lake(connection: Connection, files: Files, abandon: bool) -> None:
    """Deletes a stopped mirror's Iceberg tables, so that it can run without them or elsewhere.

    The mirror keeps all its samples, and writes the tables anew if it gets --lake again.
    """
    chain_id = connection.target.trusted.chain_id
    with closing(Database.open(files.database)) as database:
        require_mirror(database, chain_id)
        with closing(Writer(database, chain_id)) as writer:
            with database.reading() as snapshot:
                state = read_state(snapshot)
            lake = state or LakeLink.load(files.folder)
            if lake is None:
                raise LedgerError(Code.CONFIG_INVALID, "this mirror has no lake")
            with spinner("Bringing back old samples"):
                writer.return_all_samples()
            advice = None
            try:
                with spinner("Deleting the tables"):
                    ownership.require_original(store := open_store(lake.location), files.folder)
                    ownership.release(store, state)
            except LedgerError as error:
                if not (abandon and (advice := _ABANDONED.get(error.code))):
                    raise
            writer.forget_lake()
            with errors_naming(files.folder):
                (files.folder / LINK_FILE).unlink(missing_ok=True)
    if wants_json():
        print_json({"location": lake.location, "deleted": not advice})
    elif advice:
        click.echo(f"Gave up {lake.location}. {advice}")
    else:
        click.echo(f"Deleted the tables in {lake.location}.")


@exampled_command("adopt-lake", example="twinledger mirror adopt-lake --profile auditor.toml")
@mirror_options
def adopt_lake(connection: Connection, files: Files) -> None:
    """Gives a stopped mirror its Iceberg tables back, after it was restored or copied.

    When it runs, it deletes from them what it does not have itself. Their last writer is shut out.
    """
    chain_id = connection.target.trusted.chain_id
    with closing(Database.open(files.database)) as database:
        require_mirror(database, chain_id)
        with closing(Writer(database, chain_id)) as writer:
            with database.reading() as snapshot:
                state = read_state(snapshot)
            if (lake := state or LakeLink.load(files.folder)) is None:
                raise LedgerError(Code.CONFIG_INVALID, "this mirror has no lake")
            store, after = open_store(lake.location), ownership.renamed(state, lake.location)
            ownership.read_marker(store)
            with errors_naming(files.folder):
                files.folder.mkdir(mode=0o700, parents=True, exist_ok=True)
                Purge().save(files.folder / FOLDER_NAME)
                LakeLink.new(files.folder, lake.location).save(files.folder)
            writer.commit_lake(lake_index.Commit(state, after))
            ownership.stamp(store, after)
    if wants_json():
        print_json({"location": lake.location})
    else:
        click.echo(f"{lake.location} is this mirror's. Start the mirror.")


def parse_heights(_context: object, _option: object, text: str | None) -> range | None:
    """Reads the option --heights."""
    if text is None:
        return None
    match = re.fullmatch(r"([0-9]{1,18})-([0-9]{0,18})", text.strip())
    if match and (heights := range(int(match[1]), int(match[2] or INT_MAX - 1) + 1)):
        return heights
    raise click.BadParameter("give two ascending heights such as 0-9999, or one such as 10000-")


def check_part(
    files: Files, chain_id: bytes, heights: range | None, *, repairs: bool, is_sound: bool = False
) -> "TablesCheck | None":
    """Checks the tables, if there are any. If it `repairs`, the mirror will write them again.

    `is_sound` says that the database was checked just now, so that it is right if the two differ.
    """
    with closing(Database.open(files.database)) as database, ExitStack() as stack:
        require_mirror(database, chain_id)
        with database.reading(any_version=True) as snapshot:
            if read_state(snapshot) is None:
                return None
        with needing_extra("lake"):
            from twinledger.mirror.iceberg.checking import ALL_HEIGHTS, check_tables
        writer = stack.enter_context(closing(Writer(database, chain_id))) if repairs else None
        with spinner("Checking the lake"):
            result, repair = check_tables(database, files.folder, heights or ALL_HEIGHTS)
        if writer and result.findings:
            if repair.after != repair.before and not is_sound:
                raise LedgerError(
                    Code.LAKE_DAMAGED,
                    message="The lake differs from the database, and either may be wrong.",
                    next_step="Repeat this without --only and --heights.",
                )
            writer.commit_lake(repair)
    return result


def conclude(result: "TablesCheck", *, repairs: bool) -> None:
    """Prints a check for a person. Raises LAKE_DAMAGED for findings, unless it `repairs`."""
    if result.findings and not wants_json():
        rows = [(it.table, it.key, it.problem) for it in result.findings[:FINDINGS_IN_A_TABLE_MAX]]
        print_table(["TABLE", "PART", "PROBLEM"], rows)
        if repairs:
            click.echo("Start the mirror: it writes these parts of the lake again.")
    elif not wants_json():
        files = plural(result.files, "file is", "files are")
        compared = plural(result.compared_rows, "row agrees", "rows agree")
        click.echo(f"In the lake, {files} as written, and {compared} with the mirror.")
        click.echo(f"It has the blocks up to {min(result.public_height, result.private_height)}.")
        if result.waiting_files:
            click.echo(f"It has yet to get {plural(result.waiting_files, 'private file')}.")
        if result.uncompared_rows:
            others = plural(result.uncompared_rows, "private row")
            click.echo(f"Checked {others} only by digest: their source has changed or is not here.")
    if result.findings and not repairs:
        raise LedgerError(Code.LAKE_DAMAGED, plural(len(result.findings), "finding"))
    if result.erased_files and not repairs:
        raise LedgerError(
            Code.MIRROR_NOT_READY,
            message=f"The lake still has erased samples in {plural(result.erased_files, 'file')}.",
            next_step="A running mirror removes them. Its status says what holds it up.",
        )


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
    samples = (rows.filter(FILES.table_name == it) for it in (PUBLIC_SAMPLES, PRIVATE_SAMPLES))
    query = select(*samples, func.sum(FILES.size), func.count(), func.count().filter(FILES.damaged))
    figures = (int(each or 0) for each in snapshot.execute(query).one())
    heights = state.public_height, state.private_height
    moved = int(snapshot.scalar(select(func.sum(schema.moved_days.c.samples))) or 0)
    status = TablesStatus(state.location, *heights, state.keeps_versions, *figures)
    return replace(status, moved_samples=moved, sql_from_us=boundary_us(snapshot))


def tables_fields(status: TablesStatus) -> list[tuple[str, str]]:
    """Returns the lines of `mirror status`."""
    public, private = (
        plural(it, "sample") for it in (status.public_samples, status.private_samples)
    )
    moved = f"{plural(status.moved_samples, 'sample')} before {time_text(status.sql_from_us)}"
    return [
        ("lake", f"{status.location}, {plural(status.files, 'file')}"),
        ("public in lake", f"{public} up to block {status.public_height}"),
        ("private in lake", f"{private} up to block {status.private_height}"),
        *([("moved from SQL", moved)] if status.sql_from_us else []),
    ]
