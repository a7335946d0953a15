"""The options of the commands that store content."""

import click

from twinledger.cli.shell.options import Command


def holder_options(command: Command) -> Command:
    """Adds `--for` and `--copies`; the command gets `readers` and `copies`."""
    readers = click.option(
        "--for",
        "readers",
        multiple=True,
        metavar="READER",
        help="Keep it private, for your member and this reader: member:NAME, member:NAME:ROLE or"
        " identity:MEMBER/NAME. Repeat it for more. Default: the readers that it has.",
    )
    copies = click.option(
        "--copies",
        type=click.IntRange(1, 32),
        metavar="N",
        help="Wait until this many members' nodes have stored what is private. Default: 2, or 1"
        " if only your member may read it.",
    )
    return readers(copies(command))
