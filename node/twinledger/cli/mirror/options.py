"""The options that name a mirror's ledger, its folder and its database.

Commands that seldom need a mirror have them too, so its code is imported only when it is used.
"""

from __future__ import annotations

import functools
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

import click
from click.core import ParameterSource

from twinledger.cli.shell.connection import Connection, verified_connection_options
from twinledger.cli.shell.options import DIRECTORY, FILE, connection_option
from twinledger.cli.shell.output import print_warnings
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.system.credentials.profile import Profile

if TYPE_CHECKING:
    from twinledger.mirror.following.link import Source

DATABASE_VARIABLE: Final = "TWINLEDGER_MIRROR_DATABASE"
DEFAULT_FOLDER: Final = "mirror"
_SQLITE_FILE: Final = "mirror.sqlite"
DEFAULT_DATABASE: Final = Path(DEFAULT_FOLDER, _SQLITE_FILE)
_VARIABLES: Final = {
    f"--{name}": f"TWINLEDGER_MIRROR__{name.upper().replace('-', '_')}"
    for name in (
        *("as", "node", "timeout", "dir", "database", "listen", "probes"),
        *("tls-certificate", "tls-key", "require-login", "logins", "allow-origin"),
        *("open", "public-url", "sso"),
        *("sign", "keys", "allow-admin-key"),
        *("webhooks", "access-log"),
        *("no-triggers", "copy-when-behind"),
        *("lake", "lake-every", "sql-keep", "series-quota-mib"),
    )
}
"""The variable of each option of `mirror run`. --profile and --devnet have their own."""
FOLDER_VARIABLE: Final = _VARIABLES["--dir"]
KEYS_VARIABLE: Final = _VARIABLES["--keys"]


@dataclass(frozen=True, slots=True)
class Files:
    """A mirror's folder, and the path or address of its database, which may hold a password."""

    folder: Path
    database: str


folder_option = connection_option(
    "--dir",
    "folder",
    type=DIRECTORY,
    help=f"The mirror's folder. [default: {DEFAULT_FOLDER}, here or in a trial ledger]",
)

devnet_option = click.option(
    "--devnet",
    type=DIRECTORY,
    envvar="TWINLEDGER_DEVNET",
    help="Use the mirror of the trial ledger in this folder. [environment: TWINLEDGER_DEVNET]",
)
logins_option = click.option(
    "--logins", type=FILE, help="The file of logins. [default: logins.json in the mirror's folder]"
)


def with_variables(command: Callable[..., Any]) -> Callable[..., Any]:
    """Lets TWINLEDGER_MIRROR__OPTION stand in for each option that `mirror run` has too."""
    for option in vars(command)["__click_params__"]:
        if variable := _VARIABLES.get(option.opts[0]):
            option.envvar = [variable, option.envvar] if option.envvar else variable
    return command


def require_known_variables() -> None:
    """Raises CONFIG_INVALID for a mistyped variable, which might leave a mirror without logins."""
    from twinledger.system.files.settings import MIRROR_PREFIX, setting_variables, spelling_warnings

    print_warnings(spelling_warnings({*_VARIABLES.values()} - {_VARIABLES["--database"]}))
    if unknown := setting_variables(MIRROR_PREFIX).keys() - _VARIABLES.values():
        detail = f"{min(unknown)}: there is no such setting; see docs/operations/mirror.md"
        raise LedgerError(Code.CONFIG_INVALID, detail)


def mirror_options(command: Callable[..., Any]) -> Callable[..., Any]:
    """Adds the connection options, `--dir` and `--database`; the command also gets `files`."""
    return with_variables(verified_connection_options(files_options(command)))


def files_options(command: Callable[..., Any]) -> Callable[..., Any]:
    """Adds `--dir` and `--database` to a command that gets `connection`; it also gets `files`."""

    @folder_option
    @connection_option(
        "--database",
        metavar="URL",
        envvar=DATABASE_VARIABLE,
        help=f"postgresql://... or a file, instead of {_SQLITE_FILE} in that folder. Other users of"
        f" this machine can read an option, so give a password by the environment:"
        f" {DATABASE_VARIABLE}.",
    )
    @functools.wraps(command)
    def with_files(
        connection: Connection, folder: Path | None, database: str | None, **kwargs: Any
    ) -> Any:
        devnet = connection.target.devnet
        folder = (folder or (devnet.path if devnet else Path()) / DEFAULT_FOLDER).absolute()
        files = Files(folder, database or str(folder / _SQLITE_FILE))
        return command(connection=connection, files=files, **kwargs)

    return with_files


def source_of(connection: Connection) -> Source:
    """Returns the ledger that a mirror follows; raises MIRROR_NOT_ALLOWED without an identity."""
    from twinledger.mirror.following.link import Source

    target, file = connection.target, connection.profile_file
    if target.identity is None or file is None:
        raise LedgerError(Code.MIRROR_NOT_ALLOWED, "the profile names no key")
    given = click.get_current_context().get_parameter_source("timeout_seconds")
    seconds = None if given is ParameterSource.DEFAULT else connection.timeout_seconds
    profile = functools.partial(Profile.load, file)
    return Source(profile, target.identity, connection.node, target.file, seconds)
