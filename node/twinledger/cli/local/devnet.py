"""`twinledger devnet`: a local consortium of real processes."""

import asyncio
import sys
from collections.abc import Sequence
from pathlib import Path
from typing import Final

import click
from rich.console import Console
from rich.live import Live
from rich.table import Table

from twinledger.cli.shell.advice import next_command
from twinledger.cli.shell.examples import ExampledGroup
from twinledger.cli.shell.options import DIRECTORY, json_option
from twinledger.cli.shell.output import print_json, print_table, spinner
from twinledger.devnet.control import Devnet, DownReport, refresh_profile
from twinledger.devnet.creation import NODES_MAX, create
from twinledger.devnet.layout import FILE_NAME, Layout
from twinledger.devnet.status import NodeView, to_json, view_nodes
from twinledger.ledger.catalogue.steps import Step
from twinledger.ledger.errors import LedgerError

_REFRESH_SECONDS = 0.5
_LIVE_COLUMNS = ("node", "member", "role", "term", "height", "certified", "head", "pool", "lag")

_DEFAULT_NODES = 4
_DIR = click.option(
    "--dir",
    "folder",
    type=DIRECTORY,
    required=True,
    envvar="TWINLEDGER_DEVNET",
    help="The devnet's folder. [environment: TWINLEDGER_DEVNET]",
)


_COLUMNS: Final = (
    "NODE",
    "MEMBER",
    "PID",
    "CLIENT ADDRESS",
    "ROLE",
    "TERM",
    "HEIGHT",
    "APPLIED",
    "CERTIFIED",
    "HEAD",
)


@click.group(
    cls=ExampledGroup,
    example="""
twinledger devnet up --nodes 4 --dir D --detach
twinledger devnet kill leader --dir D
twinledger devnet down --dir D
""",
)
def devnet() -> None:
    """Runs a local consortium of real processes, one node for each member."""


@devnet.command(example="twinledger devnet up --nodes 4 --dir D --detach")
@click.option(
    "--nodes",
    type=click.IntRange(1, NODES_MAX),
    help=f"The number of nodes of a new devnet. [default: {_DEFAULT_NODES}]",
)
@_DIR
@click.option("--detach", is_flag=True, help="Return once it runs; else show it until Ctrl-C.")
@click.option("--insecure", is_flag=True, help="For a new devnet: encrypt nothing.")
@json_option
def up(nodes: int | None, folder: Path, detach: bool, insecure: bool, as_json: bool) -> None:
    """Creates a devnet, or restarts one that is down, and waits until it has a leader.

    Without --detach it shows a live table and takes everything down on Ctrl-C. With --json it
    prints what `devnet status --json` prints.
    """
    fresh = not (folder / FILE_NAME).exists()
    net = Devnet(_layout(folder, nodes, insecure))
    try:
        with spinner(f"Starting {len(net.layout.nodes)} nodes and waiting for a leader ..."):
            views = asyncio.run(net.up())
        if not fresh:
            _refresh(net.layout, views)
    except KeyboardInterrupt:
        _print_stopped(net.down())
        raise
    # Print the table once to a pipe or file, where a live table would write control characters.
    live = not detach and not as_json and sys.stdout.isatty()
    if not live:
        _print(net.layout, views, as_json)
    if not detach:
        _show_until_interrupted(net, live=live)


def _layout(folder: Path, nodes: int | None, insecure: bool) -> Layout:
    if not (folder / FILE_NAME).exists():
        return create(folder, nodes or _DEFAULT_NODES, insecure=insecure)
    layout = Layout.load(folder)
    if insecure and not layout.profile.insecure:
        raise click.UsageError(f"{folder} holds a devnet that encrypts")
    if nodes is not None and nodes != len(layout.nodes):
        raise click.UsageError(f"{folder} holds a devnet of {len(layout.nodes)} nodes")
    return layout


def _show_until_interrupted(net: Devnet, *, live: bool) -> None:
    try:
        asyncio.run(_follow(net.layout, live=live))
    except KeyboardInterrupt:
        click.echo("Stopping ...", err=True)
    finally:
        _print_stopped(net.down())


@devnet.command(example="twinledger devnet status --dir D --json")
@_DIR
@json_option
def status(folder: Path, as_json: bool) -> None:
    """Shows the status of every node."""
    layout = Layout.load(folder)
    views = asyncio.run(view_nodes(layout))
    _refresh(layout, views)
    _print(layout, views, as_json)


