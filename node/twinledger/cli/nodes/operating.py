"""`node transfer-leadership`, `drain` and `shut-out`: an operator's requests to one node."""

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass
from functools import partial, wraps
from pathlib import Path
from typing import Any

import click

from twinledger.cli.shell.answers import Answer, narrate
from twinledger.cli.shell.connection import caller_options, find_caller
from twinledger.cli.shell.examples import exampled_command
from twinledger.cli.shell.failures import storage_errors
from twinledger.cli.shell.options import FILE, SECONDS
from twinledger.cli.shell.output import (
    table_text,
)
from twinledger.cli.shell.profiles import find_trusted
from twinledger.client import Identity, OperatedNode, ShutOut, connect
from twinledger.core.ledger import names
from twinledger.server.maintenance.node_status import shut_out_by_others
from twinledger.system.credentials.profile import Profile


@dataclass(frozen=True, slots=True)
class TargetNode:
    """The node that a command addresses, and the calling identity."""

    name: str
    trusted: Profile
    identity: Identity | None
    timeout_seconds: float

    def run[Result](self, work: Callable[[OperatedNode], Awaitable[Result]]) -> Result:
        """Connects to this node alone, does the work, and disconnects."""

        async def connected() -> Result:
            async with connect(
                self.name,
                profile=self.trusted,
                identity=self.identity,
                timeout_seconds=self.timeout_seconds,
                discover=False,
            ) as ledger:
                return await work(ledger.node(self.name))

        return asyncio.run(connected())


def _operated_options[Command: Callable[..., Any]](
    command: Command, *, required: bool = True
) -> Callable[..., Any]:
    """Adds `--node` and the caller's options; the command gets `operated`, or None without it."""

    @click.option(
        "--node", "name", metavar="NODE", required=required, help="Its id or client address."
    )
    @caller_options
    @click.option(
        "--timeout",
        "timeout_seconds",
        type=SECONDS,
        default=30.0,
        show_default=True,
        metavar="SECONDS",
        help="How long to wait for the answer.",
    )
    @wraps(command)
    def with_operated(
        *args: Any,
        name: str | None,
        devnet: Path | None,
        profile: Path | None,
        key: Path | None,
        timeout_seconds: float,
        **kwargs: Any,
    ) -> Any:
        operated = None
        if name:
            trusted = find_trusted(devnet, profile)
            identity = find_caller(devnet, profile, key, name)
            operated = TargetNode(name, trusted, identity, timeout_seconds)
        return command(*args, operated=operated, **kwargs)

    return with_operated


@exampled_command(
    "transfer-leadership",
    example="""
twinledger node transfer-leadership --node utility-1 --devnet D
twinledger node transfer-leadership --node 10.0.0.1:7101 --to sensors-1 --profile operator.toml
twinledger node transfer-leadership --node sensors-1 --call --profile operator.toml
""",
)
@click.option("--to", metavar="NODE_ID", help="The next leader. [default: the most up to date]")
@click.option("--call", is_flag=True, help="On a node that does not lead: ask for another leader.")
@_operated_options
def transfer_leadership(to: str | None, call: bool, operated: TargetNode) -> Answer:
    """Makes another node the leader, the one that puts changes in order.

    It waits until that node leads, and requires an admin or operator of the node's own member. With
    --call, a node that does not lead asks for another leader; the current one is replaced once more
    than half of the voting nodes ask.
    """
    if call and to is not None:
        raise click.UsageError("--call cannot name a leader with --to: the nodes hold an election")
    done = operated.run(
        lambda node: node.call_for_another_leader() if call else node.transfer_leadership(to)
    )
    return Answer(
        {"leader_id": done.leader_id, "term": done.term},
        f"{done.leader_id} leads term {done.term}.",
    )


