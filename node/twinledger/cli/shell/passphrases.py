"""Passphrases of key files: from the environment, else from a prompt, never from an argument."""

import os
import sys
from pathlib import Path
from typing import Any, Final

import click

from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.system.credentials.external.reference import needs_pin
from twinledger.system.credentials.key_files import (
    FILE_VARIABLE,
    VARIABLE,
    passphrase_of_environment,
)

_SERVED_AS_PIN: Final = "twinledger.cli.served_as_pin"

sealed_option = click.option(
    "--sealed",
    is_flag=True,
    help="Protect the private keys with a passphrase. It is taken from TWINLEDGER_PASSPHRASE"
    " or TWINLEDGER_PASSPHRASE_FILE, or else asked for.",
)


def ask_passphrase(path: Path) -> bytes:
    """Returns the passphrase for reading a key file; prompts only on a terminal.

    Raises:
        LedgerError: KEY_LOCKED when the environment has none and this is no terminal.
    """
    if needs_pin(path):
        return ask_pin(path)
    if _is_set() or not sys.stdin.isatty():
        return passphrase_of_environment(path)
    return _prompt(f"Passphrase of {path}", twice=False)


def ask_pin(path: Path) -> bytes:
    """Returns the PIN of the token that a key file refers to; prompts only on a terminal."""
    if _is_set() or not sys.stdin.isatty():
        _meta()[_SERVED_AS_PIN] = True
        return passphrase_of_environment(path)
    return _prompt(f"PIN of {path}", twice=False)


def new_passphrase(path: Path, sealed: bool) -> bytes | None:
    """Returns the passphrase for a new key file, or None if it is not to be sealed.

    Raises:
        LedgerError: without a terminal, KEY_LOCKED if the environment has none, and CONFIG_INVALID
            if it has a token's PIN.
    """
    if not sealed:
        return None
    is_terminal = sys.stdin.isatty()
    if _meta().get(_SERVED_AS_PIN):
        # Whoever copied the file could guess a short PIN, and would then have the token's too.
        if not is_terminal:
            detail = f"{path} must not be sealed with the token's PIN; run this on a terminal"
            raise LedgerError(Code.CONFIG_INVALID, detail)
    elif _is_set() or not is_terminal:
        return passphrase_of_environment(path)
    return _prompt("New passphrase", twice=True)


def _meta() -> dict[str, Any]:
    ctx = click.get_current_context(silent=True)
    return ctx.meta if ctx else {}


def _is_set() -> bool:
    return bool(os.environ.get(VARIABLE) or os.environ.get(FILE_VARIABLE))


def _prompt(text: str, *, twice: bool) -> bytes:
    answer = click.prompt(text, hide_input=True, confirmation_prompt=twice, err=True)
    return str(answer).encode()
