"""The `twinledger twin` commands that read twins."""

from collections.abc import AsyncGenerator, Collection, Mapping
from contextlib import aclosing
from dataclasses import fields
from typing import TYPE_CHECKING, Any

import click

from twinledger.cli.content.rendering import private_value_text, problem_warnings
from twinledger.cli.shell.advice import next_command
from twinledger.cli.shell.arguments import moment_of
from twinledger.cli.shell.completion import complete_twin_id, twin_argument
from twinledger.cli.shell.connection import Connection, connection_options
from twinledger.cli.shell.examples import exampled_command
from twinledger.cli.shell.options import full_option
from twinledger.cli.shell.output import (
    print_fields,
    print_json,
    print_json_line,
    print_sentence,
    print_table,
    print_warnings,
    time_text,
    wants_json,
    warnings_json,
)
from twinledger.cli.shell.rendering import differences_text, operations_text, value_text
from twinledger.cli.twins.model_values import units_of
from twinledger.client import (
    Cursor,
    Direction,
    Ledger,
    Origin,
    Section,
    Timestamp,
    Twin,
    TwinSummary,
    TwinUpdate,
)
from twinledger.core.ledger.catalogue.steps import Step
from twinledger.core.ledger.deferred import deferred
from twinledger.core.ledger.errors import Code
from twinledger.core.ledger.escapes import escape_path, name_entry, path_name
from twinledger.core.ledger.json_form import record_to_json, value_to_json
from twinledger.core.ledger.untrusted import printable
from twinledger.core.proofs.wording import phrases
from twinledger.core.proofs.wording.phrases import plural
from twinledger.core.twins.private.retention import retention_text, retentions_of

if TYPE_CHECKING:
    from twinledger.cli.twins import devices
else:
    devices = deferred("twinledger.cli.twins.devices")

at_option = click.option(
    "--at",
    callback=moment_of,
    metavar="HEIGHT|TIME",
    help="As it was at the block of this number (height), or at a time such as 2027-03-01T08:00Z"
    " or now-2h.",
)
_DEVICE_TIME = click.option(
    "--device-time",
    is_flag=True,
    help="Go by when values were observed, not by when the ledger recorded them.",
)


@exampled_command(
    example="""
twinledger twin get pump-7 --devnet D
twinledger twin get pump-7 --at now-2h --devnet D
twinledger twin get pump-7 --at 2027-03-01T08:00Z --device-time --devnet D
""",
)
@twin_argument
@at_option
@_DEVICE_TIME
@full_option
@connection_options
def get(
    twin_id: str, at: int | Timestamp | None, device_time: bool, full: bool, connection: Connection
) -> None:
    """Shows a twin: its properties, where each value came from, its relationships and series."""

    async def work(ledger: Ledger) -> tuple[Twin, dict[str, str], set[str]]:
        twin = await ledger.twins.get(twin_id, at=at, device_time=device_time)
        if wants_json():
            return twin, {}, set()
        retired = await _retired_targets(ledger, twin) if at is None else set()
        return twin, await units_of(ledger, twin), retired

    twin, units, retired = connection.run(work)
    if wants_json():
        print_json(twin)
    else:
        _print_twin(twin, units, retired, full)
        if device_time:
            click.echo(f"\nBy the devices' time, from the updates up to version {twin.version}.")
        _note_partial(twin)


@exampled_command(
    example="""
twinledger twin diff pump-7 now-2h --devnet D
twinledger twin diff pump-7 100 108 --devnet D
""",
)
@twin_argument
@click.argument("before", callback=moment_of, metavar="A")
@click.argument("after", callback=moment_of, required=False, metavar="[B]")
@_DEVICE_TIME
@full_option
@connection_options
def diff(
    twin_id: str,
    before: int | Timestamp,
    after: int | Timestamp | None,
    device_time: bool,
    full: bool,
    connection: Connection,
) -> None:
    """Shows how a twin changed from A to B, by default to now.

    Each is a block number (height), or a time such as 2027-03-01T08:00Z or now-2h.
    """
    result = connection.run(
        lambda ledger: ledger.twins.diff(twin_id, before, after, device_time=device_time)
    )
    if wants_json():
        print_json(result)
        return
    states = (result.before, result.after)
    if not device_time:  # by the devices' time a state is not that of one version
        print_sentence("{} from {} to {}".format(twin_id, *map(_state_text, states)))
    opened = [each for state in states if state for each in state.opened]
    click.echo(differences_text(result.differences, full=full, opened=opened))
    _note_partial(*states)


