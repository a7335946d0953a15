"""How records look in a notebook: a table for one record, and a line for each in a list.

A function turns a record into a `Panel`, and `displays` gives its class IPython's two methods.
Only `Panel` writes HTML, so all text is escaped and bounded there. Notebooks are saved and passed
on, so a panel names a private property but never has its value. `repr` stays as it is.
"""

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from itertools import islice
from typing import Any, Final, TypeAlias

from twinledger.client.records.differences import DifferenceKind, TwinDiff
from twinledger.client.records.receipts import TransactionReceipt
from twinledger.client.records.twins import Trace, Twin, TwinSummary, TwinUpdate
from twinledger.client.samples import Samples
from twinledger.core.ledger.canonical import Timestamp
from twinledger.core.ledger.errors import LedgerError
from twinledger.core.ledger.escapes import path_name, relationship_name, twin_name
from twinledger.core.ledger.frozen import frozen
from twinledger.core.ledger.untrusted import printable
from twinledger.core.proofs.wording.phrases import plural
from twinledger.core.twins.records import Action, Origin
from twinledger.core.twins.series.range_totals import Totals

Row: TypeAlias = Sequence[str]

_ROWS_MAX: Final = 30
_CELL_LENGTH_MAX: Final = 120
_LINE_LENGTH_MAX: Final = 240
_TITLE_LENGTH_MAX: Final = 1000
_LEFT: Final = 'style="text-align:left"'
_CELL: Final = 'style="text-align:left;padding:2px 8px;overflow-wrap:break-word"'


@frozen
class Panel:
    """A record's title and table, as plain text. The first two cells of a row make its short form.

    Attributes:
        count: The number of all rows, if `rows` makes them only as they are needed.
    """

    title: str
    columns: Row = ()
    rows: Iterable[Row] = ()
    count: int | None = None

    def html(self) -> str:
        """Returns the title and the first rows. Notebooks typeset no dollar signs in `code`."""
        from html import escape  # noqa: PLC0415 - slow to import

        rows, more = self._first_rows()
        lines = [f"<p {_LEFT}>{_html(self.title, _TITLE_LENGTH_MAX)}</p>"]
        if rows:
            head = "".join(f"<th {_CELL}>{escape(column)}</th>" for column in self.columns)
            cells = ("".join(f"<td {_CELL}>{_html(cell)}</td>" for cell in row) for row in rows)
            body = "".join(f"<tr>{cell}</tr>" for cell in cells)
            lines.append(f"<table><thead><tr>{head}</tr></thead><tbody>{body}</tbody></table>")
        if more:
            lines.append(f"<p {_LEFT}>and {more:,} more</p>")
        return f"<div>{''.join(lines)}</div>"

    def line(self) -> str:
        """Returns the title and as many rows as fit a short line."""
        rows, more = self._first_rows()
        labels = [" ".join(filter(None, row[:2])) for row in rows]
        if more:
            labels.append("...")
        items = ", ".join(labels)
        text = f"{self.title}: {items}" if items else self.title
        return f"<{printable(text, _LINE_LENGTH_MAX if items else _TITLE_LENGTH_MAX)}>"

    def _first_rows(self) -> tuple[list[Row], int]:
        rows = [*islice(self.rows, None if self.count is None else _ROWS_MAX)]
        return rows[:_ROWS_MAX], max(0, (self.count or len(rows)) - _ROWS_MAX)


def _html(text: str, length_max: int = _CELL_LENGTH_MAX) -> str:
    from html import escape  # noqa: PLC0415 - slow to import

    style = "font:inherit;color:inherit;background:none;padding:0;white-space:pre-wrap"
    return f'<code style="{style}">{escape(printable(text, length_max))}</code>'


def displays[Record](kind: type[Record], panel_of: Callable[[Record], Panel]) -> None:
    """Makes a class use a panel. IPython prefers a class's own `repr` to an inherited method."""

    def html(record: Record) -> str:
        return panel_of(record).html()

    def pretty(record: Record, printer: Any, _cycle: bool) -> None:
        printer.text(panel_of(record).line())

    for name, method in (("_repr_html_", html), ("_repr_pretty_", pretty)):
        setattr(kind, name, method)


def install() -> None:
    """Gives the records their panels. Some classes are the core's, which knows no notebooks."""
    displays(TwinSummary, lambda twin: Panel(_twin_title(twin)))
    displays(Twin, twin_panel)
    displays(TwinUpdate, _update_panel)
    displays(TwinDiff, _diff_panel)
    displays(Trace, _trace_panel)
    displays(TransactionReceipt, _receipt_panel)
    displays(Samples, _samples_panel)
    displays(Totals, _totals_panel)
    displays(LedgerError, lambda error: Panel(str(error)))


def _time(time_us: int) -> str:
    time = Timestamp(time_us)
    return time.isoformat() if time.in_calendar() else f"{time_us} microseconds"


def _value(value: object) -> str:
    """Returns a value as Python writes it, but with readable times and bytes."""
    if isinstance(value, bytes):
        return f"0x{value[:_CELL_LENGTH_MAX].hex()}"
    if isinstance(value, Timestamp):
        return _time(value.us)
    if isinstance(value, list):
        return f"[{', '.join(map(_value, value[:_CELL_LENGTH_MAX]))}]"
    if isinstance(value, Mapping):
        entries = islice(value.items(), _CELL_LENGTH_MAX)
        return f"{{{', '.join(f'{key!r}: {_value(item)}' for key, item in entries)}}}"
    return repr(value)


