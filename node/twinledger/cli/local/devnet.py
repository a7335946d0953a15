"""`twinledger devnet`: a local consortium of real processes."""

import asyncio
import sys
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Final

import click
from rich.console import Console
from rich.live import Live
from rich.text import Text

from twinledger.cli.shell.advice import next_command
from twinledger.cli.shell.answers import Answer, is_for_people, narrate, show
from twinledger.cli.shell.examples import ExampledGroup
from twinledger.cli.shell.options import DIRECTORY, rare_option
from twinledger.cli.shell.output import (
    spinner,
    table_text,
)
from twinledger.core.consortium.governance.protocol import GENESIS_PROTOCOL, NEWEST_VERSION
from twinledger.core.ledger.catalogue.steps import Step
from twinledger.core.ledger.errors import LedgerError
from twinledger.devnet.control import Devnet, DownReport, running_devnets, take_down
from twinledger.devnet.creation import NODES_MAX, check_members, create
from twinledger.devnet.following import newest_state
from twinledger.devnet.layout import FILE_NAME, Layout
from twinledger.devnet.mirror import VARIABLE as MIRROR_VARIABLE
from twinledger.devnet.status import NodeView, to_json
from twinledger.devnet.updating import refresh_profile, update_folder

_REFRESH_SECONDS = 0.5
_OPEN_NOTE = "Every user of this machine can read there, and write as any member."
_LINK_NOTE = "This link logs you in. Whoever has it can read there, and write as any member."

_DEFAULT_NODES = 4
_DIR = click.option(
    "--dir",
    "folder",
    type=DIRECTORY,
    required=True,
    envvar="TWINLEDGER_DEVNET",
    help="The devnet's folder. [environment: TWINLEDGER_DEVNET]",
)


_COLUMNS: Final = {
    "NODE": "name",
    "ROLE": "role",
    "ELECTION": "term",
    "HEIGHT": "height",
    "APPLIED": "applied_height",
    "CERTIFIED": "certified_height",
    "BLOCK HASH": "head",
    "MEMBER": "member",
    "PID": "pid",
    "CLIENT ADDRESS": "client_address",
}
"""Each column's key in the JSON. Changing columns come first, since a narrow terminal cuts off."""


@click.group(
    cls=ExampledGroup,
    everyday="up status down",
    example="""
twinledger devnet up --nodes 4 --dir D --detach
twinledger devnet kill leader --dir D
twinledger devnet down --dir D
""",
)
def devnet() -> None:
    """Runs a trial ledger (a devnet) on this machine, with made-up companies.

    Each company has a real node of its own, and all their keys lie in the devnet's folder. Other
    commands use it with --devnet FOLDER.
    """


def _read_members(_ctx: click.Context, _param: click.Parameter, texts: Sequence[str]) -> list[str]:
    members = [name.strip() for text in texts for name in text.split(",")]
    try:
        check_members(members)
    except LedgerError as error:
        raise click.BadParameter(f"{error.detail}; separate the names with commas") from None
    return members