def _state_text(twin: Twin | None) -> str:
    if twin is None:
        return "before its creation"
    return f"version {twin.version} (height {twin.height})"


def _note_partial(*twins: Twin | None) -> None:
    if any(twin and twin.partial for twin in twins):
        click.echo("Parts that this identity may not read are left out.", err=True)


async def _retired_targets(ledger: Ledger, twin: Twin) -> set[str]:
    if not twin.relationships:
        return set()
    near = await ledger.twins.trace(twin.id, Direction.DOWNSTREAM, max_depth=1)
    return {each.id for each in near.twins if each.retired}


def _print_twin(twin: Twin, units: dict[str, str], retired: set[str], full: bool) -> None:
    print_fields(
        [
            ("twin", twin.id),
            *([("id", twin.id)] if twin.name != twin.id else []),
            ("model", twin.model or None),
            ("owner", twin.owner),
            ("version", twin.version),
            ("retired", "yes" if twin.retired else "no"),
            ("successor", twin.successor),
            ("history hash", twin.history_head.hex() or None),
            ("at height", twin.height),
        ]
    )
    _print_properties(twin, units, full)
    if twin.relationships:
        click.echo()
        _print_relationships(twin, retired, units, full)
    if twin.series:
        click.echo()
        print_table(
            ("SERIES", "SAMPLES", "EARLIEST", "LATEST", "LATEST VALUE"),
            [
                (
                    each.name,
                    each.count,
                    time_text(each.earliest_us),
                    time_text(each.latest_us),
                    value_text(each.value, full=full) + units.get(each.name, ""),
                )
                for each in twin.series
            ],
        )
    if twin.private_series:
        _print_private_series(twin, units, full)
    if twin.commands:
        devices.print_requests(twin, full)
    if count := sum(each.reference.is_file for each in twin.contents if not each.erased):
        click.echo(f"\nIt has {plural(count, 'file')}: {next_command(Step.LIST_FILES)}")
    print_warnings(problem_warnings(twin.opened))


def _print_private_series(twin: Twin, units: Mapping[str, str], full: bool) -> None:
    marks = {Code.SERIES_IS_PRIVATE: "(private)", Code.SERIES_ERASED: "(erased)"}
    rows = []
    for record, it in zip(twin.private_series, twin.private_latest, strict=True):
        text = value_text(it.value, full=full) + units.get(it.name, "")
        if it.time_us is None:
            text = marks.get(it.error.code, "(unknown)") if it.error else "(no sample)"
        text += " (with gaps)" if it.gaps else ""
        readers = ", ".join(record.latest.standing_readers)
        readers += " (until the sale)" if readers and record.current is None else ""
        kept = retention_text(retentions_of(record.bindings), phrases.time_text) or None
        rows.append((it.name, time_text(it.time_us), text, readers or None, kept))
    click.echo()
    print_table(("SERIES", "LATEST", "LATEST VALUE", "PRIVATE FOR", "KEPT"), rows)
    errors = {
        it.error.summary for it in twin.private_latest if it.error and it.error.code not in marks
    }
    print_warnings([f"A latest value is unknown. {each}" for each in sorted(errors)])


def _print_relationships(
    twin: Twin, retired: Collection[str], units: Mapping[str, str], full: bool
) -> None:
    width, rows = 3 if any(each.properties for each in twin.relationships) else 2, []
    for each in twin.relationships:
        values = ", ".join(
            f"{printable(key)}={value_text(value, full=full)}{units.get(f'{each.name}/{key}', '')}"
            for key, value in each.properties.items()
        )
        target = each.target_id + (" (retired)" if each.target_id in retired else "")
        rows.append((each.name, target, values or None)[:width])
    print_table(("RELATIONSHIP", "TARGET", "PROPERTIES")[:width], rows)


