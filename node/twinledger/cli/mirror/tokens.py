"""`twinledger mirror token`: the credentials of applications that call a mirror's REST routes."""

import time
from pathlib import Path

import click

from twinledger.cli.mirror.logins import (
    entry_answer,
    file_options,
    key_warnings,
    sign_option,
    yes_or_no,
)
from twinledger.cli.shell.answers import Answer
from twinledger.cli.shell.examples import ExampledGroup
from twinledger.cli.shell.output import table_text
from twinledger.core.ledger.canonical import Timestamp
from twinledger.core.ledger.limits import DAY_US
from twinledger.portal.web import logins
from twinledger.portal.web.logins import Login


@click.group(cls=ExampledGroup, example="twinledger mirror token add erp utility/erp --sign")
def token() -> None:
    """Manages the tokens with which applications call a mirror.

    An application sends its token in the header "Authorization: Bearer TOKEN", and has the rights
    of one identity. A change counts at once, also while the mirror runs.
    """


@token.command(example="twinledger mirror token add erp utility/erp --sign --days 365")
@click.argument("name")
@click.argument("identity", metavar="MEMBER/NAME")
@sign_option
@click.option("--days", type=click.IntRange(1, 36_500), help="Let it expire after so many days.")
@click.option("--replace", is_flag=True, help="Revoke the token of this name, and make a new one.")
@file_options
def add(
    name: str, identity: str, sign: bool, days: int | None, replace: bool, path: Path
) -> Answer:
    """Makes the token NAME for the identity MEMBER/NAME, and prints it this once.

    Without --sign it only reads.
    """
    expires_at_us = time.time_ns() // 1000 + days * DAY_US if days else 0
    entry, text = logins.add_token(
        path, name, identity, signs=sign, expires_at_us=expires_at_us, replace=replace
    )
    return entry_answer(
        _fields(entry) | {"file": str(path), "token": text}, key_warnings(path, entry)
    )


@token.command("list", example="twinledger mirror token list")
@file_options
def list_tokens(path: Path) -> Answer:
    """Lists the tokens by name. The tokens themselves are stored nowhere."""
    tokens = [_fields(entry) for entry in logins.read(path).values() if entry.is_token]
    rows = [
        (entry["name"], entry["identity"], yes_or_no(entry["signs"]), entry["expires"] or "never")
        for entry in tokens
    ]
    if not rows:
        return Answer(tokens, f"There are no tokens in {path}.")
    return Answer(tokens, table_text(["name", "identity", "signs", "expires"], rows))


@token.command(example="twinledger mirror token remove erp")
@click.argument("name")
@file_options
def remove(name: str, path: Path) -> Answer:
    """Revokes a token. Its streams end, and nothing more is signed for it."""
    return entry_answer(
        {"removed": name, "identity": logins.remove(path, name, is_token=True).identity}
    )


def _fields(entry: Login) -> dict[str, str | bool | None]:
    expires = Timestamp(entry.expires_at_us).isoformat() if entry.expires_at_us else None
    return {
        "name": entry.name,
        "identity": entry.identity,
        "signs": entry.signs,
        "expires": expires,
    }