@devnet.command(
    example="""
twinledger devnet up --nodes 4 --dir D --detach
twinledger devnet up --members maker,operator,insurer --dir D --detach
"""
)
@click.option(
    "--nodes",
    type=click.IntRange(1, NODES_MAX),
    help=f"The number of nodes of a new devnet. [default: {_DEFAULT_NODES}]",
)
@click.option(
    "--members",
    metavar="NAME,...",
    multiple=True,
    callback=_read_members,
    help="The members of a new devnet, each with one node. Commands sign as the first one's admin.",
)
@_DIR
@click.option("--detach", is_flag=True, help="Return once it runs; else show it until Ctrl-C.")
@rare_option(
    "--insecure",
    is_flag=True,
    help="For a new devnet: encrypt nothing. It then refuses private writes.",
)
@click.option(
    "--mirror/--no-mirror",
    default=True,
    envvar=MIRROR_VARIABLE,
    help=f"Start a mirror, which serves the web explorer. [environment: {MIRROR_VARIABLE}]",
)
@click.option(
    "--protocol",
    type=click.IntRange(1, NEWEST_VERSION),
    help="Upgrade an existing devnet to this protocol version, for good. A new devnet has"
    f" protocol {NEWEST_VERSION}.",
)
def up(
    *,
    nodes: int | None,
    members: list[str],
    folder: Path,
    detach: bool,
    insecure: bool,
    mirror: bool,
    protocol: int | None,
) -> None:
    """Creates a trial ledger, or starts it again, and waits until it is ready.

    It prints a link that logs a browser in and shows the ledger. Without --detach it shows a live
    table and takes everything down on Ctrl-C. With --json it prints what `devnet status --json`
    prints.

    With TWINLEDGER_DEVNET_OPEN=1 the mirror demands no login from any user of this machine.
    """
    fresh = not (folder / FILE_NAME).exists()
    if fresh and protocol not in (None, NEWEST_VERSION):
        raise click.UsageError(f"a new devnet has protocol {NEWEST_VERSION}: omit --protocol")
    net = _open_or_create(folder, nodes, members, insecure)
    warnings = list[str]()
    was_down = all(net.process(node).pid is None for node in net.layout.nodes)
    try:
        with spinner(f"Starting {len(net.layout.nodes)} nodes and waiting for a leader ..."):
            net, views = net.follow(asyncio.run(net.up()))
            update_folder(folder, views)
            net.stop_retired()
        if not fresh:
            _refresh(net.layout, views)
        if protocol and not fresh and _needs_upgrade(views, protocol):
            mirror |= net.mirror.find() is not None  # the upgrade stops a mirror that runs
            with spinner("Voting for the protocol ..."):
                warnings = asyncio.run(net.upgrade_protocol(views, protocol))
                net, views = asyncio.run(net.ask_nodes())
        if mirror:
            _start_mirror(net)
    except KeyboardInterrupt:
        _interrupt(folder)
        raise
    except click.UsageError:  # only running nodes can say which protocol is in force
        if was_down:
            take_down(folder)
        raise
    # Print the table once to a pipe or file, where a live table would write control characters.
    live = not detach and is_for_people() and sys.stdout.isatty()
    if live:  # the link stands above the live table, which would cut a long line off
        show(Answer(None, _explorer_lines(net), warnings))
    else:
        show(_status_answer(net, views, warnings))
    if not detach:
        _show_until_interrupted(net.layout.path, live=live)


def _needs_upgrade(views: list[NodeView], wanted: int) -> bool:
    """Returns whether a running devnet has an older protocol, and refuses one with a newer."""
    state = newest_state(views)
    protocol = (state.protocol if state else None) or GENESIS_PROTOCOL
    next_height = state.height + 1 if state else 1
    if protocol.has(wanted + 1, next_height):
        in_force = protocol.at(next_height)
        detail = f"the devnet has protocol {in_force}, and cannot return to {wanted}"
        raise click.UsageError(f"{detail}: omit --protocol, or choose another folder")
    return not protocol.has(wanted, next_height)


def _start_mirror(net: Devnet) -> None:
    """Starts the mirror; its failure is only a warning, because the ledger runs without it."""
    try:
        with spinner("Starting the mirror ..."):
            net.mirror_up()
    except LedgerError as error:
        click.echo(f"The nodes run, but there is no explorer: {error.detail}", err=True)


def _open_or_create(folder: Path, nodes: int | None, members: list[str], insecure: bool) -> Devnet:
    if members and nodes not in (None, len(members)):
        detail = f"each member has one node, and --members names {len(members)}: omit --nodes"
        raise click.UsageError(detail)
    if not (folder / FILE_NAME).exists():
        count = nodes or _DEFAULT_NODES
        return Devnet(create(folder, count, members=members, insecure=insecure))
    net = Devnet.open(folder)
    if insecure and not net.layout.profile.insecure:
        raise click.UsageError(f"{folder} holds a devnet that encrypts")
    # Accept the command that created it, whoever has joined or left since.
    founders = [node for node in (*net.layout.nodes, *net.layout.retired) if node.seen_height == 0]
    if nodes not in (None, len(founders), len(net.layout.nodes)):
        raise click.UsageError(f"{folder} holds a devnet of {len(net.layout.nodes)} nodes")
    if members and not _has_members(net.layout, {node.member for node in founders}, members):
        raise click.UsageError(
            f"{folder} holds a devnet of {','.join(net.layout.members)}: omit --members, or choose"
            " another folder"
        )
    return net