def _print_properties(twin: Twin, units: dict[str, str], full: bool) -> None:
    """Prints public and private properties in one table; readers only if there is a private one."""
    entries: list[tuple[str, str, str, Origin, str]] = [
        (each.section.value, each.path, value_text(each.value, full=full) + unit, each.origin, "")
        for each in twin.properties
        for unit in [units.get(each.path, "")]
    ]
    opened = {each.path: each for each in twin.opened}
    private = [each for each in twin.contents if not each.reference.is_file]
    for content in private:
        section, _, path = content.path.partition("/")
        if content.erasure and content.erased:
            entries.append((section, path, "(erased)", content.erasure, ""))
        else:
            text = private_value_text(opened.get(content.path), full=full, unit=units.get(path, ""))
            entries.append((section, path, text, content.origin, ", ".join(content.readers)))
    if not entries:
        return
    if private:
        entries.sort(key=lambda entry: (entry[0] != Section.REPORTED.value, entry[1]))
    columns = ("PROPERTY", "SIDE", "VALUE", "BY", "OBSERVED", "BLOCK TIME", "PRIVATE FOR")
    rows = [
        (
            path,
            section,
            text,
            ",".join(origin.authors),
            time_text(origin.observed_at_us),
            time_text(origin.block_time_us),
            readers or None,
        )
        for section, path, text, origin, readers in entries
    ]
    width = len(columns) - (not private)
    click.echo()
    print_table(columns[:width], [row[:width] for row in rows])


@exampled_command("list", example="twinledger twin list --prefix pump- --devnet D")
@click.option("--prefix", default="", help="Only twins whose names begin with this.")
@click.option("--owner", default="", help="Only twins of this member.")
@click.option("--model", default="", help="Only twins of this model: its id, short name or label.")
@click.option(
    "--subtypes",
    is_flag=True,
    help="Also those of its subtypes and later versions.",
)
@click.option("--active", is_flag=True, help="Leave retired twins out.")
@click.option(
    "--show",
    metavar="PATH",
    help="Add a column with this reported property, also a private one that you may read.",
)
@connection_options
def list_twins(active: bool, show: str | None, connection: Connection, **filters: Any) -> None:
    """Lists twins in the order of their ids."""
    path = None if show is None else escape_path(show)

    async def rows(ledger: Ledger) -> AsyncGenerator[tuple[TwinSummary, list[Any]]]:
        listing = ledger.twins.summaries if path is None else ledger.twins.list
        async with aclosing(listing(only_active=active, **filters)) as twins:
            async for twin in twins:
                summary = TwinSummary(*(getattr(twin, each.name) for each in fields(TwinSummary)))
                yield summary, [twin.reported.get(path or "")] if isinstance(twin, Twin) else []

    twins = connection.collect(rows)
    if wants_json():
        entries = [
            record_to_json(twin, without=("height",), **name_entry(twin.id))
            | {"value": value_to_json(each) for each in values}  # noqa: B035 - one at most
            for twin, values in twins
        ]
        print_json({"twins": entries, **warnings_json([])})
        return
    print_table(
        ("TWIN", "OWNER", "VERSION", "STATE", "MODEL", *([] if show is None else [show])),
        [
            (
                twin.id,
                twin.owner,
                twin.version,
                "retired" if twin.retired else "-",
                twin.model,
                *("-" if it is None else value_text(it, full=True) for it in values),
            )
            for twin, values in twins
        ],
    )


@exampled_command(example="twinledger twin history pump-7 --devnet D")
@twin_argument
@click.option(
    "--after-version",
    type=click.IntRange(min=0),
    default=0,
    help="Only updates after this version.",
)
@full_option
@connection_options
def history(twin_id: str, after_version: int, full: bool, connection: Connection) -> None:
    """Shows every update of a twin, oldest first, with its authors and times."""
    updates = connection.collect(
        lambda ledger: ledger.twins.history(twin_id, after_version=after_version)
    )
    if wants_json():
        print_json({"twin": twin_id, "updates": updates})
        return
    print_table(
        ("VERSION", "POSITION", "BLOCK TIME", "OBSERVED", "BY", "OPERATION"),
        [_row(update, full) for update in updates],
    )


def _row(update: TwinUpdate, full: bool) -> tuple[Any, ...]:
    origin = update.origin
    return (
        update.version,
        Cursor(origin.height, origin.index),
        time_text(origin.block_time_us or None),  # a proven read has none for a withheld update
        time_text(origin.observed_at_us),
        _authors(update),
        _summary(update, full),
    )


