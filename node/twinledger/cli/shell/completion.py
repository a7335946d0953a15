"""The argument TWIN, whose value the Tab key completes by asking the ledger."""

import asyncio
from contextlib import aclosing
from pathlib import Path
from typing import Final

import click

from twinledger.cli.shell.arguments import escape_callback
from twinledger.cli.shell.connection import Target, find_target
from twinledger.client import connect
from twinledger.core.ledger import names
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.escapes import escape_twin_id
from twinledger.system.credentials.external.reference import needs_pin
from twinledger.system.credentials.key_files import passphrase_of_environment

_IDS_MAX: Final = 200
_WAITING_SECONDS: Final = 2.0


def complete_twin_id(context: click.Context, _parameter: click.Parameter, prefix: str) -> list[str]:
    """Returns the ids that begin with a prefix; none if they are too many, or on any failure."""
    devnet, identity, profile = map(context.params.get, ("devnet", "identity", "profile"))
    try:
        target = find_target(devnet, identity, profile, _passphrase_but_no_pin)
        return asyncio.run(_twin_ids(target, prefix))
    except Exception:  # noqa: BLE001 - a message would land in the line that the user is typing
        return []


def _passphrase_but_no_pin(path: Path) -> bytes:
    """With a wrong PIN, a few presses of the Tab key would use up a token's tries unnoticed."""
    if needs_pin(path):
        raise LedgerError(Code.KEY_LOCKED, str(path))
    return passphrase_of_environment(path)


async def _twin_ids(target: Target, prefix: str) -> list[str]:
    ids: list[str] = []
    async with (
        asyncio.timeout(_WAITING_SECONDS),
        connect(profile=target.trusted, identity=target.identity) as ledger,
        aclosing(ledger.twins.summaries(prefix=prefix)) as twins,
    ):
        async for twin in twins:
            if len(ids) == _IDS_MAX:
                return []  # a shell would type what the first ones share, and so hide the others
            ids.append(names.twin_id(twin.id))  # checked, as the shell expands it
    return ids


twin_argument = click.argument(
    "twin_id",
    metavar="TWIN",
    callback=escape_callback(escape_twin_id),
    shell_complete=complete_twin_id,
)