@devnet.command(example="twinledger devnet kill leader --dir D")
@click.argument("name", metavar="NODE|leader")
@_DIR
@json_option
def kill(name: str, folder: Path, as_json: bool) -> None:
    """Ends a node with SIGKILL, as a crash would."""
    net = Devnet(Layout.load(folder))
    node = asyncio.run(net.kill(name))
    if as_json:
        print_json({"killed": node.name})
    else:
        restart = next_command(Step.RESTART_DEVNET_NODE, node=node.name)
        click.echo(f"Killed {node.name}. Next: {restart}")


@devnet.command(
    example="""
twinledger devnet restart utility-1 --dir D
twinledger devnet restart --rolling --dir D
"""
)
@click.argument("name", metavar="[NODE|leader]", required=False)
@click.option("--rolling", is_flag=True, help="All nodes, one by one, each drained first.")
@_DIR
@json_option
def restart(name: str | None, rolling: bool, folder: Path, as_json: bool) -> None:
    """Starts a node again on the same ports; stops it first if it is running.

    With --rolling no client call fails: see `node drain`. It stops at the first node that cannot be
    drained or does not come back.
    """
    if rolling == (name is not None):
        raise click.UsageError("name a node, or say --rolling for all of them")
    net = Devnet(Layout.load(folder))
    with spinner(f"Restarting {name or 'every node'} ..."):
        if name is not None:
            restarted = [asyncio.run(net.restart(name)).name]
        else:
            asyncio.run(net.rolling_restart())
            restarted = [node.name for node in net.layout.nodes]
        _refresh(net.layout, asyncio.run(view_nodes(net.layout)))
    if as_json:
        print_json({"restarted": restarted})
    else:
        click.echo(f"Restarted {', '.join(restarted)}.")


@devnet.command(example="twinledger devnet down --dir D")
@_DIR
@json_option
def down(folder: Path, as_json: bool) -> None:
    """Stops every node; their data stays, and `devnet up` starts them again."""
    report = Devnet(Layout.load(folder)).down()
    if as_json:
        print_json({"stopped": report.stopped, "killed": report.killed})
    else:
        _print_stopped(report)


def _print_stopped(report: DownReport) -> None:
    click.echo(f"Stopped {', '.join(report.stopped) or 'nothing: no node was running'}.", err=True)
    for name in report.killed:
        click.echo(f"{name} did not stop when asked and was killed (SIGKILL).", err=True)


def _refresh(layout: Layout, views: list[NodeView]) -> None:
    """Updates profile.toml from the ledger if a node answers; a failure is only a warning."""
    if not any(view.status for view in views):
        return
    try:
        asyncio.run(refresh_profile(layout))
    except LedgerError as error:
        click.echo(f"profile.toml stays as it was: {error.message}", err=True)


def _print(layout: Layout, views: list[NodeView], as_json: bool) -> None:
    if as_json:
        print_json(to_json(layout, views))
        return
    click.echo(f"chain {layout.chain_id.hex()} in {layout.path}")
    print_table(_COLUMNS, [_row(view) for view in views])
    for view in views:
        if view.refusal:
            click.echo(f"{view.entry.name} refuses: {view.refusal}", err=True)


def _row(view: NodeView) -> tuple[object, ...]:
    fields = view.to_json()
    reported = ("role", "term", "height", "applied_height", "certified_height")
    head = fields["head"][:16] if fields["head"] else None
    keys = ("name", "member", "pid", "client_address", *reported)
    return (*(fields[key] for key in keys), head)


async def _follow(layout: Layout, *, live: bool) -> None:
    """Displays the live table until cancelled; without `live` it only waits."""
    if not live:
        await asyncio.Event().wait()
    with Live(console=Console(), auto_refresh=False) as display:
        while True:
            display.update(_live_table(await view_nodes(layout)), refresh=True)
            await asyncio.sleep(_REFRESH_SECONDS)


def _live_table(views: Sequence[NodeView]) -> Table:
    """Returns the table of the nodes; lag is in blocks behind the highest applied height."""
    table = Table(title="twinledger devnet", caption="Ctrl-C takes everything down")
    for column in _LIVE_COLUMNS:
        table.add_column(column)
    highest = max((view.status.applied_height for view in views if view.status), default=0)
    for view in views:
        table.add_row(*_live_row(view, highest))
    return table


def _live_row(view: NodeView, highest: int) -> tuple[str, ...]:
    """Returns one node's row of the live table."""
    status = view.status
    if status is None:
        state = "down" if view.pid is None else "silent"
        return (view.entry.name, view.entry.member, state, *("-" * 6))
    return (
        view.entry.name,
        view.entry.member,
        str(status.role),
        str(status.term),
        str(status.applied_height),
        "-" if status.certified_height is None else str(status.certified_height),
        status.head.hex()[:12],
        str(status.pool_transactions),
        str(highest - status.applied_height),
    )