def _authors(update: TwinUpdate) -> str:
    if update.approval is None or not update.origin.authors:
        return ",".join(update.origin.authors)
    asker, *approvers = update.origin.authors
    return f"{asker}, with {','.join(approvers)} by approval {update.approval}"


def _summary(update: TwinUpdate, full: bool) -> str:
    if (opened := update.opened) and not opened.reference.is_file:
        path = printable(path_name(opened.path)).replace("/", ":", 1).removeprefix("reported:")
        mark = "" if opened.error else " (private)"
        return f"update {path}={private_value_text(opened, full=full)}{mark}"
    partly = update.withheld and update.kind
    return operations_text([update.operation], full=full) + (" (partly withheld)" if partly else "")


@exampled_command(example="twinledger twin trace pump-7 --direction downstream --devnet D")
@twin_argument
@click.option(
    "--direction",
    type=click.Choice([each.value for each in Direction]),
    default=Direction.DOWNSTREAM.value,
    show_default=True,
    help="Downstream follows relationships from source to target, upstream in reverse.",
)
@click.option(
    "--depth",
    type=click.IntRange(1, 1000),
    default=10,
    show_default=True,
    help="Follow at most this many relationships in a row.",
)
@click.option("--name", "names", multiple=True, help="Follow only relationships of this name.")
@connection_options
def trace(
    twin_id: str, direction: str, depth: int, names: tuple[str, ...], connection: Connection
) -> None:
    """Follows a twin's relationships and shows the twins reached, nearest first.

    Each is proven, and there are at most 1,000. For more, and for impact, paths, cycles and parts
    lists, ask a mirror (docs/graphs.md). `twin prove --trace` proves that none is left out.
    """
    result = connection.run(
        lambda ledger: ledger.twins.trace(
            twin_id, Direction(direction), max_depth=depth, names=names
        )
    )
    if wants_json():
        print_json(result)
        return
    for twin in result.twins:
        model = f"  ({twin.model})" if twin.model else ""
        name = printable(twin.name)
        click.echo("  " * twin.depth + name + model + ("  retired" if twin.retired else ""))
    if result.truncated:
        click.echo(
            "... and maybe more: beyond --depth or 1,000 twins, or not certified yet", err=True
        )


@exampled_command(
    example="""
twinledger twin watch pump-7 --devnet D
twinledger twin watch --prefix pump- --after 12:0 --limit 100 --json --devnet D
""",
)
@click.argument("twin_ids", nargs=-1, metavar="[TWIN]...", shell_complete=complete_twin_id)
@click.option("--prefix", default="", help="Only twins whose names begin with this.")
@click.option(
    "--after",
    metavar="HEIGHT:INDEX",
    help="Begin after this position (an update's cursor) instead of now.",
)
@click.option("--limit", type=click.IntRange(min=1), help="Stop after this many updates.")
@full_option
@connection_options
def watch(
    twin_ids: tuple[str, ...],
    prefix: str,
    after: str | None,
    limit: int | None,
    full: bool,
    connection: Connection,
) -> None:
    """Shows updates as they happen, until Ctrl-C; none is missed if a node fails.

    With --json it prints one object a line. To resume later, give the last one's `cursor` to
    --after.
    """
    cursor = Cursor.parse(after) if after else None

    async def work(ledger: Ledger) -> None:
        count = 0
        async with aclosing(ledger.watch(*twin_ids, prefix=prefix, after=cursor)) as updates:
            async for update in updates:
                _print_update(update, full)
                count += 1
                if count == limit:
                    return

    connection.run(work)


def _print_update(update: TwinUpdate, full: bool) -> None:
    if wants_json():
        print_json_line(update)
        return
    authors = _authors(update)
    summary = _summary(update, full)
    name = printable(update.twin_name)
    version = "private" if update.is_private else f"v{update.version}"
    if kinds := sorted({gap.kind for each in update.gaps.values() for gap in each}):
        summary += printable(f" ({' and '.join(kinds)}: {', '.join(map(path_name, update.gaps))})")
    click.echo(f"{update.cursor}  {name}  {version}  {authors}  {summary}")
