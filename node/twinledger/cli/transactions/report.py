"""The output of `tx submit`: each line's result, the progress display, and the summary."""

import asyncio
import sys
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from typing import Self

import click
from rich.console import Console
from rich.progress import MofNCompleteColumn, Progress, SpinnerColumn, TextColumn, TimeElapsedColumn

from twinledger.cli.shell.advice import complete_commands
from twinledger.cli.shell.answers import (
    Answer,
    is_for_people,
    narrate,
    show,
)
from twinledger.cli.shell.failures import error_json
from twinledger.cli.shell.output import (
    sentence,
    warning_lines,
)
from twinledger.cli.shell.rendering import read_warnings
from twinledger.cli.transactions.lines import Line
from twinledger.client import LedgerError, OutcomeUnknown, SignedTransaction, TransactionResult


class Report:
    """Counts and prints outcomes, with a progress display if standard error is a terminal.

    Every line that was passed to the SDK is counted once, however the command ends.

    Attributes:
        output_error: Why nothing more can be printed, as when the reader of a pipe has gone.
    """

    def __init__(self) -> None:
        self._progress = Progress(
            SpinnerColumn(),
            TextColumn("{task.description}"),
            MofNCompleteColumn(),
            TimeElapsedColumn(),
            console=Console(stderr=True, soft_wrap=True),
            transient=True,
            disable=not (is_for_people() and sys.stderr.isatty()),
        )
        self._task = self._progress.add_task("tx submit", total=None)
        self._in_flight: dict[int, tuple[Line, SignedTransaction]] = {}  # by position
        self._answered = asyncio.Event()
        self._sent = 0
        self._last_line = 0
        self._first_unknown: int | None = None
        self._warned: set[str] = set()
        self.done = 0
        self.failed = 0
        self.output_error: OSError | None = None

    @property
    def unknown(self) -> int:
        """How many lines were sent, and have no known outcome."""
        return self._sent - self.done - self.failed

    def __enter__(self) -> Self:
        self._progress.start()
        return self

    def __exit__(self, kind: type[BaseException] | None, *_: object) -> None:
        is_whole = False
        try:
            self._progress.stop()
            self._print_rest()
            is_whole = self.output_error is None
        finally:
            if kind is KeyboardInterrupt or not is_whole:
                cause = "Interrupted." if kind is KeyboardInterrupt else "Stopped."
                cut = "" if is_whole else " The output is incomplete."
                click.echo(f"{cause} {self._progress_message()}{cut}", err=True)
        if self.output_error and kind is None:
            raise self.output_error

    def _progress_message(self) -> str:
        """Returns the last line that was sent, the counts, and the first unknown line."""
        if not self._sent:
            return "Nothing was sent."
        in_flight = (line.number for line, _ in self._in_flight.values())
        first = min(filter(None, (self._first_unknown, *in_flight)), default=None)
        unknown = f" The first that is not known is line {first}." if first else ""
        return f"No line after line {self._last_line} was sent. Up to it: {self._counts()}{unknown}"

    def _counts(self) -> str:
        unknown = f", {self.unknown} not known" if self.unknown else ""
        return f"{self.done} done, {self.failed} failed{unknown}."

    def _print_rest(self) -> None:
        for position, (_line, transaction) in list(self._in_flight.items()):
            error = OutcomeUnknown(transaction, "the command ended before its outcome came")
            self.add_outcome(TransactionResult(position, transaction, None, error))
        with self._printing():
            narrate(self._counts())
            narrate(warning_lines(sorted(self._warned)), err=True)

    @contextmanager
    def _printing(self) -> Iterator[None]:
        """Keeps an error of the output for the end, where it hides no other."""
        try:
            yield
        except OSError as error:
            self.output_error = self.output_error or error

    async def wait_for_in_flight(self, count_max: int) -> None:
        """Waits until at most `count_max` lines have no outcome yet."""
        while len(self._in_flight) > count_max:
            self._answered.clear()
            await self._answered.wait()

    def add_sent(self, line: Line, transaction: SignedTransaction) -> None:
        """Records that the transaction of this line is passed to the SDK."""
        self._in_flight[self._sent] = line, transaction
        self._sent = self._sent + 1
        self._last_line = line.number
        self._progress.update(self._task, total=self._sent)

    def add_sent_again(self, position: int, transaction: SignedTransaction) -> None:
        """Records that a line is sent in another form."""
        self._in_flight[position] = self._in_flight[position][0], transaction

    def add_outcome(self, outcome: TransactionResult) -> None:
        """Counts and prints the outcome of one transaction."""
        (line, _), error = self._in_flight.pop(outcome.position), outcome.error
        self._answered.set()
        if error is None:
            self.done += 1
        elif isinstance(error, OutcomeUnknown):
            self._first_unknown = min(self._first_unknown or line.number, line.number)
        else:
            self.failed += 1
        self._progress.advance(self._task)
        if self.output_error is None:
            with self._printing():
                self._print_outcome(line, outcome)

    def _print_outcome(self, line: Line, outcome: TransactionResult) -> None:
        error = outcome.error
        warnings = read_warnings(line.operations)
        self._warned.update(warnings)
        record = {
            "line": line.number,
            "transaction_id": outcome.transaction.id,
            "stage": outcome.status.stage if outcome.status else None,
            "receipt": outcome.status.receipt if outcome.status else None,
            "error": error_json(error) if error else None,
        }
        show(line_answer(record, (), failure_lines(line, error), warnings), one_line=True)


def line_answer(
    record: Mapping[str, object],
    text: Iterable[str],
    remarks: Iterable[str],
    warnings: Sequence[str],
) -> Answer:
    """Returns the answer for one line. People get its warnings later, once for all lines."""
    return Answer(record, text, () if is_for_people() else warnings, remarks=remarks)


def failure_lines(line: Line, error: LedgerError | None) -> Iterator[str]:
    """Yields the error of one line for people, if it has one."""
    if error is not None:
        yield sentence(
            f"line {line.number}: {error.summary}\n  Next: {complete_commands(error.next_step)}"
        )
