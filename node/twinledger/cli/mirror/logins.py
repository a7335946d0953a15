"""`twinledger mirror login`: manages the logins of a mirror's users."""

import functools
import os
import sys
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from typing import Any

import click

from twinledger.cli.mirror.options import (
    DEFAULT_FOLDER,
    KEYS_VARIABLE,
    devnet_option,
    folder_option,
    logins_option,
    with_variables,
)
from twinledger.cli.shell.answers import Answer
from twinledger.cli.shell.examples import ExampledGroup
from twinledger.cli.shell.output import (
    fields_text,
    table_text,
)
from twinledger.devnet.layout import key_path
from twinledger.portal.signing import keys
from twinledger.portal.web import logins
from twinledger.portal.web.logins import Login
from twinledger.portal.web.settings import LOGINS_FILE


@click.group(cls=ExampledGroup, example="twinledger mirror login add ana utility/ana")
def login() -> None:
    """Manages who may look at a mirror.

    Each login stands for one identity of the ledger, and sees what that identity may read. A change
    counts at once, also while the mirror runs.
    """


sign_option = click.option(
    "--sign", is_flag=True, help="Let it write as that identity, at a mirror that runs with --sign."
)


def file_options(command: Callable[..., Any]) -> Callable[..., Any]:
    """Adds `--dir`, `--logins` and `--devnet`; the command gets `path`, the file of logins."""

    @with_variables
    @folder_option
    @logins_option
    @devnet_option
    @functools.wraps(command)
    def with_path(folder: Path | None, devnet: Path | None, **kwargs: Any) -> Any:
        default = (folder or (devnet or Path()) / DEFAULT_FOLDER) / LOGINS_FILE
        return command(path=kwargs.pop("logins") or default, **kwargs)

    return with_path


@login.command(
    example="""
twinledger mirror login add ana utility/ana --sign
twinledger mirror login add grafana utility/dashboard --generate
""",
)
@click.argument("name")
@click.argument("identity", metavar="MEMBER/NAME")
@click.option("--generate", is_flag=True, help="Make up a password, and print it this once.")
@sign_option
@click.option("--replace", is_flag=True, help="Change a login that exists; its sessions end.")
@file_options
def add(name: str, identity: str, generate: bool, sign: bool, replace: bool, path: Path) -> Answer:
    """Adds the login NAME, which sees what the identity MEMBER/NAME may read.

    It asks for a password of at least 12 characters, or without a terminal takes the first line of
    standard input. Without --sign the login only reads, and the identity's key is not needed.
    """
    logins.check_new(path, name, identity, replace=replace)
    password = logins.generate_password() if generate else _given_password(name)
    entry = logins.add(path, name, identity, password, replace=replace, signs=sign)
    fields = {"name": name, "identity": identity, "signs": sign, "file": str(path)}
    return entry_answer(
        fields | {"password": password} if generate else fields, key_warnings(path, entry)
    )


@login.command("list", example="twinledger mirror login list")
@file_options
def list_logins(path: Path) -> Answer:
    """Lists the logins, and the identity that each stands for."""
    entries = [entry for entry in logins.read(path).values() if not entry.is_token]
    record = [
        {"name": entry.name, "identity": entry.identity, "signs": entry.signs} for entry in entries
    ]
    rows = [(entry.name, entry.identity, yes_or_no(entry.signs)) for entry in entries]
    if not rows:
        return Answer(record, f"There are no logins in {path}.")
    return Answer(record, table_text(["name", "identity", "signs"], rows))


@login.command(example="twinledger mirror login remove ana")
@click.argument("name")
@file_options
def remove(name: str, path: Path) -> Answer:
    """Removes a login. Its sessions, open pages and streams end."""
    return entry_answer({"removed": name, "identity": logins.remove(path, name).identity})


def _given_password(name: str) -> str:
    if sys.stdin.isatty():
        prompt = f"Password for {name} (at least {logins.PASSWORD_LENGTH_MIN} characters)"
        return str(click.prompt(prompt, hide_input=True, confirmation_prompt=True, err=True))
    try:
        line = sys.stdin.buffer.readline(8 * logins.PASSWORD_LENGTH_MAX)
        return line.decode("utf-8-sig").rstrip("\r\n")
    except UnicodeDecodeError:
        raise click.UsageError("the password on standard input is not UTF-8") from None


def yes_or_no(flag: object) -> str:
    """Returns a flag as people read it."""
    return "yes" if flag else "no"


def key_warnings(path: Path, entry: Login) -> list[str]:
    """Returns a warning if a login signs, and its key is not where a mirror looks by default."""
    folder = Path(os.environ.get(KEYS_VARIABLE) or path.parent / keys.DEFAULT_FOLDER)
    file = folder / keys.file_name(entry.identity)
    devnet = click.get_current_context().params["devnet"]
    if not entry.signs or file.exists() or (devnet and key_path(devnet, entry.identity).exists()):
        return []
    return [f"Nothing is signed for it until {file} exists, or that file in the mirror's --keys."]


def entry_answer(fields: Mapping[str, object], warnings: Sequence[str] = ()) -> Answer:
    """Returns the answer that shows the fields of a login or token."""
    rows = [
        (name, yes_or_no(value) if isinstance(value, bool) else value)
        for name, value in fields.items()
    ]
    return Answer(fields, fields_text(rows), warnings)
