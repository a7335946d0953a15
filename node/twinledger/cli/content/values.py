"""Keeps private values out of transactions: even a refused one is in a block, for every member."""

from collections.abc import Collection, Mapping
from typing import Any, Final

from twinledger.cli.shell.advice import next_command
from twinledger.client import Code, LedgerError, Section
from twinledger.client.content.private_paths import is_within
from twinledger.ledger.catalogue.steps import Step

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
        return any(is_within(path, each) or is_within(each, path) for each in private)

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
