"""Renders names, sizes, private values and the progress of a transfer as text."""

import sys
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from typing import Final

from twinledger.cli.shell.answers import is_for_people
from twinledger.cli.shell.rendering import value_text
from twinledger.client import Code, OpenedContent, Operation, Phase, Progress

_UNREAD: Final = {
    Code.NOT_A_READER: "(private)",
    Code.ACCESS_DENIED: "(private)",
    Code.CONTENT_ERASED: "(erased)",
}
_PHASES: Final = {
    Phase.HASHING: "Reading",
    Phase.SENDING: "Sending to your node",
    Phase.COPYING: "Copying to another holder",
    Phase.FETCHING: "Fetching",
}


def content_name(path: str) -> str:
    """Returns a path as users type it: `price`, `desired/price` or `file/manual.pdf`."""
    return path.removeprefix("reported/")


def unread_text(opened: OpenedContent | None) -> str | None:
    """Returns why content could not be read, for a table's cell; None if it was read."""
    if opened is None:
        return _UNREAD[Code.NOT_A_READER]
    if opened.error is None:
        return None
    return _UNREAD.get(opened.error.code, f"({opened.error.code})")


def private_value_text(opened: OpenedContent | None, *, full: bool, unit: str = "") -> str:
    """Returns a private value, or the reason why it is not shown."""
    if opened is None or opened.error is not None:
        return unread_text(opened) or ""
    text = value_text(opened.value, full=full)
    return f"{text} (does not fit the model)" if opened.mismatch else text + unit


def problem_warnings(contents: Iterable[OpenedContent]) -> list[str]:
    """Returns a warning for each value that is wrong, or that a reader did not get."""
    warnings = []
    for content in contents:
        name = content_name(content.path)
        if content.error is not None and content.error.code not in _UNREAD:
            warnings.append(f"{name}: {content.error}")
        elif content.mismatch:
            warnings.append(f"{name} does not fit the twin's model: {content.mismatch}")
    return warnings


def reader_lines(puts: Iterable[Operation]) -> list[str]:
    """Returns a line for each operation that stores content, which names its readers."""
    return [
        f"{content_name(put.path)} is private for {', '.join(put.readers)}"
        for put in (operation.put_content for operation in puts)
    ]


@contextmanager
def progress_bar() -> Iterator[Callable[[Progress], None] | None]:
    """Displays a transfer's progress if standard error is a terminal; yields its callback."""
    if not (is_for_people() and sys.stderr.isatty()):
        yield None
        return
    from rich import console, progress  # slow to import

    columns = (
        progress.TextColumn("{task.description}"),
        progress.BarColumn(),
        progress.DownloadColumn(binary_units=True),
        progress.TransferSpeedColumn(),
        progress.TimeRemainingColumn(),
    )
    tasks: dict[Phase, progress.TaskID] = {}
    with progress.Progress(*columns, console=console.Console(stderr=True), transient=True) as bars:

        def update(now: Progress) -> None:
            if now.phase not in tasks:
                for finished in tasks.values():
                    bars.update(finished, visible=False)
                # A resumed transfer does not begin at 0.
                tasks[now.phase] = bars.add_task(_PHASES[now.phase], completed=now.done)
            bars.update(tasks[now.phase], completed=now.done, total=now.size)

        yield update
