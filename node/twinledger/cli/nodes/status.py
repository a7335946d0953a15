"""`twinledger node status`: a node's status as text or JSON, or why it stopped."""

import asyncio
import json
from dataclasses import asdict
from pathlib import Path
from typing import Any

import click

from twinledger.cli.shell.advice import completed
from twinledger.cli.shell.connection import caller_options, find_caller
from twinledger.cli.shell.examples import exampled_command
from twinledger.cli.shell.options import FILE, SECONDS
from twinledger.cli.shell.output import print_fields, print_json, print_table, time_text, wants_json
from twinledger.cli.shell.profiles import find_trusted
from twinledger.cli.shell.sizes import growth_fields, size_text
from twinledger.client import HeldSeries, NodeStatus
from twinledger.client.internal.connection import endpoints_named, endpoints_of
from twinledger.core.ledger.catalogue.steps import fill_in
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.json_form import to_json
from twinledger.server.maintenance.node_status import ask_status


@exampled_command(
    example="""
twinledger node status --config node/node.toml --key keys/admin.key
twinledger node status --node utility-1 --profile profile.toml --json
""",
)
@click.option("--config", type=FILE, help="The node's settings file, node.toml.")
@click.option("--node", "name", metavar="NODE", help="The node's id, or its client address.")
@caller_options
@click.option(
    "--timeout", "seconds", type=SECONDS, default=5.0, show_default=True, help="Seconds to wait."
)
@click.pass_context
def status(
    ctx: click.Context,
    config: Path | None,
    name: str | None,
    devnet: Path | None,
    profile: Path | None,
    key: Path | None,
    seconds: float,
) -> None:
    """Shows a node's status or, if it is down and --config is given, why it last stopped.

    It requires the key of any role but device: --key, or else the key of the devnet or
    profile that the options or the environment name.

    Exits 1 if the node is down.
    """
    if (config is None) == (name is None):
        raise click.UsageError("name the node by --config or by --node")
    if config is not None:
        from twinledger.server.maintenance.node_folder import own_endpoints

        endpoints = own_endpoints(config)
    else:
        endpoints = endpoints_named(name or "", endpoints_of(find_trusted(devnet, profile)))
    try:
        reported = asyncio.run(ask_status(endpoints, find_caller(devnet, profile, key), seconds))
    except LedgerError as error:
        if config is None or error.code is not Code.CONNECTION_LOST:
            raise
        _print_down(config, error)
        ctx.exit(1)
    if wants_json():
        print_json({"running": True, **to_json(reported)})
    else:
        _print_status(reported)


def _last_exit(config: Path) -> dict[str, Any] | None:
    """Returns how the node stopped, with the commands that mend it; raises DATA_MISSING."""
    from twinledger.server.configuration import load
    from twinledger.server.remedies import commands_to_mend, require_data
    from twinledger.server.storage.folder.data_folder import DataFolder

    settings = load(config)
    require_data(settings)
    node = settings.node
    last = DataFolder.last_exit(node.data_dir)
    if last is None:
        return None
    commands = commands_to_mend(
        last.code,
        node.id,
        needs_replacement=last.needs_replacement,
        keys=settings.keys.folder,
        genesis=node.genesis,
    )
    return asdict(last) | {"next_step": completed(last.next_step + commands)}


def _print_down(config: Path, error: LedgerError) -> None:
    last = _last_exit(config)
    if wants_json():
        print_json({"running": False, "last_exit": last})
        click.echo(json.dumps({"code": error.code, "message": error.message}), err=True)
        return
    click.echo("The node is down.")
    if last is None:
        click.echo("It left no record of why: it never ran, or it ended abruptly.")
        return
    click.echo(f"It stopped at {time_text(last['time_us'])}: {last['sentence']} [{last['code']}]")
    if last["next_step"]:
        click.echo(f"  Next: {last['next_step']}")


def _print_status(reported: NodeStatus) -> None:
    print_fields(
        [
            ("node", reported.node_id),
            ("member", reported.member),
            ("chain id", reported.chain_id.hex()),
            ("role", reported.role),
            ("ready", reported.ready),
            ("term", reported.term),
            ("leader", reported.leader_id),
            ("shut out", ", ".join(reported.shut_out) or "nobody"),
            ("height", reported.height),
            ("committed", reported.committed_height),
            ("applied", reported.applied_height),
            ("certified", reported.certified_height),
            ("signed", reported.signed_height),
            ("head", reported.head.hex()),
            ("block time", time_text(reported.block_time_us)),
            ("pool", f"{reported.pool_transactions} of {reported.pool_capacity} transactions"),
            ("clock", _clock_text(reported.clock_ahead_us)),
            ("disk free", f"{reported.disk_free_bytes >> 20} MiB"),
            *growth_fields(reported.growth),
            *_series_fields(reported.private_series),
            ("uptime", f"{reported.uptime_us / 1e6:.0f} s"),
            ("version", reported.version),
            ("protocol", _protocol_text(reported)),
            ("executes", ", ".join(map(str, reported.protocol_versions or [1]))),
        ]
    )
    click.echo()
    print_table(
        ("PEER", "ADDRESS", "CONNECTED", "REACHES IT", "HEIGHT", "CLOCK", "ROUND TRIP"),
        [
            (
                peer.node_id,
                peer.address,
                peer.connected,
                peer.reaches_node,
                peer.match_height if reported.leader_id == reported.node_id else None,
                _clock_text(peer.clock_ahead_us),
                _milliseconds(peer.round_trip_us),
            )
            for peer in reported.peers
        ],
    )
    for warning in reported.warnings:
        click.echo(f"Warning: {completed(fill_in(warning, node=reported.node_id))}")


def _protocol_text(reported: NodeStatus) -> str | None:
    if reported.pending_protocol is None:
        return None if reported.protocol is None else str(reported.protocol)
    pending = f"{reported.pending_protocol} from block {reported.pending_protocol_height} on"
    return f"{reported.protocol}; {pending}"


def _clock_text(ahead_us: int | None) -> str:
    return "-" if ahead_us is None else f"{ahead_us / 1e6:+.1f} s"


def _milliseconds(time_us: int | None) -> str:
    return "-" if time_us is None else f"{time_us / 1e3:.1f} ms"


def _series_fields(held: HeldSeries | None) -> list[tuple[str, str]]:
    return [("private series", size_text(held.stored_bytes))] if held else []
