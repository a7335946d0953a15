"""`mirror drop-lake` and `adopt-lake`, and the Iceberg tables in `run`, `check` and `status`."""

import re
from collections.abc import Iterator
from importlib.util import find_spec
from pathlib import Path
from typing import TYPE_CHECKING, Final

import click

from twinledger.cli.mirror.options import Files, mirror_options
from twinledger.cli.shell.answers import Answer
from twinledger.cli.shell.connection import Connection
from twinledger.cli.shell.examples import exampled_command
from twinledger.cli.shell.output import (
    progress_bar,
    spinner,
    table_text,
    time_text,
)
from twinledger.core.ledger.canonical import INT_MAX
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.limits import DAY_US
from twinledger.core.proofs.wording.phrases import plural
from twinledger.mirror.database.findings import FINDINGS_IN_A_TABLE_MAX
from twinledger.mirror.iceberg import ownership
from twinledger.mirror.operating.iceberg_tables import TablesStatus, adopt_tables, drop_tables
from twinledger.mirror.operating.opening import Progress, open_mirror
from twinledger.system.files.extras import missing_extra

if TYPE_CHECKING:
    from twinledger.mirror.following.iceberg_tables import LakeSettings
    from twinledger.mirror.iceberg.checking import TablesCheck

PROGRESS: Final = Progress(spinner, progress_bar)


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
def drop_lake(connection: Connection, files: Files, abandon: bool) -> Answer:
    """Deletes a stopped mirror's Iceberg tables, so that it can run without them or elsewhere.

    The mirror keeps all its samples, and writes the tables anew if it gets --lake again.
    """
    chain_id = connection.target.trusted.chain_id
    with open_mirror(files.database, chain_id) as database:
        location, advice = drop_tables(database, files.folder, chain_id, PROGRESS, abandon=abandon)
    text = f"Gave up {location}. {advice}" if advice else f"Deleted the tables in {location}."
    return Answer({"location": location, "deleted": not advice}, text)


@exampled_command("adopt-lake", example="twinledger mirror adopt-lake --profile auditor.toml")
@mirror_options
def adopt_lake(connection: Connection, files: Files) -> Answer:
    """Gives a stopped mirror its Iceberg tables back, after it was restored or copied.

    When it runs, it deletes from them what it does not have itself. Their last writer is shut out.
    """
    chain_id = connection.target.trusted.chain_id
    with open_mirror(files.database, chain_id) as database:
        location = adopt_tables(database, files.folder, chain_id)
    return Answer({"location": location}, f"{location} is this mirror's. Start the mirror.")


def parse_heights(_context: object, _option: object, text: str | None) -> range | None:
    """Reads the option --heights."""
    if text is None:
        return None
    match = re.fullmatch(r"([0-9]{1,18})-([0-9]{0,18})", text.strip())
    if match and (heights := range(int(match[1]), int(match[2] or INT_MAX - 1) + 1)):
        return heights
    raise click.BadParameter("give two ascending heights such as 0-9999, or one such as 10000-")


def check_lines(result: "TablesCheck", *, repairs: bool) -> Iterator[str]:
    """Yields the outcome of a check of the tables."""
    if result.findings:
        listed = result.findings[:FINDINGS_IN_A_TABLE_MAX]
        rows = [(finding.table, finding.key, finding.problem) for finding in listed]
        yield table_text(["TABLE", "PART", "PROBLEM"], rows)
        if repairs:
            yield "Start the mirror: it writes these parts of the lake again."
        return
    files = plural(result.files, "file is", "files are")
    compared = plural(result.compared_rows, "row agrees", "rows agree")
    yield f"In the lake, {files} as written, and {compared} with the mirror."
    yield f"It has the blocks up to {min(result.public_height, result.private_height)}."
    if result.waiting_files:
        yield f"It has yet to get {plural(result.waiting_files, 'private file')}."
    if result.uncompared_rows:
        others = plural(result.uncompared_rows, "private row")
        yield f"Checked {others} only by digest: their source has changed or is not here."


def check_error(result: "TablesCheck", *, repairs: bool) -> LedgerError | None:
    """Returns the error with which a check of the tables ends, if any."""
    if repairs:
        return None
    if result.findings:
        return LedgerError(Code.LAKE_DAMAGED, plural(len(result.findings), "finding"))
    if result.erased_files:
        return LedgerError(
            Code.MIRROR_NOT_READY,
            message=f"The lake still has erased samples in {plural(result.erased_files, 'file')}.",
            next_step="A running mirror removes them. Its status says what holds it up.",
        )
    return None


def tables_fields(status: TablesStatus) -> list[tuple[str, str]]:
    """Returns the lines of `mirror status`."""
    public = plural(status.public_samples, "sample")
    private = plural(status.private_samples, "sample")
    moved = f"{plural(status.moved_samples, 'sample')} before {time_text(status.sql_from_us)}"
    return [
        ("lake", f"{status.location}, {plural(status.files, 'file')}"),
        ("public in lake", f"{public} up to block {status.public_height}"),
        ("private in lake", f"{private} up to block {status.private_height}"),
        *([("moved from SQL", moved)] if status.sql_from_us else []),
    ]
