"""A progress bar on standard error, if that is a terminal."""

from collections.abc import Callable, Iterator
from contextlib import contextmanager

import click


@contextmanager
def progress_bar() -> Iterator[Callable[[str, int, int], None]]:
    """Yields a function that takes a stage's name, the number done and the total (0 if unknown).

    Without a terminal only the stages that wait are printed, each once, to explain the silence.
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

    def show(stage: str, done: int, total: int) -> None:
        if stage not in current:
            for task in current.values():
                bar.remove_task(task)
            current.clear()
            current[stage] = bar.add_task(stage, total=total or None, count="")
            if stage.startswith("Waiting") and not console.is_terminal:
                click.echo(f"{stage}.", err=True)
        count = f"{done:,} of {total:,}" if total else f"{done:,}" if done else ""
        bar.update(current[stage], completed=done, count=count)

    with bar:
        yield show
