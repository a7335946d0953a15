"""Plays a story on a devnet of its own, and prints its ending."""

import asyncio
from collections.abc import Iterator
from contextlib import AsyncExitStack, contextmanager
from dataclasses import asdict
from importlib import import_module
from pathlib import Path
from typing import Any

from rich import box
from rich.console import Console
from rich.table import Table
from rich.text import Text

from twinledger.demos.stage import PATIENCE_SECONDS, Ending, Stage, Story
from twinledger.devnet.control import Devnet
from twinledger.devnet.creation import create


def load_story(name: str) -> Story:
    """Imports a story, and with it the libraries that it needs."""
    story: Story = import_module(f"twinledger.demos.{name}.story").STORY
    return story


@contextmanager
def played(
    story: Story, folder: Path, *, short: bool, quiet: bool = True, explore: bool = False
) -> Iterator[tuple[Devnet, Ending]]:
    """Creates a devnet in `folder` and plays a story on it; leaving stops the devnet.

    With `explore` the mirror runs from the start, and has caught up at the end.
    """
    console = Console(stderr=True, quiet=quiet, highlight=False)
    devnet = Devnet(create(folder, members=story.members, name=story.title))
    try:
        yield devnet, asyncio.run(_play(story, devnet, console, short=short, explore=explore))
    finally:
        # Opened again, because members may have joined.
        (Devnet.open(folder) if folder.exists() else devnet).down()
        devnet.mirror.forget_token()  # other users can see it in the command line of a browser


async def _play(
    story: Story, devnet: Devnet, console: Console, *, short: bool, explore: bool
) -> Ending:
    console.print(Text(story.title, style="bold underline"), end="\n\n")
    async with AsyncExitStack() as cleanup:
        stage = Stage(devnet, console, cleanup, short=short)
        with stage.step(f"Each member starts its node: {', '.join(story.members)}"):
            await devnet.up(PATIENCE_SECONDS)
            if explore:
                devnet.mirror.start(devnet.layout)
                invitation = Text(f"  Watch it in a browser: {devnet.mirror.link()}")
                console.print(invitation, soft_wrap=True)  # a broken line is no link
        ending = await story.play(stage)
        if explore:
            await stage.mirror()
        return ending


def ending_text(ending: Ending) -> str:
    """Returns the figures as a table; those that were checked have a mark."""
    table = Table(box=box.SIMPLE, show_header=False)
    table.add_column()
    table.add_column(justify="right", style="bold")
    table.add_column()
    table.add_column()
    for figure in ending.figures:
        mark = Text("✓", "green")
        if figure.expected is None:
            mark = Text()
        elif not figure.holds:
            mark = Text(f"✗ expected {_formatted(figure.expected)}", "bold red")
        table.add_row(Text(figure.name), Text(_formatted(figure.value)), mark, Text(figure.note))
    console = Console()
    with console.capture() as capture:
        console.print(table)
    return capture.get().removesuffix("\n")


def _formatted(value: float | str) -> str:
    if isinstance(value, bool):
        return "yes" if value else "no"
    return value if isinstance(value, str) else f"{value:,}"


def ending_json(ending: Ending) -> dict[str, Any]:
    """Returns the output of `demo NAME --json`."""
    return {
        "ok": not ending.failures,
        "failures": ending.failures,
        "figures": [asdict(figure) for figure in ending.figures],
        "view": ending.view,
    }
