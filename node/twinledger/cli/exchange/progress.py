"""A progress bar on standard error, if that is a terminal."""

import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager

import click


@contextmanager
def progress_bar(line_seconds: float | None = None) -> Iterator[Callable[[str, int, int], None]]:
    """Yields a function that takes a stage's name, the number done and the total (0 if unknown).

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
        stage = stage[:1].upper() + stage[1:]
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
