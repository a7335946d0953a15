"""Help texts and errors are for readers who have never heard of Merkle trees."""

import re
from collections.abc import Iterator

import click

from tests.unit.cli.written_commands import ALL
from twinledger.cli.shell.lazy_group import LazyGroup
from twinledger.core.ledger.catalogue import CATALOGUE

JARGON = re.compile(
    r"\b(merkle|root|leaf|inclusion|consistency|head|cosign\w*|witness(?:es)?|term|quorum|raft"
    r"|tile|canonical\w*|nonce|epoch|fork|bundle|anchor\w*|consensus|invariant)s?\b",
    re.IGNORECASE,
)
NAMES = re.compile(r"`[^`]+`|--[\w-]+|docs/\S+|\b[A-Z][A-Z_]+\b(\.\w+)?")
"""What is typed or opened as it stands: commands, options, pages, placeholders and codes."""

EXCEPTIONS = {
    # The option bears the key's name, so its help says what that key is.
    ("node rotate-key", "witness"),
}


def jargon_in(text: str) -> set[str]:
    return {word.lower() for word in JARGON.findall(NAMES.sub("", text))}


def texts_of(command: click.Command) -> Iterator[str]:
    yield command.help or ""
    yield from (each.help or "" for each in command.params if isinstance(each, click.Option))
    if isinstance(command, LazyGroup):
        formatter = click.HelpFormatter()
        command.format_commands(click.Context(command), formatter)
        yield re.sub(r"(?m)^  \S+", "", formatter.getvalue())


def test_jargon_is_recognized_in_prose_but_not_in_what_is_typed() -> None:
    assert jargon_in("Witnesses cosigned two heads") == {"witnesses", "cosigned", "head"}
    assert jargon_in("`block get head`, --trusted-head, docs/tiles.md, WITNESS, ahead") == set()


def test_no_help_text_uses_jargon() -> None:
    used = {
        (" ".join(path), word)
        for path, command in ALL.items()
        for text in texts_of(command)
        for word in jargon_in(text)
    }
    assert used == EXCEPTIONS


def test_no_error_of_the_catalogue_uses_jargon() -> None:
    used = {
        (code.name, word)
        for code, entry in CATALOGUE.items()
        for word in jargon_in(f"{entry.sentence}. {entry.next_step}")
    }
    assert used == set()
