"""Changes a node's witness and log keys for `node rotate-key`."""

import time
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Any, Final

from twinledger.cli.shell.connection import Connection
from twinledger.client import Ledger, OutcomeUnknown
from twinledger.client.operations import update_node
from twinledger.credentials.diagnosis import look
from twinledger.credentials.node_keys import (
    LOG,
    WITNESS,
    add_signing_key,
    forget_signing_keys,
    public_transports,
)
from twinledger.ledger.errors import Code, LedgerError
from twinledger.ledger.key_proof import prove_key
from twinledger.ledger.keys import SigningKey
from twinledger.maintenance.certificate_rotation import owner, record_of, send, usual_passphrase
from twinledger.node.configuration import Configuration
from twinledger.storage.heads.mark import NextSigner

_TAKEN_SECONDS: Final = 60.0
_SILENT_SECONDS: Final = 10.0
_POLL_SECONDS: Final = 0.1


@dataclass(frozen=True, slots=True)
class SigningRotation:
    """What was done.

    Attributes:
        keys: The new public keys, 32 bytes each, by WITNESS and LOG.
        height: The block that recorded them.
        taken: Whether the running node signs with the new witness key; None when it does not run,
            or keeps its witness key.
    """

    keys: dict[str, bytes]
    height: int
    taken: bool | None


def rotate_signing(
    settings: Configuration, connection: Connection, names: Sequence[str]
) -> SigningRotation:
    """Makes new keys, records them, and waits until the running node has taken them into use.

    Args:
        settings: The node's.
        connection: Signs as an admin of the node's member.
        names: WITNESS, LOG or both.

    Raises:
        LedgerError: what keeps the record from being changed; then no key was changed either.
    """
    folder = settings.keys.folder
    right = NextSigner(settings.node.data_dir / "head.next")
    if not settings.node.data_dir.is_dir():
        raise LedgerError(Code.CONFIG_INVALID, f"{settings.node.data_dir} holds no data")
    record = record_of(connection, settings.node.id)
    passphrase = usual_passphrase(folder)
    made = {name: add_signing_key(folder, name, owner(settings), passphrase) for name in names}
    if WITNESS in made:
        right.allow(made[WITNESS].public_key)
    before = {WITNESS: record.witness_key, LOG: record.log_key}
    try:
        height = connection.run_up_to_date(lambda ledger: _record(ledger, settings.node.id, made))
    except OutcomeUnknown:
        raise  # the record may name the new keys by now, or later
    except LedgerError:
        for name in made:
            forget_signing_keys(folder, name, [before[name]])
        right.path.unlink(missing_ok=True)
        raise
    taken = _await_taken(settings, right) if WITNESS in made else None
    keys = {name: key.public_key for name, key in made.items()}
    for name, key in keys.items():
        # The old one is used until the node has taken the new one.
        kept = [key] if taken and name == WITNESS else [before[name], key]
        forget_signing_keys(folder, name, kept)
    return SigningRotation(keys, height, taken)


async def _record(ledger: Ledger, node_id: str, made: Mapping[str, SigningKey]) -> int:
    changes = dict[str, Any]()
    if witness := made.get(WITNESS):
        changes["endorsement"] = await ledger.endorse(node_id, witness.public_key)
        changes["witness_key"] = witness.public_key
        changes["witness_key_proof"] = prove_key(witness, node_id)
    if log := made.get(LOG):
        changes["log_key"] = log.public_key
        changes["log_key_proof"] = prove_key(log, node_id)
    return await send(ledger, [update_node(node_id, **changes)])


def _await_taken(settings: Configuration, right: NextSigner) -> bool | None:
    """The node uses the right of its new key up when it opens its folder with that key.

    It answers nobody while it does, so one that is silent for a moment may well be running.
    """
    deadline = time.monotonic() + _TAKEN_SECONDS
    shown = public_transports(settings.keys.folder)
    heard_at = time.monotonic()
    while right.path.exists():
        if settings.transport.insecure or look(settings.listen.client, shown, None).answered:
            heard_at = time.monotonic()
        if time.monotonic() - heard_at > _SILENT_SECONDS:
            return None
        if time.monotonic() > deadline:
            return False
        time.sleep(_POLL_SECONDS)
    return True