def _has_members(layout: Layout, founders: set[str], members: list[str]) -> bool:
    """Returns whether these are its founders or present members, and the first would sign."""
    first_signs = members[0] == layout.default_member or members[0] not in layout.members
    return first_signs and set(members) in (founders, set(layout.members))


def _show_until_interrupted(folder: Path, *, live: bool) -> None:
    try:
        asyncio.run(_follow(folder, live=live))
    except KeyboardInterrupt:
        click.echo("Stopping ...", err=True)
    finally:
        _interrupt(folder)


def _interrupt(folder: Path) -> None:
    """Takes a devnet down after Ctrl-C, and says so even with --json."""
    click.echo("\n".join(_stopped_lines(take_down(folder))), err=True)


@devnet.command(example="twinledger devnet status --dir D --json")
@_DIR
def status(folder: Path) -> Answer:
    """Shows the status of every node, and the link to the explorer."""
    net, views = _up_to_date(folder)
    return _status_answer(net, views)


@devnet.command(example="twinledger devnet add plant --dir D")
@click.argument("node_folder", type=DIRECTORY)
@_DIR
def add(node_folder: Path, folder: Path) -> Answer:
    """Makes a node that `node init` made part of the devnet, and starts it.

    For the node of a member that joined, or one that replaces another. A node that already runs
    needs no adding: every devnet command finds it.
    """
    net, _ = _up_to_date(folder)
    net, node = net.add(node_folder)
    if net.process(node).pid is None:
        with spinner(f"Starting {node.name} ..."):
            asyncio.run(net.restart(node.name))
    return Answer({"added": node.name}, f"{node.name} runs as part of the devnet.")


@devnet.command(example="twinledger devnet kill leader --dir D")
@click.argument("name", metavar="NODE|leader")
@_DIR
def kill(name: str, folder: Path) -> Answer:
    """Ends a node at once, as a crash would.

    Name the node, or say `leader` for the one that currently puts changes in order.
    """
    update_folder(folder)  # a node that was started by hand is found only while it runs
    net = Devnet.open(folder)
    node = asyncio.run(net.kill(name))
    if node in net.layout.retired:
        return Answer({"killed": node.name}, f"Killed {node.name}, which is retired.")
    restart = next_command(Step.RESTART_DEVNET_NODE, node=node.name)
    return Answer({"killed": node.name}, f"Killed {node.name}. Next: {restart}")


@devnet.command(
    example="""
twinledger devnet restart utility-1 --dir D
twinledger devnet restart --rolling --dir D
"""
)
@click.argument("name", metavar="[NODE|leader]", required=False)
@click.option(
    "--rolling", is_flag=True, help="All nodes, one by one, each after it has finished its work."
)
@_DIR
def restart(name: str | None, rolling: bool, folder: Path) -> Answer:
    """Starts a node again on the same ports; stops it first if it is running.

    With --rolling no client's request fails: see `node drain`. It stops at the first node that does
    not become safe to stop or does not come back.
    """
    if rolling == (name is not None):
        raise click.UsageError("name a node, or say --rolling for all of them")
    net, _ = _up_to_date(folder)
    with spinner(f"Restarting {name or 'every node'} ..."):
        if name is not None:
            restarted = [asyncio.run(net.restart(name)).name]
        else:
            restarted = [node.name for node in asyncio.run(net.rolling_restart())]
        _up_to_date(folder)
    return Answer({"restarted": restarted}, f"Restarted {', '.join(restarted)}.")