def _origin(origin: Origin) -> tuple[str, str]:
    return ", ".join(origin.authors), _time(origin.block_time_us // 10**6 * 10**6)


def _twin_title(twin: TwinSummary) -> str:
    model = f" ({twin.model})" if twin.model else ""
    retired = ", retired" if twin.retired else ""
    return f"Twin {twin.name}{model} of {twin.owner}, version {twin.version}{retired}"


def twin_panel(twin: Twin) -> Panel:
    """Returns a twin's properties, private paths, series and relationships."""
    title = _twin_title(twin) + (", in part hidden" if twin.partial else "")
    return Panel(title, ("part", "value", "by", "block time"), _twin_rows(twin))


def _twin_rows(twin: Twin) -> Iterator[Row]:
    for prop in sorted(twin.properties, key=lambda prop: prop.section != "reported"):
        yield _key(f"{prop.section}/{prop.path}"), _value(prop.value), *_origin(prop.origin)
    for content in twin.contents:
        state = "(erased)" if content.erased else "(private)"
        yield _key(content.path), state, *_origin(content.erasure or content.origin)
    for series in twin.series:
        latest = f"{_value(series.value)} (latest of {series.count:,})"
        yield _key(f"telemetry/{series.name}"), latest, *_origin(series.origin)
    for private in twin.private_series:
        state = "(erased)" if private.latest.erased else "(private)"
        yield _key(f"telemetry/{private.name}"), state, *_origin(private.origin)
    for link in twin.relationships:
        properties = f" {_value(link.properties)}" if link.properties else ""
        target = f"-> {twin_name(link.target_id)}{properties}"
        yield relationship_name(link.name), target, *_origin(link.origin)


def _key(key: str) -> str:
    return path_name(key.removeprefix("reported/"))


def _update_panel(update: TwinUpdate) -> Panel:
    title = f"{update.twin_name} version {update.version}"
    if update.kind is None:
        return Panel(f"{title}, withheld")
    authors, time = _origin(update.origin)
    title += f", {update.kind} by {authors} at {time}"
    title += ", in part withheld" if update.withheld else ""
    return Panel(title, ("part", "change"), _update_rows(update))


def _update_rows(update: TwinUpdate) -> Iterator[Row]:
    if update.kind == "put_content":  # its `changes` would have the private value
        yield _key(update.operation.put_content.path), "(private)"
        return
    for changed in update.changes:
        sign = "+=" if changed.action is Action.INCREMENT else "="
        change = "deleted" if changed.action is Action.DELETE else f"{sign} {_value(changed.value)}"
        yield _key(f"{changed.section}/{changed.path}"), change
    for name, samples in update.samples.items():
        yield _key(f"telemetry/{name}"), plural(len(samples), "sample")
    if update.kind in ("relate", "unrelate"):
        link = getattr(update.operation, update.kind)
        yield relationship_name(link.name), f"-> {twin_name(link.target_id)}"


def _diff_panel(diff: TwinDiff) -> Panel:
    def rows() -> Iterator[Row]:
        for difference in diff.differences:
            before = "" if difference.kind is DifferenceKind.ADDED else _value(difference.before)
            after = "" if difference.kind is DifferenceKind.REMOVED else _value(difference.after)
            yield _key(difference.key), difference.kind, before, after

    count = len(diff.differences)
    title = f"{plural(count, 'difference')} of {twin_name(diff.twin_id)}"
    return Panel(title, ("part", "change", "before", "after"), rows(), count)


def _trace_panel(trace: Trace) -> Panel:
    title = f"Trace of {plural(len(trace.twins), 'twin')}{', truncated' if trace.truncated else ''}"
    rows = (
        (twin.name, f"at depth {twin.depth}{', retired' if twin.retired else ''}", twin.model)
        for twin in trace.twins
    )
    return Panel(title, ("twin", "distance", "model"), rows, len(trace.twins))


def _receipt_panel(receipt: TransactionReceipt) -> Panel:
    title = f"{receipt.outcome} in block {receipt.height}, transaction "
    title += ", ".join(filter(None, (receipt.transaction_id.hex(), receipt.code, receipt.detail)))
    rows = (
        (
            event.kind,
            f"{twin_name(event.subject)} version {event.version}"
            if event.version
            else event.subject,
        )
        for event in receipt.events
    )
    return Panel(title, ("event", "subject"), rows, len(receipt.events))


def _samples_panel(samples: Samples) -> Panel:
    title = plural(len(samples), "sample")
    if samples.times_us:
        title += f" from {_time(min(samples.times_us))} to {_time(max(samples.times_us))}"
    rows = ((_time(time_us), _value(value)) for time_us, value in samples)
    return Panel(title, ("time", "value"), rows, len(samples))


def _totals_panel(totals: Totals) -> Panel:
    names = ["count", *(("min", "max", "mean", "sum") if totals.numbers else ())]
    names += ["corrections"] if totals.corrections else []
    title = f"Totals from {_time(totals.from_us)} to {_time(totals.to_us)}"
    return Panel(
        title, ("total", "value"), [(name, _value(getattr(totals, name))) for name in names]
    )
