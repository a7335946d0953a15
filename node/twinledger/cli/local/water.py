"""The command `twinledger demo water`."""

import shutil
import tempfile
from pathlib import Path

import click

from twinledger.cli.shell.advice import next_command
from twinledger.cli.shell.examples import ExampledCommand
from twinledger.cli.shell.options import DIRECTORY, json_option
from twinledger.cli.shell.output import print_json_line
from twinledger.ledger.catalogue.steps import Step

STEPS = 97
STEPS_MIN = 4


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
@json_option
@click.pass_context
def water(context: click.Context, folder: Path | None, steps: int, as_json: bool) -> None:
    """Records a day of a real water network on four nodes, and crashes one midway.

    Starts four companies' nodes on this machine, makes a twin of every element of the network
    (EPANET's Net3), and sends a simulated day as signed readings. Halfway it kills the node that
    leads. At the end it counts the confirmed transactions on every node, and exits 0 only if none
    is lost or duplicated and all nodes agree.
    """
    from rich.console import Console

    from twinledger.demos.water.report import show
    from twinledger.demos.water.run import run_in

    workspace = folder or Path(tempfile.mkdtemp(prefix="twinledger-water-"))
    try:
        result = run_in(workspace, steps, quiet=as_json)
    except BaseException:
        _keep_or_remove(workspace, keep=True)
        raise
    if as_json:
        print_json_line(result.to_json())
    else:
        show(result, Console())
    _keep_or_remove(workspace, keep=folder is not None or bool(result.failures()))
    for failure in result.failures():
        click.echo(f"The demonstration failed: {failure}.", err=True)
    if result.failures():
        context.exit(1)


def _keep_or_remove(workspace: Path, *, keep: bool) -> None:
    """Prints the data's location if it is to be kept, and otherwise removes it."""
    if keep:
        start = next_command(Step.START_DEVNET, devnet=workspace)
        click.echo(f"The nodes' data is kept: {start}", err=True)
    else:
        shutil.rmtree(workspace)
