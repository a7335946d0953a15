"""The `twinledger twin` commands that read twins."""

from collections.abc import AsyncGenerator, Collection, Iterator, Mapping, Sequence
from contextlib import aclosing
from dataclasses import fields
from functools import partial
from typing import TYPE_CHECKING, Any, Final, NamedTuple

import click

from twinledger.cli.content.rendering import private_value_text, problem_warnings
from twinledger.cli.shell.advice import next_command
from twinledger.cli.shell.answers import (
    Answer,
    for_people,
    for_programs,
    show,
)
from twinledger.cli.shell.arguments import moment_of
from twinledger.cli.shell.completion import complete_twin_id, twin_argument
from twinledger.cli.shell.connection import Connection, connection_options
from twinledger.cli.shell.examples import exampled_command
from twinledger.cli.shell.options import full_option
from twinledger.cli.shell.output import (
    fields_text,
    sentence,
    table_text,
    time_text,
    warning_lines,
)
from twinledger.cli.shell.rendering import differences_text, operations_text, value_text
from twinledger.client import (
    Cursor,
    Direction,
    Ledger,
    Origin,
    Section,
    Timestamp,
    Trace,
    Twin,
    TwinDiff,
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

_SERIES_MARKS: Final = {Code.SERIES_IS_PRIVATE: "(private)", Code.SERIES_ERASED: "(erased)"}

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
) -> Answer:
    """Shows a twin: its properties, where each value came from, its relationships and series."""

    async def work(ledger: Ledger) -> Answer:
        twin = await ledger.twins.get(twin_id, at=at, device_time=device_time)
        retired = set[str]()
        if at is None:
            retired = await for_people(partial(_retired_targets, ledger, twin), retired)
        units = await for_people(partial(ledger.twins.units, twin), dict[str, str]())
        suffixes = {path: f" {unit}" for path, unit in units.items()}
        lines = _twin_lines(twin, suffixes, retired, full=full, by_device_time=device_time)
        return Answer(twin, lines, remarks=_twin_remarks(twin), is_bare=True)

    return connection.run(work)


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
) -> Answer:
    """Shows how a twin changed from A to B, by default to now.

    Each is a block number (height), or a time such as 2027-03-01T08:00Z or now-2h.
    """
    result = connection.run(
        lambda ledger: ledger.twins.diff(twin_id, before, after, device_time=device_time)
    )
    lines = _diff_lines(result, full=full, by_device_time=device_time)
    return Answer(result, lines, remarks=_partial_note(result.before, result.after), is_bare=True)


def _diff_lines(result: TwinDiff, *, full: bool, by_device_time: bool) -> Iterator[str]:
    before, after = result.before, result.after
    if not by_device_time:  # by the devices' time a state is not that of one version
        yield sentence(f"{result.twin_id} from {_state_text(before)} to {_state_text(after)}")
    opened = [content for state in (before, after) if state for content in state.opened]
    yield differences_text(result.differences, full=full, opened=opened)


def _state_text(twin: Twin | None) -> str:
    if twin is None:
        return "before its creation"
    return f"version {twin.version} (height {twin.height})"


def _partial_note(*twins: Twin | None) -> Iterator[str]:
    if any(twin and twin.partial for twin in twins):
        yield "Parts that this identity may not read are left out."


async def _retired_targets(ledger: Ledger, twin: Twin) -> set[str]:
    if not twin.relationships:
        return set()
    near = await ledger.twins.trace(twin.id, Direction.DOWNSTREAM, max_depth=1)
    return {target.id for target in near.twins if target.retired}


