"""Passphrases of key files: from the environment, else from a prompt, never from an argument."""

import os
import sys
from pathlib import Path

import click

from twinledger.credentials.external.reference import needs_pin
from twinledger.credentials.key_files import FILE_VARIABLE, VARIABLE, passphrase_of_environment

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
    if _is_set() or not sys.stdin.isatty():
        return passphrase_of_environment(path)
    return _prompt(f"{'PIN' if needs_pin(path) else 'Passphrase'} of {path}", twice=False)


def ask_pin(path: Path) -> bytes:
    """Does the same for the PIN of the token that a new key file is to refer to."""
    if _is_set() or not sys.stdin.isatty():
        return passphrase_of_environment(path)
    return _prompt(f"PIN of {path}", twice=False)


def new_passphrase(path: Path, sealed: bool) -> bytes | None:
    """Returns the passphrase for a new key file, or None if it is not to be sealed.

    Raises:
        LedgerError: KEY_LOCKED when the environment has none and this is no terminal.
    """
    if not sealed:
        return None
    if _is_set() or not sys.stdin.isatty():
        return passphrase_of_environment(path)
    return _prompt("New passphrase", twice=True)


def _is_set() -> bool:
    return bool(os.environ.get(VARIABLE) or os.environ.get(FILE_VARIABLE))


def _prompt(text: str, *, twice: bool) -> bytes:
    answer = click.prompt(text, hide_input=True, confirmation_prompt=twice, err=True)
    return str(answer).encode()
