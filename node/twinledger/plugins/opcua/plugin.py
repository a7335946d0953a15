"""The connector for OPC UA."""

from collections.abc import AsyncIterator, Sequence
from dataclasses import replace
from pathlib import Path
from typing import Any, Final

import click

from twinledger.connectors.inspection import (
    Inspection,
    OutboxInspection,
    Report,
    StatusReport,
    Table,
)
from twinledger.connectors.plugin import Connector, Setup
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.escapes import path_name, twin_name
from twinledger.core.proofs.wording.phrases import plural, time_text
from twinledger.plugins.opcua.settings import PREFIX, NodeName, Settings, load, node_name
from twinledger.plugins.opcua.variables import Cause, Gap, read_gaps
from twinledger.system.files import platform
from twinledger.system.files.settings import read_settings, setting_variables
from twinledger.system.files.text import plain_text
from twinledger.system.files.user_files import read_file, write_new_file

_GAP_ROWS_MAX: Final = 20
_MINUTE_US: Final = 60_000_000
_FILE: Final = click.Path(dir_okay=False, path_type=Path)


def _node(_context: click.Context, _option: object, text: str | None) -> NodeName | None:
    try:
        return None if text is None else node_name(text)
    except ValueError as error:
        raise click.BadParameter(str(error)) from error


class OpcUa(Connector):
    """Records the variables of an OPC UA server, each value once.

    docs/connectors/opcua.md describes the settings. It runs until it receives SIGTERM or Ctrl-C,
    and also while the server or the ledger is down. After an outage it reads the server's history,
    or notes a gap for `connect status`. Killing it is always safe. With --json every report is one
    object on a line of standard output.
    """

    settings = Settings
    table = "server"
    extra = "opcua"
    example = """
twinledger connect opcua --config server.toml --browse plant.toml
twinledger connect opcua --config plant.toml --create-twins admin.key
twinledger connect opcua --config plant.toml --check
twinledger connect opcua --config plant.toml
"""
    options = (
        click.Option(
            ["--browse"],
            metavar="NEW_FILE",
            type=_FILE,
            help="Only write a copy of the settings that also maps the server's variables, and"
            " exit.",
        ),
        click.Option(
            ["--under"],
            metavar="NODE",
            callback=_node,
            help="With --browse: begin at this object, such as 'nsu=urn:plant;s=Line1'.",
        ),
        click.Option(
            ["--create-twins"],
            metavar="KEY",
            type=_FILE,
            help="Only create the missing twins and note their units, with this key, and exit.",
        ),
    )

    def load(self, file: Path, prefix: str) -> Settings:
        """Reads the settings."""
        return load(file, prefix)

    def check(self, setup: Setup) -> AsyncIterator[tuple[str, str | LedgerError]]:
        """Tries the server and the ledger."""
        from twinledger.plugins.opcua.checking import check

        return check(setup.settings, setup.identity)

    async def run(self, setup: Setup) -> None:
        """Records until it is cancelled."""
        from twinledger.plugins.opcua.running import run

        def announce(count: int) -> None:
            text = f"Subscribed to {plural(count, 'variable')}."
            setup.announce(Report({"subscribed": count}, text))

        if not setup.settings.variables:
            detail = f"{setup.file} has no [[variables]]"
            step = "Have --browse NEW_FILE propose them."
            raise LedgerError(Code.CONFIG_INVALID, detail, next_step=step)
        await run(setup.settings, setup.identity, setup.on_problem, announce)

    def run_task(self, setup: Setup, **options: Any) -> Report:
        """Browses the server, or creates the twins."""
        if options["browse"] and options["create_twins"]:
            raise click.UsageError("Give either --browse or --create-twins.")
        if options["browse"]:
            return _browse(setup, options["browse"], options["under"])
        if options["under"]:
            raise click.UsageError("--under needs --browse.")
        return _create_twins(setup, options["create_twins"])

    def inspect(self, setup: Setup) -> Inspection:
        """Returns the inspection of the outbox, which also notes gaps."""
        return _InspectionWithGaps(setup.settings.outbox.file)


def _browse(setup: Setup, new_file: Path, under: NodeName | None) -> Report:
    from twinledger.plugins.opcua import browsing, checking

    if new_file.exists() or new_file.resolve().parent != setup.file.resolve().parent:
        raise click.UsageError("--browse needs a new file in the folder of the settings.")
    text = plain_text(read_file(setup.file, Code.CONFIG_INVALID)).decode().rstrip() + "\n"
    proposal = platform.run_with_sockets(
        browsing.propose(setup.settings, under or browsing.OBJECTS)
    )
    text = "\n".join([text, *proposal.tables])
    proposed = read_settings(new_file, Settings, setting_variables(PREFIX), text)
    write_new_file(new_file, text.encode())
    count = len(proposal.tables)
    twins = len(proposal.twins)
    lines = [
        f"Wrote {new_file}, which adds {plural(count, 'variable')} of {plural(twins, 'twin')}.",
        *(f"Left out: {number:,} {reason}." for reason, number in proposal.left_out.items()),
        f"The readings: {checking.privacy_remark(proposed)}.",
        "Next: edit it as you like, and run this command on it with --create-twins KEY.",
    ]
    record = {"file": new_file, "variables": count, "twins": twins, "left_out": proposal.left_out}
    return Report(record, "\n".join(lines))


def _create_twins(setup: Setup, key: Path) -> Report:
    from twinledger.plugins.opcua import checking, destinations

    work = checking.create_twins(setup.settings, setup.load_key(key))
    twins, public, private = platform.run_with_sockets(work)
    text = f"Created {plural(len(twins), 'twin')}."
    for count, manner in (public, "in public"), (private, "in private"):
        if count:
            text += f" Noted {plural(count, 'unit')} {manner}, under {destinations.UNITS}."
    return Report({"created": twins, "units": public + private, "public_units": public}, text)


class _InspectionWithGaps(OutboxInspection):
    def status(self) -> StatusReport:
        status = super().status()
        gaps = read_gaps(self.file)
        details = [_gap_table(gaps)] if gaps else []
        return replace(status, record=status.record | {"gaps": gaps}, details=details)


def _gap_table(gaps: Sequence[Gap]) -> Table:
    """An outage is a gap of many variables, so those of one minute and cause share a row."""
    groups: dict[tuple[int, str], list[Gap]] = {}
    for gap in gaps:
        groups.setdefault((gap.noticed_us // _MINUTE_US, gap.cause), []).append(gap)
    rows = []
    for (_, cause), group in [*groups.items()][-_GAP_ROWS_MAX:]:
        names = f"{path_name(group[0].name)} of {twin_name(group[0].twin)}"
        if others := len({(gap.twin, gap.name) for gap in group}) - 1:
            names += f" and {others:,} more"
        after = time_text(min(gap.after_us for gap in group))
        before = time_text(max(gap.before_us for gap in group))
        rows.append([after, before, names, str(Cause.__members__.get(cause, cause))])
    heading = f"Values may be missing in {plural(len(gaps), 'gap')}; --json lists each."
    return Table(("after", "before", "variables", "cause"), rows, heading)


CONNECTOR: Final = OpcUa()
