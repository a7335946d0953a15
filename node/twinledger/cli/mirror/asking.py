"""Asks a mirror's database from the command line, with the rights of the user's identity."""

from collections.abc import Iterator
from contextlib import closing, contextmanager
from dataclasses import replace
from pathlib import Path
from typing import Final

from twinledger.cli.mirror.options import DEFAULT_DATABASE, Files
from twinledger.cli.shell.advice import next_command
from twinledger.cli.shell.answers import warn_people
from twinledger.cli.shell.connection import Connection
from twinledger.cli.shell.output import print_warnings
from twinledger.core.ledger.catalogue.steps import Step
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.names import IdentityName
from twinledger.mirror.database.connecting import Database
from twinledger.mirror.lake.snapshot import Lake
from twinledger.mirror.operating.opening import require_mirror
from twinledger.mirror.operating.reader import MirrorReader, await_height

_NODE_SECONDS_MAX: Final = 5.0


@contextmanager
def mirror_reader(
    connection: Connection, files: Files, *, must_be_whole: bool = False
) -> Iterator[MirrorReader]:
    """Waits for the mirror to catch up, and yields a reader with the user's identity."""
    identity = connection.target.identity
    if identity is None:
        raise LedgerError(Code.CONFIG_INVALID, "the profile names no key")
    with closing(Database.open(files.database)) as database:
        _require_mirror(database, files, connection)
        if lag := _await_mirror(database, files, connection):
            if must_be_whole:
                raise LedgerError(Code.ANSWER_INCOMPLETE, lag)
            print_warnings([f"{lag}."])
        with closing(Lake(database, files.folder)) as lake:
            yield MirrorReader(
                database, IdentityName(identity.name), lake, warn_people, must_be_whole
            )


def _require_mirror(database: Database, files: Files, connection: Connection) -> None:
    try:
        require_mirror(database, connection.target.trusted.chain_id)
    except LedgerError as error:
        if error.code is not Code.CONFIG_INVALID:
            raise
        advice = "name your member's mirror with --dir or --database"
        devnet = connection.target.devnet
        if devnet and Path(files.database) == (devnet.path / DEFAULT_DATABASE).absolute():
            advice = f"`{next_command(Step.START_DEVNET, devnet=devnet.path)}` starts one"
        raise LedgerError(error.code, f"{error.detail}; {advice}") from None


def _await_mirror(database: Database, files: Files, connection: Connection) -> str | None:
    """Waits until a running mirror has what the nodes have now. Says so if it has not."""
    seconds = min(connection.timeout_seconds, _NODE_SECONDS_MAX)
    try:
        height = replace(connection, timeout_seconds=seconds).run(lambda ledger: ledger.catch_up())
    except LedgerError as error:
        return f"the mirror may lack the newest blocks. {error.summary.removesuffix('.')}"
    reached = await_height(database, files.folder, height, connection.timeout_seconds)
    if reached < height:
        return f"the mirror has {reached:,} of the ledger's {height:,} blocks"
    return None