def _twin_lines(
    twin: Twin,
    units: Mapping[str, str],
    retired: Collection[str],
    *,
    full: bool,
    by_device_time: bool,
) -> Iterator[str]:
    """Yields a twin's fields and a table for each kind of its parts. `units` follow the values."""
    yield fields_text(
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
    if properties := _properties_table(twin, units, full):
        yield f"\n{properties}"
    if twin.relationships:
        yield f"\n{_relationships_table(twin, retired, units, full)}"
    if twin.series:
        yield f"\n{_series_table(twin, units, full)}"
    if twin.private_series:
        yield f"\n{_private_series_table(twin, units, full)}"
    if twin.commands:
        yield f"\n{devices.requests_table(twin, full)}"
    if count := sum(content.reference.is_file for content in twin.contents if not content.erased):
        yield f"\nIt has {plural(count, 'file')}: {next_command(Step.LIST_FILES)}"
    if by_device_time:
        yield f"\nBy the devices' time, from the updates up to version {twin.version}."


def _twin_remarks(twin: Twin) -> Iterator[str]:
    """Yields why values are missing. JSON has that beside each value."""
    errors = [latest.error for latest in twin.private_latest if latest.error]
    summaries = sorted({error.summary for error in errors if error.code not in _SERIES_MARKS})
    yield from warning_lines(f"A latest value is unknown. {summary}" for summary in summaries)
    yield from warning_lines(problem_warnings(twin.opened))
    yield from _partial_note(twin)


def _series_table(twin: Twin, units: Mapping[str, str], full: bool) -> str:
    rows = [
        (
            series.name,
            series.count,
            time_text(series.earliest_us),
            time_text(series.latest_us),
            value_text(series.value, full=full) + units.get(series.name, ""),
        )
        for series in twin.series
    ]
    return table_text(("SERIES", "SAMPLES", "EARLIEST", "LATEST", "LATEST VALUE"), rows)


def _private_series_table(twin: Twin, units: Mapping[str, str], full: bool) -> str:
    rows = []
    for record, latest in zip(twin.private_series, twin.private_latest, strict=True):
        if latest.time_us is not None:
            text = value_text(latest.value, full=full) + units.get(latest.name, "")
        elif latest.error:
            text = _SERIES_MARKS.get(latest.error.code, "(unknown)")
        else:
            text = "(no sample)"
        if latest.gaps:
            text += " (with gaps)"
        readers = ", ".join(record.latest.standing_readers)
        if readers and record.current is None:
            readers += " (until the sale)"
        kept = retention_text(retentions_of(record.bindings), phrases.time_text)
        rows.append((latest.name, time_text(latest.time_us), text, readers or None, kept or None))
    return table_text(("SERIES", "LATEST", "LATEST VALUE", "PRIVATE FOR", "KEPT"), rows)


def _relationships_table(
    twin: Twin, retired: Collection[str], units: Mapping[str, str], full: bool
) -> str:
    width = 3 if any(link.properties for link in twin.relationships) else 2
    rows = []
    for link in twin.relationships:
        values = ", ".join(
            f"{printable(key)}={value_text(value, full=full)}{units.get(f'{link.name}/{key}', '')}"
            for key, value in link.properties.items()
        )
        target = link.target_id + (" (retired)" if link.target_id in retired else "")
        rows.append((link.name, target, values or None)[:width])
    return table_text(("RELATIONSHIP", "TARGET", "PROPERTIES")[:width], rows)


class _PropertyEntry(NamedTuple):
    section: str
    path: str
    text: str
    origin: Origin
    readers: str


def _properties_table(twin: Twin, units: Mapping[str, str], full: bool) -> str:
    """Returns one table of public and private properties; an empty text if there are none."""
    entries: list[_PropertyEntry] = []
    for public in twin.properties:
        text = value_text(public.value, full=full) + units.get(public.path, "")
        entries.append(_PropertyEntry(public.section.value, public.path, text, public.origin, ""))
    opened = {content.path: content for content in twin.opened}
    private = [content for content in twin.contents if not content.reference.is_file]
    for content in private:
        section, _, path = content.path.partition("/")
        if content.erasure and content.erased:
            entries.append(_PropertyEntry(section, path, "(erased)", content.erasure, ""))
        else:
            text = private_value_text(opened.get(content.path), full=full, unit=units.get(path, ""))
            entries.append(
                _PropertyEntry(section, path, text, content.origin, ", ".join(content.readers))
            )
    if not entries:
        return ""
    if private:
        entries.sort(key=lambda entry: (entry.section != Section.REPORTED.value, entry.path))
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
    width = len(columns) if private else len(columns) - 1
    return table_text(columns[:width], [row[:width] for row in rows])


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
    "column",
    metavar="PATH",
    help="Add a column with this reported property, also a private one that you may read.",
)
@connection_options
def list_twins(active: bool, column: str | None, connection: Connection, **filters: Any) -> Answer:
    """Lists twins in the order of their ids."""
    path = None if column is None else escape_path(column)

    async def rows(ledger: Ledger) -> AsyncGenerator[tuple[TwinSummary, list[Any]]]:
        listing = ledger.twins.summaries if path is None else ledger.twins.list
        async with aclosing(listing(only_active=active, **filters)) as twins:
            async for twin in twins:
                summary = TwinSummary(*(getattr(twin, part.name) for part in fields(TwinSummary)))
                yield summary, [twin.reported.get(path or "")] if isinstance(twin, Twin) else []

    twins = connection.collect(rows)
    entries = for_programs(lambda: [_list_json(*row) for row in twins])
    return Answer({"twins": entries}, _list_lines(twins, column))


