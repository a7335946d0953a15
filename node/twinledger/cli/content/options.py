"""The options of the commands that name readers."""

import click

from twinledger.cli.shell.options import Command


def checked_readers(texts: tuple[str, ...]) -> tuple[str, ...]:
    """Returns readers as they were typed; suggests the form of one that is a bare name."""
    for text in texts:
        if not text.startswith(("member:", "identity:", "everyone")):
            kind = "identity" if "/" in text else "member"
            raise click.UsageError(f"{text!r} is not a reader; did you mean {kind}:{text}?")
    return texts


def holder_options(command: Command) -> Command:
    """Adds `--for` and `--copies`; the command gets `readers` and `copies`."""
    readers = click.option(
        "--for",
        "readers",
        multiple=True,
        callback=lambda _ctx, _option, texts: checked_readers(texts),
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
