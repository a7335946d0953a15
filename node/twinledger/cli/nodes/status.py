"""`twinledger node status`: a node's status as text or JSON, or why it stopped."""

import asyncio
from collections.abc import Iterator
from dataclasses import asdict, replace
from pathlib import Path

import click

from twinledger.cli.shell.advice import complete_commands
from twinledger.cli.shell.answers import Answer
from twinledger.cli.shell.connection import caller_options, find_caller
from twinledger.cli.shell.examples import exampled_command
from twinledger.cli.shell.failures import report_to_programs
from twinledger.cli.shell.options import FILE, SECONDS
from twinledger.cli.shell.output import (
    fields_text,
    table_text,
    time_text,
)
from twinledger.cli.shell.profiles import find_trusted
from twinledger.cli.shell.sizes import growth_fields, size_text
from twinledger.client import HeldSeries, NodeStatus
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
def status(
    config: Path | None,
    name: str | None,
    devnet: Path | None,
    profile: Path | None,
    key: Path | None,
    seconds: float,
) -> Answer:
    """Shows a node's status or, if it is down and --config is given, why it last stopped.

    It requires the key of any role but device: --key, or else the key of the devnet or
    profile that the options or the environment name.

    Exits 1 if the node is down.
    """
    if (config is None) == (name is None):
        raise click.UsageError("name the node by --config or by --node")
    try:
        if config is None:
            trusted = find_trusted(devnet, profile)
            caller = find_caller(devnet, profile, key)
            reported = asyncio.run(ask_status(name or "", trusted, caller, seconds))
        else:
            from twinledger.server.maintenance.node_folder import ask_own_status

            caller = find_caller(devnet, profile, key)
            reported = asyncio.run(ask_own_status(config, caller, seconds))
    except LedgerError as error:
        if config is None or error.code is not Code.CONNECTION_LOST:
            raise
        return _down_answer(config, error)
    return Answer({"running": True, **to_json(reported)}, _status_lines(reported), is_bare=True)


def _down_answer(config: Path, error: LedgerError) -> Answer:
    from twinledger.server.maintenance.node_folder import last_exit

    lines = ["The node is down."]
    if (last := last_exit(config)) is None:
        lines.append("It left no record of why: it never ran, or it ended abruptly.")
    else:
        last = replace(last, next_step=complete_commands(last.next_step))
        lines.append(f"It stopped at {time_text(last.time_us)}: {last.sentence} [{last.code}]")
        if last.next_step:
            lines.append(f"  Next: {last.next_step}")
    report_to_programs(error)
    return Answer({"running": False, "last_exit": last and asdict(last)}, lines, exit_code=1)


def _status_lines(reported: NodeStatus) -> Iterator[str]:
    yield fields_text(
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
            ("executes", ", ".join(map(str, reported.protocol_versions))),
        ]
    )
    yield ""
    yield table_text(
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
        yield f"Warning: {complete_commands(fill_in(warning, node=reported.node_id))}"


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
