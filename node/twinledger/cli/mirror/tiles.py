"""`twinledger mirror tiles-token`: the token with which a transparency-log client reads tiles."""

import time
from functools import partial

import click

from twinledger.cli.shell.answers import Answer, for_programs
from twinledger.cli.shell.connection import Connection, connection_options
from twinledger.cli.shell.examples import exampled_command
from twinledger.client import Ledger
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.heads.checkpoint import head_of, origin_of
from twinledger.core.ledger.heads.cosignature import verifier_key
from twinledger.core.ledger.read_token import LIFETIME_US, TILES_METHOD
from twinledger.system.credentials.identity import bearer_token


@exampled_command(
    "tiles-token",
    example="""
twinledger mirror tiles-token utility-1 --profile auditor.toml
""",
)
@click.argument("node_id", metavar="NODE")
@connection_options
def tiles_token(node_id: str, connection: Connection) -> Answer:
    """Prints a short-lived pass (token) for reading the ledger's log from a mirror.

    Outside monitoring programs read that log to check that the ledger only ever grows
    (docs/operations/tiles.md).

    NODE is the node that the mirror follows. Send the token in the header `Authorization: Bearer
    TOKEN`. It is valid for one minute, and only for this log at the mirrors of that node's member.
    It requires an identity that may read blocks: an admin or auditor.
    """
    trusted, identity = connection.target.trusted, connection.target.identity
    if identity is None:
        raise LedgerError(Code.CONFIG_INVALID, "no key is named to sign the token with")
    known = [node.node_id for node in trusted.nodes]
    if node_id not in known:
        raise LedgerError(Code.NO_SUCH_NODE, f"{node_id}; the profile names {', '.join(known)}")
    now_us = time.time_ns() // 1000
    token = bearer_token(identity, trusted.chain_id, node_id, TILES_METHOD, now_us)
    record = {"token": token, "expires_at_us": now_us + LIFETIME_US}
    if log := for_programs(lambda: connection.run(partial(_log, node_id))):
        origin, log_key = log
        record |= {"origin": origin, "vkey": verifier_key(origin, log_key)}
    return Answer(record, token, is_bare=True)


async def _log(node_id: str, ledger: Ledger) -> tuple[str, bytes]:
    """Returns the log's origin, which changes with every epoch, and the node's log key."""
    members = (await ledger.consortium()).consortium.members
    keys = [node.log_key for member in members for node in member.nodes if node.node_id == node_id]
    if not keys:
        raise LedgerError(Code.NO_SUCH_NODE, f"{node_id} is not on the ledger")
    certificate = (await ledger.head()).certificate
    return head_of(certificate).origin if certificate else origin_of(ledger.chain_id), keys[0]