@devnet.command(example="twinledger devnet down --dir D")
@_DIR
def down(folder: Path) -> Answer:
    """Stops every node and the mirror; their data stays for the next `devnet up`."""
    try:
        report = take_down(folder)
    except LedgerError:
        narrate(_other_devnets(), err=True)
        raise
    record = {"stopped": report.stopped, "killed": report.killed}
    return Answer(record, remarks=_stopped_lines(report))


def _other_devnets() -> Iterator[str]:
    """Names the devnets that run, for a user who meant one of those."""
    for other in running_devnets():
        yield f"A devnet runs in {other}."


def _stopped_lines(report: DownReport) -> Iterator[str]:
    if not report.stopped:
        yield "Stopped nothing: no node of this devnet was running."
        yield from _other_devnets()
        return
    yield f"Stopped {', '.join(report.stopped)}."
    for name in report.killed:
        yield f"{name} did not stop when asked and was killed (SIGKILL)."


def _up_to_date(folder: Path) -> tuple[Devnet, list[NodeView]]:
    """Returns the devnet and its nodes' views, after updating its folder from the ledger."""
    net, views = asyncio.run(Devnet.open(folder).ask_nodes())
    update_folder(folder, views)
    _refresh(net.layout, views)
    return net, views


def _refresh(layout: Layout, views: list[NodeView]) -> None:
    """Updates profile.toml from the ledger if a node answers; a failure is only a warning."""
    if not any(view.status for view in views):
        return
    try:
        asyncio.run(refresh_profile(layout))
    except LedgerError as error:
        click.echo(f"profile.toml stays as it was: {error.message}", err=True)


def _status_answer(net: Devnet, views: list[NodeView], warnings: Sequence[str] = ()) -> Answer:
    links = {"mirror": net.mirror.url(), "explorer": _explorer_link(net)}
    lines = [_status_text(net, views), *_explorer_lines(net)]
    return Answer(to_json(net.layout, views) | links, lines, warnings, remarks=_notes(views))


def _status_text(net: Devnet, views: list[NodeView]) -> str:
    layout = net.layout
    status = to_json(layout, views)
    nodes = [node | {"head": node["head"] and node["head"][:12]} for node in status["nodes"]]
    nodes += [node | {"role": "retired"} for node in status["retired"]]
    table = table_text([*_COLUMNS], ([*map(node.get, _COLUMNS.values())] for node in nodes))
    return f"chain {layout.chain_id.hex()} in {layout.path}\n{table}"


def _explorer_link(net: Devnet) -> str | None:
    url = net.mirror.url()
    return url if url is None or net.mirror.is_open() else net.mirror.link()


def _explorer_lines(net: Devnet) -> Iterator[str]:
    if link := _explorer_link(net):
        yield f"Explorer: {link}"
        yield _OPEN_NOTE if net.mirror.is_open() else _LINK_NOTE


def _notes(views: list[NodeView]) -> Iterator[str]:
    """Yields the refusals of nodes, and the differences between the devnet and the ledger."""
    yield from (f"{view.entry.name} refuses: {view.refusal}" for view in views if view.refusal)
    state = newest_state(views)
    if state is None:
        return
    own = [view.entry.name for view in views]
    recorded = [str(node.node_id) for _, node in state.consortium.nodes]
    leaving = [node.node_id for _, node in state.consortium.leaving]
    for name in own:
        if name in leaving:
            yield f"{name} is leaving: it is retired as soon as the others can do without it."
        elif name not in recorded:
            yield f"{name} is not on the ledger yet."
    for name in recorded:
        if name not in own:
            add = next_command(Step.ADD_TO_DEVNET)
            yield f"{name} is on the ledger, but not in this devnet. To add its folder: {add}"


async def _follow(folder: Path, *, live: bool) -> None:
    """Displays the live table until cancelled; without `live` it only waits."""
    if not live:
        await asyncio.Event().wait()
    with Live(console=Console(), auto_refresh=False) as display:
        while True:
            net, views = await Devnet.open(folder).ask_nodes()
            update_folder(folder, views)
            text = f"{_status_text(net, views)}\nCtrl-C takes everything down."
            display.update(Text(text, no_wrap=True), refresh=True)
            await asyncio.sleep(_REFRESH_SECONDS)
