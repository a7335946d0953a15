"""The command `twinledger demo water`."""

import shutil
import signal
import sys
import tempfile
import threading
import webbrowser
from contextlib import suppress
from pathlib import Path

import click

from twinledger.cli.shell.advice import next_command
from twinledger.cli.shell.examples import ExampledCommand
from twinledger.cli.shell.options import DIRECTORY, json_option
from twinledger.cli.shell.output import print_json_line
from twinledger.ledger.catalogue.steps import Step

STEPS = 97
STEPS_MIN = 4
_CATCH_UP_SECONDS = 300.0


@click.command(cls=ExampledCommand, example="twinledger demo water --dir water-demo")
@click.option(
    "--dir",
    "folder",
    type=DIRECTORY,
    help="Keep the four nodes' data in this new folder. Without it, it is thrown away.",
)
@click.option(
    "--steps",
    type=click.IntRange(STEPS_MIN, STEPS),
    default=STEPS,
    show_default=True,
    help="The number of 15-minute steps to send.",
)
@click.option(
    "--explore/--no-explore",
    default=None,
    help="End in the web explorer, and run until Ctrl-C. [default: on a terminal]",
)
@json_option
@click.pass_context
def water(
    context: click.Context, folder: Path | None, steps: int, explore: bool | None, as_json: bool
) -> None:
    """Records a day of a real water network on four nodes, and crashes one midway.

    Starts four companies' nodes on this machine, makes a twin of every element of the network
    (EPANET's Net3), and sends a simulated day as signed readings. Halfway it kills the node that
    leads. At the end it counts the confirmed transactions on every node, and exits 0 only if none
    is lost or duplicated and all nodes agree.
    """
    from rich.console import Console

    from twinledger.demos.water.report import show
    from twinledger.demos.water.run import demonstrated

    if explore is None:
        explore = sys.stdin.isatty() and sys.stdout.isatty() and not as_json
    workspace = folder or Path(tempfile.mkdtemp(prefix="twinledger-water-"))
    try:
        with demonstrated(workspace, steps, quiet=as_json, mirror=explore) as (devnet, result):
            if as_json:
                print_json_line(result.to_json())
            else:
                show(result, Console())
            if explore and not result.failures():
                _explore(devnet.mirror.wait(_CATCH_UP_SECONDS, caught_up=True))
    except BaseException:
        _keep_or_remove(workspace, keep=True)
        raise
    _keep_or_remove(workspace, keep=folder is not None or bool(result.failures()))
    for failure in result.failures():
        click.echo(f"The demonstration failed: {failure}.", err=True)
    if result.failures():
        context.exit(1)


def _explore(url: str) -> None:
    """Opens the explorer, and returns on Ctrl-C or when the terminal is closed."""
    with suppress(KeyboardInterrupt):
        for number in (signal.SIGHUP, signal.SIGTERM):
            signal.signal(number, signal.default_int_handler)
        click.echo(f"The explorer shows this network at {url}", err=True)
        click.echo("Ctrl-C stops it, and the four nodes.", err=True)
        # Some browsers return only when their window is closed.
        threading.Thread(target=webbrowser.open, args=[f"{url}/map"], daemon=True).start()
        threading.Event().wait()


def _keep_or_remove(workspace: Path, *, keep: bool) -> None:
    """Prints the data's location if it is to be kept, and otherwise removes it."""
    if keep:
        start = next_command(Step.START_DEVNET, devnet=workspace)
        click.echo(f"The nodes' data is kept: {start}", err=True)
    else:
        shutil.rmtree(workspace)
