"""`twinledger connect opcua`."""

from pathlib import Path

import click

from twinledger.cli.connect.reports import (
    config_option,
    identity_of,
    print_checks,
    print_problem,
    warn_of_spelling,
)
from twinledger.cli.shell.examples import ExampledCommand
from twinledger.cli.shell.options import FILE
from twinledger.cli.shell.output import print_answer, print_json_line, wants_json
from twinledger.cli.shell.passphrases import ask_passphrase
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.proofs.wording.phrases import plural
from twinledger.plugins.opcua.settings import NodeName, Settings, load, node_name
from twinledger.system.credentials.identity import Identity
from twinledger.system.files import platform
from twinledger.system.files.extras import needing_extra
from twinledger.system.files.settings import (
    OPCUA_PREFIX,
    read_settings,
    setting_variables,
    variables_of,
)
from twinledger.system.files.text import plain_text
from twinledger.system.files.user_files import read_file, write_new_file


def _node(_context: click.Context, _option: object, text: str | None) -> NodeName | None:
    try:
        return None if text is None else node_name(text)
    except ValueError as error:
        raise click.BadParameter(str(error)) from error


@click.command(
    cls=ExampledCommand,
    example="""
twinledger connect opcua --config server.toml --browse plant.toml
twinledger connect opcua --config plant.toml --create-twins admin.key
twinledger connect opcua --config plant.toml --check
twinledger connect opcua --config plant.toml
""",
)
@config_option
@click.option(
    "--browse",
    metavar="NEW_FILE",
    type=click.Path(dir_okay=False, path_type=Path),
    help="Only write a copy of the settings that also maps the server's variables, and exit.",
)
@click.option(
    "--under",
    metavar="NODE",
    callback=_node,
    help="With --browse: begin at this object, such as 'nsu=urn:plant;s=Line1'.",
)
@click.option(
    "--create-twins",
    metavar="KEY",
    type=FILE,
    help="Only create the missing twins and note their units, with this key file, and exit.",
)
@click.option(
    "--check", is_flag=True, help="Only try the settings, the server and the ledger, and exit."
)
def opcua(
    config: Path,
    browse: Path | None,
    under: NodeName | None,
    create_twins: Path | None,
    check: bool,
) -> None:
    """Records the variables of an OPC UA server, each value once.

    It runs until it receives SIGTERM or Ctrl-C, and also while the server or the ledger is down.
    After an outage it reads the server's history, or notes a gap for `connect status`. Killing it
    is always safe. With --json every report is one object on a line of standard output.
    """
    if sum(map(bool, (browse, create_twins, check))) > 1:
        raise click.UsageError("Give only one of --browse, --create-twins and --check.")
    if under and not browse:
        raise click.UsageError("--under needs --browse.")
    with needing_extra("opcua"):
        from twinledger.plugins.opcua import checking, destinations, running

    warn_of_spelling(variables_of(Settings, OPCUA_PREFIX))
    settings = load(config)
    if browse:
        _browse(config, settings, browse, under)
    elif create_twins:
        creator = Identity.load(create_twins, ask_passphrase)
        work = checking.create_twins(settings, creator)
        twins, public, private = platform.run_with_sockets(work)
        text = f"Created {plural(len(twins), 'twin')}."
        for count, how in (public, "in public"), (private, "in private"):
            if count:
                text += f" Noted {plural(count, 'unit')} {how}, under {destinations.UNITS}."
        print_answer({"created": twins, "units": public + private, "public_units": public}, text)
    elif check:
        results = checking.check(settings, identity_of(config, settings.ledger))
        if not platform.run_with_sockets(print_checks(results)):
            raise SystemExit(1)
    elif not settings.variables:
        step = "Have --browse NEW_FILE propose them."
        raise LedgerError(Code.CONFIG_INVALID, f"{config} has no [[variables]]", next_step=step)
    else:
        identity = identity_of(config, settings.ledger)
        run = running.run(settings, identity, print_problem, _print_subscription)
        platform.run_with_sockets(platform.until_stopped(run))


def _print_subscription(count: int) -> None:
    if wants_json():
        print_json_line({"subscribed": count})
    else:
        click.echo(f"Subscribed to {plural(count, 'variable')}.")


def _browse(config: Path, settings: Settings, file: Path, under: NodeName | None) -> None:
    from twinledger.plugins.opcua import browsing, checking

    if file.exists() or file.resolve().parent != config.resolve().parent:
        raise click.UsageError("--browse needs a new file in the folder of the settings.")
    text = plain_text(read_file(config, Code.CONFIG_INVALID)).decode().rstrip() + "\n"
    proposal = platform.run_with_sockets(browsing.propose(settings, under or browsing.OBJECTS))
    text = "\n".join([text, *proposal.tables])
    proposed = read_settings(file, Settings, setting_variables(OPCUA_PREFIX), text)
    write_new_file(file, text.encode())
    count, twins = len(proposal.tables), len(proposal.twins)
    lines = [f"Wrote {file}, which adds {plural(count, 'variable')} of {plural(twins, 'twin')}."]
    lines += [f"Left out: {number:,} {reason}." for reason, number in proposal.left_out.items()]
    lines.append(f"The readings: {checking.privacy_remark(proposed)}.")
    lines.append("Next: edit it as you like, and run this command on it with --create-twins KEY.")
    answer = {"file": str(file), "variables": count, "twins": twins, "left_out": proposal.left_out}
    print_answer(answer, "\n".join(lines))