def _list_json(twin: TwinSummary, values: Sequence[Any]) -> dict[str, Any]:
    entry: dict[str, Any] = record_to_json(twin, without=("height",), **name_entry(twin.id))
    return entry | {"value": value_to_json(values[0])} if values else entry


def _list_lines(
    twins: Sequence[tuple[TwinSummary, list[Any]]], column: str | None
) -> Iterator[str]:
    columns = ("TWIN", "OWNER", "VERSION", "STATE", "MODEL", *([] if column is None else [column]))
    rows = [
        (
            twin.id,
            twin.owner,
            twin.version,
            "retired" if twin.retired else "-",
            twin.model,
            *("-" if value is None else value_text(value, full=True) for value in values),
        )
        for twin, values in twins
    ]
    yield table_text(columns, rows)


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
def history(twin_id: str, after_version: int, full: bool, connection: Connection) -> Answer:
    """Shows every update of a twin, oldest first, with its authors and times."""
    updates = connection.collect(
        lambda ledger: ledger.twins.history(twin_id, after_version=after_version)
    )
    record = {"twin": twin_id, "updates": updates}
    return Answer(record, _history_lines(updates, full), is_bare=True)


def _history_lines(updates: Sequence[TwinUpdate], full: bool) -> Iterator[str]:
    columns = ("VERSION", "POSITION", "BLOCK TIME", "OBSERVED", "BY", "OPERATION")
    yield table_text(columns, [_row(update, full) for update in updates])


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
    type=click.Choice([choice.value for choice in Direction]),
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
) -> Answer:
    """Follows a twin's relationships and shows the twins reached, nearest first.

    Each is proven, and there are at most 1,000. For more, and for impact, paths, cycles and parts
    lists, ask a mirror (docs/graphs.md). `twin prove --trace` proves that none is left out.
    """
    result = connection.run(
        lambda ledger: ledger.twins.trace(
            twin_id, Direction(direction), max_depth=depth, names=names
        )
    )
    remarks = []
    if result.truncated:
        remarks.append("... and maybe more: beyond --depth or 1,000 twins, or not certified yet")
    return Answer(result, _trace_lines(result), remarks=remarks, is_bare=True)


def _trace_lines(result: Trace) -> Iterator[str]:
    for twin in result.twins:
        model = f"  ({twin.model})" if twin.model else ""
        state = "  retired" if twin.retired else ""
        yield "  " * twin.depth + printable(twin.name) + model + state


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
                show(Answer(update, _update_lines(update, full), is_bare=True), one_line=True)
                count += 1
                if count == limit:
                    return

    connection.run(work)


def _update_lines(update: TwinUpdate, full: bool) -> Iterator[str]:
    summary = _summary(update, full)
    name = printable(update.twin_name)
    version = "private" if update.is_private else f"v{update.version}"
    if kinds := sorted({gap.kind for gaps in update.gaps.values() for gap in gaps}):
        summary += printable(f" ({' and '.join(kinds)}: {', '.join(map(path_name, update.gaps))})")
    yield f"{update.cursor}  {name}  {version}  {_authors(update)}  {summary}"
