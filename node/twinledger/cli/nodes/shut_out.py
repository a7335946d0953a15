"""`node shut-out`: the way out while a member's node does harm."""

import asyncio
from collections import defaultdict
from collections.abc import Sequence
from pathlib import Path
from typing import Final

import click

from twinledger.cli.nodes.duties import Operated, maybe_operated_options
from twinledger.cli.nodes.status import ask_status
from twinledger.cli.shell.examples import ExampledCommand
from twinledger.cli.shell.extras import load_part
from twinledger.cli.shell.failures import failures_told
from twinledger.cli.shell.options import FILE, json_option
from twinledger.cli.shell.output import print_json, print_table
from twinledger.client import ShutOut
from twinledger.client.connection.nodes import Endpoint, endpoints_of
from twinledger.ledger import names
from twinledger.ledger.errors import LedgerError

_ANSWER_S: Final = 3.0
"""What another node has to answer: the one that does harm may never."""


@click.command(
    "shut-out",
    cls=ExampledCommand,
    example="""
twinledger node shut-out regulator --node utility-1 --devnet D
twinledger node shut-out regulator --config node/node.toml
twinledger node shut-out regulator --undo --node utility-1 --profile operator.toml
""",
)
@click.argument("member")
@click.option("--undo", is_flag=True, help="Hear and call its nodes again instead.")
@click.option("--config", type=FILE, help="The node's node.toml: on its machine, also when down.")
@json_option
@maybe_operated_options
def shut_out(
    member: str, undo: bool, config: Path | None, as_json: bool, operated: Operated | None
) -> None:
    """Has one node neither hear nor call the nodes of a member, at once and without the ledger.

    For when a member's node keeps the others from ordering: each of them shuts it out, and then
    they vote to remove it (docs/operations/hostile-member.md). It lasts over restarts, until --undo
    or until the ledger has removed the member. The member's clients are served as before.

    An admin or operator of the node's own member may ask; the answer says whom the other nodes shut
    out, as each of them says. With --config nobody is asked: a node that runs follows within a
    second, one that is down when it starts.
    """
    if (config is None) == (operated is None):
        raise click.UsageError("name the node by --config or by --node")
    others = dict[str, Sequence[str] | None]()
    if operated is not None:
        node = operated.name
        done = operated.run(lambda n: n.hear_again(member) if undo else n.shut_out(member))
        others = asyncio.run(_ask_others(operated))
    else:
        node, done = _write(config, names.member(member), undo=undo)
    if as_json:
        fields = {"shut_out": done.members, "warnings": done.warnings, "others": others}
        print_json({"node": node, **fields})
        return
    click.echo(f"{node} shuts out: {_listed(done.members)}.")
    for warning in done.warnings:
        click.echo(f"Warning: {warning}")
    if others:
        click.echo()
        print_table(("OTHER NODE", "SHUTS OUT"), [(n, _listed(m)) for n, m in others.items()])


def _listed(members: Sequence[str] | None) -> str:
    return "(no answer)" if members is None else ", ".join(members) or "nobody"


async def _ask_others(operated: Operated) -> dict[str, Sequence[str] | None]:
    """Return whom each other node of the profile shuts out; None of one that does not answer."""
    endpoints = defaultdict[str, list[Endpoint]](list)
    for each in endpoints_of(operated.trusted):
        if operated.name not in (each.node_id, each.address):
            endpoints[each.node_id].append(each)

    async def ask(ways: Sequence[Endpoint]) -> Sequence[str] | None:
        try:
            status = await ask_status(ways, operated.identity, _ANSWER_S)
        except LedgerError:
            return None
        return [name for name in status.shut_out if names.is_name(name)]  # it may be any text

    answers = await asyncio.gather(*map(ask, endpoints.values()))
    return dict(zip(endpoints, answers, strict=True))


def _write(config: Path | None, member: str, *, undo: bool) -> tuple[str, ShutOut]:
    """Change the file that the node follows."""
    settings = load_part("twinledger.node.configuration", "node").load(config)
    part = load_part("twinledger.node.monitoring.shutting_out", "node")
    with failures_told():
        members = part.change(settings.node.data_dir, member, undo=undo)
    return settings.node.id, ShutOut(tuple(sorted(members)), ())