@exampled_command(
    example="""
twinledger node drain --node utility-1 --devnet D
twinledger node drain --config node/node.toml --key operator.key
twinledger node drain --node utility-1 --undo --profile operator.toml
""",
)
@click.option("--undo", is_flag=True, help="Accept writes again instead.")
@click.option("--config", type=FILE, help="The node's node.toml: call it where it listens.")
@partial(_operated_options, required=False)
def drain(undo: bool, config: Path | None, operated: TargetNode | None) -> Answer:
    """Prepares a node for stopping: it refuses writes, gives up leadership and finishes its work.

    Waits until it is safe to stop. After --timeout it fails with NOT_DRAINED and the reason, and
    the node goes on preparing. A restart or --undo puts it back into service.
    """
    if config is not None and operated is None:
        operated = _of_config(config)
    elif config is not None or operated is None:
        raise click.UsageError("name the node by --config or by --node")
    operated.run(lambda node: node.take_writes() if undo else node.drain())
    state = "takes writes" if undo else "takes no writes and has finished its work: safe to stop"
    return Answer({"draining": not undo, "safe_to_stop": not undo}, f"{operated.name} {state}.")


@exampled_command(
    "shut-out",
    example="""
twinledger node shut-out regulator --node utility-1 --devnet D
twinledger node shut-out regulator --config node/node.toml
twinledger node shut-out regulator --undo --node utility-1 --profile operator.toml
""",
)
@click.argument("member")
@click.option("--undo", is_flag=True, help="Reconnect to its nodes instead.")
@click.option("--config", type=FILE, help="The node's node.toml; works while it is down.")
@partial(_operated_options, required=False)
def shut_out(member: str, undo: bool, config: Path | None, operated: TargetNode | None) -> Answer:
    """Cuts one node off from a member's nodes, at once and without using the ledger.

    Use it when a member's node keeps the others from recording changes: each of them shuts it out,
    and then they vote to remove it (docs/operations/hostile-member.md). It survives restarts, until
    --undo or until the ledger has removed the member. The member's clients are still served.

    It requires an admin or operator of the node's own member, and also lists the members that each
    other node reports as shut out. With --config no node is called: a running node applies the
    change within a second, a stopped one when it starts.
    """
    others = dict[str, Sequence[str] | None]()
    if operated is not None and config is None:
        node = operated.name
        done = operated.run(lambda own: own.hear_again(member) if undo else own.shut_out(member))
        others = asyncio.run(shut_out_by_others(node, operated.trusted, operated.identity))
    elif config is not None and operated is None:
        node, done = _write(config, names.member(member), undo=undo)
    else:
        raise click.UsageError("name the node by --config or by --node")
    narrate(f"{node} shuts out: {_listed(done.members)}.")
    narrate(f"Warning: {warning}" for warning in done.warnings)
    if not undo:
        unchecked = "The node's status says whether it can still order. " if config else ""
        narrate(f"{unchecked}To take it back, repeat this with --undo.", err=True)
    rows = [(other, _listed(members)) for other, members in others.items()]
    lines = ["", table_text(("OTHER NODE", "SHUTS OUT"), rows)] if rows else []
    record = {"node": node, "shut_out": done.members, "warnings": done.warnings, "others": others}
    return Answer(record, lines, is_bare=True)


def _of_config(config: Path) -> TargetNode:
    """Returns the node of a settings file, with the caller of the current command's options."""
    from twinledger.server.maintenance.node_folder import own_profile

    options = click.get_current_context().params
    trusted = own_profile(config)
    name = trusted.nodes[0].node_id
    identity = find_caller(options["devnet"], options["profile"], options["key"], name)
    return TargetNode(name, trusted, identity, options["timeout_seconds"])


def _listed(members: Sequence[str] | None) -> str:
    return "(no answer)" if members is None else ", ".join(members) or "nobody"


def _write(config: Path, member: str, *, undo: bool) -> tuple[str, ShutOut]:
    """Updates the node's file of shut-out members."""
    from twinledger.server.configuration import load
    from twinledger.server.monitoring.shutting_out import change

    settings = load(config)
    with storage_errors():
        members = change(settings.node.data_dir, member, undo=undo)
    return settings.node.id, ShutOut(tuple(sorted(members)), ())
