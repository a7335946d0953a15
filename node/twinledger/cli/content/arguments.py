"""The arguments that name readers, and those that touch private values.

A private value must stay out of transactions: after an erasure, a plain one could make it public.
"""

from collections.abc import Callable, Collection, Mapping
from typing import Any, Final

import click

from twinledger.cli.shell.advice import next_command
from twinledger.client import Code, LedgerError, Section
from twinledger.core.ledger.catalogue.steps import Step
from twinledger.core.ledger.names import overlap

_SECTIONS: Final = {
    "values": Section.REPORTED,
    "desired": Section.DESIRED,
    "increment": Section.REPORTED,
    "delete": Section.REPORTED,
}
"""The arguments that hold texts of the form PATH or PATH=VALUE."""


def private_arguments(
    typed: Mapping[str, Any], name: str, private: Collection[str]
) -> tuple[str, ...]:
    """Returns those texts of an argument whose path is at, above or below a private path."""

    def overlaps(text: str) -> bool:
        path = f"{_SECTIONS[name].value}/{text.partition('=')[0]}"
        return any(overlap(path, other) for other in private)

    return tuple(filter(overlaps, typed.get(name, ())))


def require_public(typed: Mapping[str, Any], private: Collection[str], *names: str) -> None:
    """Raises PROPERTY_IS_PRIVATE if one of these arguments touches a private path."""
    for name in names:
        for text in private_arguments(typed, name, private):
            path = text.partition("=")[0]
            detail = f"{path}; nothing was sent"
            if name == "delete":
                erase = next_command(Step.ERASE_CONTENT, content_name=path)
                detail += f". To erase all its versions: `{erase}`"
            raise LedgerError(Code.PROPERTY_IS_PRIVATE, detail)


def checked_readers(texts: tuple[str, ...]) -> tuple[str, ...]:
    """Returns readers as they were typed; suggests the form of one that is a bare name."""
    for text in texts:
        if not text.startswith(("member:", "identity:", "everyone", "custodian")):
            kind = "identity" if "/" in text else "member"
            raise click.UsageError(f"{text!r} is not a reader; did you mean {kind}:{text}?")
    return texts


def holder_options[Command: Callable[..., Any]](command: Command) -> Command:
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


def private_series_options[Command: Callable[..., Any]](command: Command) -> Command:
    """Adds `--for`, `--keep` and `--copies`; the command gets them as `Twins.record` takes them."""

    def checked(_ctx: object, _option: object, texts: tuple[str, ...]) -> tuple[str, ...] | None:
        checked_readers(tuple(text for text in texts if text != "all"))
        return texts or None

    readers = click.option(
        "--for",
        "readers",
        multiple=True,
        callback=checked,
        metavar="READER",
        help="Keep the samples private, for the twin's owner, your member and this reader:"
        " member:NAME, member:NAME:ROLE, identity:MEMBER/NAME or all. Or custodian, for whoever had"
        " the twin at a sample's time; your member is then not added. Repeat it for more. A private"
        " series stays so without it.",
    )
    keep = click.option(
        "--keep",
        metavar="DURATION",
        help="Keep the samples private, and destroy them after this time, such as 30d or 10y.",
    )
    copies = click.option(
        "--copies",
        type=click.IntRange(0, 32),
        default=0,
        metavar="N",
        help="Wait until this many members' nodes have stored private samples. Default: 2, or 1 if"
        " only one member may read them.",
    )
    return readers(keep(copies(command)))
