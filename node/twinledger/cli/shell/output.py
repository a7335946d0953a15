"""Prints the output of commands: JSON for programs, plain lines and tables for people."""

import json
import sys
import time
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import AbstractContextManager, contextmanager, nullcontext
from typing import Any, Final

import click

from twinledger.cli.shell.advice import complete_commands
from twinledger.core.inputs.findings import Finding, Weight, reported
from twinledger.core.ledger.escapes import path_name, relationship_name, with_own_names
from twinledger.core.ledger.json_form import to_json
from twinledger.core.ledger.untrusted import legible_quote, printable
from twinledger.core.proofs.wording import phrases
from twinledger.system.warning import redirected

COLUMN_WIDTH_MAX: Final = 80
_JSON: Final = "twinledger.cli.json"
_EXPLAIN: Final = "twinledger.cli.explain"
_ABRIDGED: Final = "twinledger.cli.abridged"
_WARNINGS: Final = "twinledger.cli.warnings"
_SECONDARY: Final = "twinledger.cli.secondary"
_WARNINGS_MAX: Final = 1000
_FACTS: Final = frozenset(
    {"FLEET_RULE_ENDS", "FLEET_RULE_STARTS", "POLICY_STAYS", "RULE_IS_IDLE", "RULE_STARTS"}
)
"""The codes of findings that concern this case, but ask for no action."""
_OWN_NAMES: Final[dict[str, Callable[[str], str]]] = {
    **dict.fromkeys(("TWIN", "SUCCESSOR", "TARGET", "PART", "BECAUSE"), with_own_names),
    **dict.fromkeys(("PROPERTY", "SERIES", "COMMAND", "FILE", "NAME"), path_name),
    "RELATIONSHIP": relationship_name,
}
"""The columns and fields that hold names, which people see as they typed them."""


def use_json() -> None:
    """Makes the running command print JSON, also for errors."""
    click.get_current_context().meta[_JSON] = True


def wants_json() -> bool:
    """Returns whether the running command was given `--json`."""
    return _JSON in click.get_current_context().meta


@contextmanager
def explanations(*, wanted: bool) -> Iterator[None]:
    """Runs a command with or without `--explain`; says at its end if that would have added text."""
    meta = click.get_current_context().meta
    meta[_EXPLAIN] = wanted
    try:
        yield
    finally:
        if meta.pop(_ABRIDGED, False) and not wants_json():
            click.echo("(--explain says more)", err=True)


def explains() -> bool:
    """Returns whether to print a general caveat or a detail. Ask only if there is one to print."""
    meta = click.get_current_context().meta
    meta[_ABRIDGED] = not meta.get(_EXPLAIN)
    return not meta[_ABRIDGED]


def note_lines(*notes: str) -> Iterator[str]:
    """Yields general caveats and details, but only with `--explain`."""
    if notes and explains():
        yield sentence("\n".join(notes))


def print_json(content: Any) -> None:
    """Prints records, messages or plain data as one JSON document (docs/json.md)."""
    _print_document(content, indent=2)


def print_json_line(content: Any) -> None:
    """Prints like `print_json` on a single line, for commands that print many documents."""
    _print_document(content, indent=None)


def json_text(content: Any, indent: int | None = 2) -> str:
    """Returns records, messages or plain data as the text of one JSON document."""
    return json.dumps(to_json(content), indent=indent, allow_nan=False)


def _print_document(content: Any, indent: int | None) -> None:
    click.echo(json_text(content, indent))
    if (ctx := click.get_current_context(silent=True)) and _WARNINGS in ctx.meta:
        ctx.meta[_WARNINGS].unprinted.clear()


def fields_text(fields: Iterable[tuple[str, Any]]) -> str:
    """Returns one name and its value per line."""
    rows = [
        (name, "-" if value is None else _field_text(name, str(value))) for name, value in fields
    ]
    width = max(len(name) for name, _ in rows)
    return "\n".join(f"{name:<{width}}  {value}" for name, value in rows)


def _field_text(name: str, text: str) -> str:
    own = _OWN_NAMES.get(name.upper())
    return text if own is None or own(text) == text else printable(own(text))


def sentence(text: str) -> str:
    """Returns a text with own names in quotes, where they cannot pass for this program's words."""
    return with_own_names(text, legible_quote)


def print_sentence(text: str, *, err: bool = False) -> None:
    """Prints the text of `sentence`."""
    click.echo(sentence(text), err=err)


def table_text(columns: Sequence[str], rows: Iterable[Sequence[Any]]) -> str:
    """Returns a table with one line per row, as plain text that can be copied and pasted.

    A cell wider than `COLUMN_WIDTH_MAX` is printed whole, and shifts only the rest of its own row.
    """
    forms = [_OWN_NAMES.get(column, str) for column in columns]
    cells = [
        [
            "-" if cell is None else printable(own(str(cell)))
            for own, cell in zip(forms, row, strict=True)
        ]
        for row in rows
    ]
    table = [list(columns), *cells]
    widths = [
        max(len(cell) for cell in column if len(cell) <= COLUMN_WIDTH_MAX)
        for column in zip(*table, strict=True)
    ]
    return "\n".join("  ".join(map(str.ljust, row, widths, strict=False)).rstrip() for row in table)


