"""The options of the commands that name readers."""

import click

from twinledger.cli.shell.options import Command


def _check_readers(
    _ctx: click.Context, _parameter: click.Parameter, texts: tuple[str, ...]
) -> tuple[str, ...]:
    for text in texts:
        if not text.startswith(("member:", "identity:", "everyone")):
            kind = "identity" if "/" in text else "member"
            raise click.BadParameter(f"{text!r} is not a reader; did you mean {kind}:{text}?")
    return texts


readers_argument = click.argument(
    "readers", nargs=-1, required=True, callback=_check_readers, metavar="READER..."
)


def holder_options(command: Command) -> Command:
    """Adds `--for` and `--copies`; the command gets `readers` and `copies`."""
    readers = click.option(
        "--for",
        "readers",
        multiple=True,
        callback=_check_readers,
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
