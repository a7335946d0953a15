"""`twinledger demo`: runs a demonstration on this machine."""

import shutil
import signal
import sys
import tempfile
import threading
import webbrowser
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from importlib.util import find_spec
from pathlib import Path

import click

from twinledger.cli.shell.advice import next_command
from twinledger.cli.shell.answers import Answer, is_for_people, show
from twinledger.cli.shell.examples import exampled_command
from twinledger.cli.shell.options import DIRECTORY
from twinledger.cli.shell.output import (
    print_warnings,
    table_text,
)
from twinledger.core.ledger.catalogue.steps import Step
from twinledger.demos import STORIES
from twinledger.system.files.extras import missing_extra


@exampled_command(
    example="""
twinledger demo
twinledger demo water --dir water-demo
""",
)
@click.argument("story", type=click.Choice(list(STORIES)), required=False)
@click.option("--short", is_flag=True, help="Play the story on less data.")
@click.option(
    "--dir",
    "folder",
    type=DIRECTORY,
    help="Keep the nodes' data and the story's files in this new folder.",
)
@click.option(
    "--explore/--no-explore",
    default=None,
    help="End in the web explorer, and run until Ctrl-C. [default: on a terminal]",
)
def demo(
    story: str | None, short: bool, folder: Path | None, explore: bool | None
) -> Answer | None:
    """Plays a story on real or published data; without a name it lists the stories.

    It starts one node for each company of the story on this machine. At the end it prints figures
    that it has counted on the ledger, and exits 0 only if each is what the input says it must be.
    """
    if story is None:
        stories = [{"name": name, "summary": line} for name, line in STORIES.items()]
        return Answer(stories, table_text(["story", "what happens"], STORIES.items()))
    if explore is None:
        explore = sys.stdin.isatty() and sys.stdout.isatty() and is_for_people()
    with _interrupted_when_told_to_end():
        failures = _play(story, folder, short=short, explore=explore)
    for failure in failures:
        click.echo(f"The story failed: {failure}.", err=True)
    if failures:
        click.get_current_context().exit(1)
    return None  # the ending was shown while the nodes still ran


@contextmanager
def _interrupted_when_told_to_end() -> Iterator[None]:
    """Treats SIGTERM and a closed terminal like Ctrl-C, because the nodes would outlive them."""
    numbers = (signal.SIGHUP, signal.SIGTERM)

    def interrupt(*_: object) -> None:
        for number in numbers:  # a shell repeats SIGHUP, which must not cut the stopping short
            signal.signal(number, signal.SIG_IGN)
        raise KeyboardInterrupt

    before = {number: signal.getsignal(number) for number in numbers}
    for number, handler in before.items():
        if handler is not signal.SIG_IGN:  # as under nohup
            signal.signal(number, interrupt)
    try:
        yield
    finally:
        for number, handler in before.items():
            signal.signal(number, handler)


def _play(name: str, kept: Path | None, *, short: bool, explore: bool) -> list[str]:
    """Plays a story and returns its failures. The data of one that failed is always kept."""
    from twinledger.demos.runner import ending_json, ending_text, load_story, played

    story = load_story(name)
    story.check_programs()
    folder = kept or Path(tempfile.mkdtemp(prefix=f"twinledger-{name}-"))
    keep = True
    try:
        playing = played(story, folder, short=short, quiet=not is_for_people(), explore=explore)
        with playing as (devnet, ending):
            show(Answer(ending_json(ending), ending_text(ending), is_bare=True), one_line=True)
            if explore and not ending.failures:
                if story.has_private_series:
                    print_warnings(_lacks_of_explorer())
                _explore(devnet.mirror.link(ending.view))
        keep = kept is not None or bool(ending.failures)
    except KeyboardInterrupt:
        keep = kept is not None
        raise
    else:
        return ending.failures
    finally:
        if not keep:
            shutil.rmtree(folder)
        elif (files := folder / "files").exists():
            if any(files.iterdir()):
                click.echo(f"The story's commands ran in {files}, which has its files.", err=True)
            start = next_command(Step.START_DEVNET, devnet=folder)
            click.echo(f"The nodes' data is kept: {start}", err=True)


def _explore(url: str) -> None:
    """Opens the explorer, and returns on Ctrl-C."""
    with suppress(KeyboardInterrupt):
        click.echo(f"The explorer shows this story at {url}", err=True)
        click.echo("Ctrl-C stops it, and the nodes.", err=True)
        # Some browsers return only when their window is closed.
        threading.Thread(target=webbrowser.open, args=[url], daemon=True).start()
        threading.Event().wait()


def _lacks_of_explorer() -> list[str]:
    """Says what to install if the mirror cannot read private series, as after the quickstart."""
    if find_spec("duckdb"):
        return []
    error = missing_extra("mirror", ModuleNotFoundError(name="duckdb"))
    return [f"the explorer cannot show twins with private series. {error}"]