class _SdkWarnings:
    """The warnings that the SDK gives during one command. Each text counts once.

    People get them at once. With `--json` they wait for the next object that has `warnings`.
    """

    def __init__(self, meta: dict[str, Any]) -> None:
        self._meta = meta
        self.unprinted: list[str] = []
        self._seen: set[str] = set()
        self.waiting: list[str] = []

    def add(self, text: Finding) -> None:
        if text in self._seen:
            return
        if len(self._seen) >= _WARNINGS_MAX:
            self._seen.clear()
        self._seen.add(text)
        shown = Finding(text.code, complete_commands(text), text.weight, **text.fields)
        self.waiting.append(shown)
        if _JSON not in self._meta or len(self.waiting) >= _WARNINGS_MAX:
            self.print()

    def take(self) -> list[str]:
        taken = self.waiting
        self.waiting = []
        self.unprinted = taken[:] or self.unprinted
        return taken

    def print(self) -> None:
        waiting = self.waiting
        self.waiting = []
        print_warnings(waiting)


@contextmanager
def sdk_warnings_printed() -> Iterator[None]:
    """Prints the SDK's warnings during a command, and at its end those that no JSON has taken."""
    meta = click.get_current_context().meta
    meta[_WARNINGS] = warnings = _SdkWarnings(meta)
    try:
        with redirected(warnings.add):
            yield
    finally:
        warnings.print()


def repeat_warnings() -> None:
    """Has the warnings of a JSON object that could not be printed wait again."""
    warnings = click.get_current_context().meta[_WARNINGS]
    warnings.waiting[:0] = warnings.unprinted


def leave_to_explain(is_secondary: Callable[[Finding], bool]) -> None:
    """Holds back the findings that the command states in its own words, or that concern others."""
    click.get_current_context().meta.setdefault(_SECONDARY, []).append(is_secondary)


def print_warnings(warnings: Iterable[str]) -> None:
    """Prints findings on standard error."""
    for line in warning_lines(warnings):
        click.echo(line, err=True)


def warning_lines(warnings: Iterable[str]) -> Iterator[str]:
    """Yields a line for each finding. One that asks for no action is labelled as a note."""
    meta = ctx.meta if (ctx := click.get_current_context(silent=True)) else {}
    for warning in warnings:
        label = "Warning"
        if isinstance(warning, Finding) and _JSON not in meta:
            is_secondary = any(test(warning) for test in meta.get(_SECONDARY, ()))
            if is_secondary and not explains():
                continue
            is_fact = warning.code in _FACTS or warning.fields.get("cause") == "transfer"
            if is_secondary or is_fact or warning.weight is Weight.NOTE:
                label = "Note"
        yield sentence(f"{label}: {warning}")


def warnings_json(warnings: Sequence[str]) -> dict[str, Any]:
    """Returns the entries that warnings add to a JSON object; none if there are no warnings.

    It includes those that the SDK has given since the previous call.
    """
    of_sdk = click.get_current_context().meta.get(_WARNINGS)
    texts = [*dict.fromkeys([*(of_sdk.take() if of_sdk else ()), *warnings])]
    return {key: to_json(items) for key, items in reported(texts).items() if items}


def confirm(question: str, outcome: str) -> None:
    """Asks once on standard error, and raises unless the answer is yes.

    `outcome` completes the sentence "nothing was ...".
    """
    click.echo(f"{question} [y/N] ", err=True, nl=False)
    answer = sys.stdin.readline()
    if not answer:
        click.echo(err=True)
        raise click.UsageError(f"nobody answered, so nothing was {outcome}; add --yes")
    if answer.strip().lower() not in {"y", "yes"}:
        raise click.ClickException(f"nothing was {outcome}")


@contextmanager
def progress_bar(line_seconds: float | None = None) -> Iterator[Callable[[str, int, int], None]]:
    """Yields a function that takes a stage's name, the number done and the total (0 if unknown).

    It draws a bar on standard error, if that is a terminal.
    Without a terminal only the stages that wait are printed, each once, to explain the silence.
    With `line_seconds`, a line also says how far the work is whenever that much time has passed.
    """
    from rich import progress  # slow to import, and not part of the base installation
    from rich.console import Console

    console = Console(stderr=True)
    columns = (
        progress.TextColumn("{task.description}"),
        progress.BarColumn(),
        progress.TextColumn("{task.fields[count]}"),
        progress.TimeRemainingColumn(),
    )
    bar = progress.Progress(
        *columns, console=console, transient=True, disable=not console.is_terminal
    )
    current: dict[str, progress.TaskID] = {}
    explained: set[str] = set()
    printed_at = time.monotonic()

    def show(stage: str, done: int, total: int) -> None:
        nonlocal printed_at
        stage = phrases.capital(stage)
        if stage not in current:
            for task in current.values():
                bar.remove_task(task)
            current.clear()
            current[stage] = bar.add_task(stage, total=total or None, count="")
            if stage.startswith("Waiting") and not console.is_terminal and stage not in explained:
                explained.add(stage)
                click.echo(f"{stage}.", err=True)
        count = f"{done:,} of {total:,}" if total else f"{done:,}" if done else ""
        bar.update(current[stage], completed=done, count=count)
        is_due = line_seconds is not None and time.monotonic() >= printed_at + line_seconds
        if is_due and count and not console.is_terminal:
            click.echo(f"{stage}: {count}.", err=True)
            printed_at = time.monotonic()

    with bar:
        yield show


def time_text(time_us: int | None) -> str | None:
    """Formats microseconds since 1970 for a person."""
    return None if time_us is None else phrases.time_text(time_us)


def spinner(text: str) -> AbstractContextManager[object]:
    """Returns a context that displays a spinner with this text if standard error is a terminal."""
    from rich.console import Console  # slow to import, and not part of the base installation

    console = Console(stderr=True, soft_wrap=True)
    return console.status(text) if console.is_terminal else nullcontext()
