"""Rotates a node's keys: its transport key and certificate, or its witness and log keys."""

import time
from collections.abc import Awaitable, Callable, Mapping, Sequence
from dataclasses import dataclass
from hashlib import sha256
from pathlib import Path
from typing import Any, Final, Protocol

from twinledger.client import Ledger, Node, Operation, Profile, Rejected, TransactionReceipt
from twinledger.client.operations import update_node
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.key_file import Purpose
from twinledger.core.ledger.key_proof import prove_key
from twinledger.core.ledger.keys import SigningKey
from twinledger.core.ledger.limits import DAY_US
from twinledger.server.configuration import Configuration
from twinledger.server.maintenance.new_keys import submit_new_key
from twinledger.server.storage.folder.data_folder import DataFolder
from twinledger.server.storage.heads.mark import NextSigner
from twinledger.system.credentials.diagnosis import probe
from twinledger.system.credentials.key_files import (
    AskPassphrase,
    read_key,
    read_signing_key,
    read_without_unsealing,
)
from twinledger.system.credentials.node_keys import (
    LOG,
    WITNESS,
    add_signing_key,
    add_transport,
    forget_signing_keys,
    forget_transports,
    public_keys,
    public_transports,
    transport_files,
    unrecorded_key_file,
)
from twinledger.system.files import paths
from twinledger.system.files.user_files import errors_naming

_IN_USE_SECONDS: Final = 60.0
_SILENT_SECONDS: Final = 10.0

_PENDING_SECONDS: Final = 900.0
"""Three lifetimes of a transaction."""

_PRESENTED_SECONDS: Final = 30.0
_POLL_SECONDS: Final = 0.1


class RotationLedger(Protocol):
    """Runs work on the ledger as an admin of the node's member."""

    @property
    def profile_file(self) -> Path | None:
        """The profile that names the nodes; a rotation records the new certificate in it."""

    def run[Result](self, work: Callable[[Ledger], Awaitable[Result]]) -> Result:
        """Connects, does the work, and disconnects."""

    def run_up_to_date[Result](self, work: Callable[[Ledger], Awaitable[Result]]) -> Result:
        """Like `run`, but reads see everything that several members' nodes have executed."""


@dataclass(frozen=True, slots=True)
class Rotation:
    """The result of rotating or renewing a transport certificate.

    Attributes:
        certificate: The newest certificate in the node's record, DER.
        height: The block that recorded it.
        presented: Whether the node presents it; None if it answers neither here nor at its
            recorded address.
    """

    certificate: bytes
    height: int
    presented: bool | None


def owner(settings: Configuration) -> str:
    """Returns the node's name, member/node id, as its key files have it.

    Raises:
        LedgerError: KEY_EXPOSED; CONFIG_INVALID, naming file and fault.
    """
    return read_without_unsealing(transport_files(settings.keys.folder)[0], Purpose.TRANSPORT).name


def rotate(
    settings: Configuration,
    connection: RotationLedger,
    ask: AskPassphrase,
    *,
    valid_days: int,
    drop_old: bool,
) -> Rotation:
    """Creates a transport key, records its certificate, and waits until the node presents it.

    The newest old certificate stays valid too. With `drop_old`, for a key that may have leaked,
    none of the old ones does.

    Raises:
        LedgerError: if the record could not be changed; then the old keys stay, and the new one
            if it may still count. Or if `drop_old` could not be confirmed; then the old keys are
            already deleted.
    """
    folder, node_id = settings.keys.folder, settings.node.id
    passphrase = _current_passphrase(folder, ask)
    record = _record_of(connection, node_id)
    previous = [recorded.der for recorded in record.certificates]
    if not drop_old:
        _check_not_in_use(settings, record)
    held = public_transports(folder)
    certificate = add_transport(folder, owner(settings), passphrase)
    changes = _changes(
        node_id, previous, certificate, _valid_until_us(valid_days), drop_old=drop_old
    )

    def delete() -> None:
        forget_transports(folder, held)

    height = submit_new_key(
        connection.run,
        lambda ledger: ledger.submit(*changes),
        delete=delete,
        advice=_kept_key_advice(folder),
    ).height
    valid = [certificate] if drop_old else [*previous[-1:], certificate]
    # Delete at once: a node that lacks the block would sign its votes with a dropped key.
    forget_transports(folder, valid)
    _update_profile(connection, node_id, valid, height)
    presented = _await_presented(settings, record, certificate)
    if drop_old:
        _check_dropped(_record_of(connection, node_id), certificate)
    return Rotation(certificate, height, presented)


def _check_not_in_use(settings: Configuration, record: Node) -> None:
    """Refuses to drop the certificate of a node that has not got the key of the last rotation."""
    known = [recorded.der for recorded in record.certificates]
    if settings.transport.insecure or not known[:-1]:
        return
    # The node may run on another machine, with a copy of its keys.
    shown = (probe(at, None, None).certificate for at in _addresses(settings, record))
    if next((der for der in shown if der in known), None) in known[:-1]:
        detail = (
            f"{settings.node.id} still shows its older certificate, so another rotation would cut"
            f" it off. First give it the newest key in {settings.keys.folder}. If a key has leaked,"
            " add --drop-old, which cuts the node off until it has the key that is made then"
        )
        raise LedgerError(Code.BAD_REQUEST, detail)


def _addresses(settings: Configuration, record: Node) -> list[str]:
    return [*dict.fromkeys([settings.listen.client, record.client_address])]


def _check_dropped(record: Node, certificate: bytes) -> None:
    """Checks the record itself: the receipt came from one node, which may hold the leaked key."""
    if [recorded.der for recorded in record.certificates] != [certificate]:
        detail = (
            f"an old certificate of {record.node_id} still counts, in spite of the receipt; "
            "run this again with --node and a node of another member"
        )
        raise LedgerError(Code.ANSWER_UNPROVEN, detail)


def renew(settings: Configuration, connection: RotationLedger, *, valid_days: int) -> Rotation:
    """Extends the validity of the newest certificate; no key changes.

    Raises:
        LedgerError: the record could not be changed.
    """
    record = _record_of(connection, settings.node.id)
    certificate = record.certificates[-1].der
    change = update_node(
        settings.node.id, add_certificate=(certificate, _valid_until_us(valid_days))
    )
    height = connection.run(lambda ledger: ledger.submit(change)).height
    return Rotation(certificate, height, presented=None)


def _valid_until_us(valid_days: int) -> int:
    return time.time_ns() // 1000 + valid_days * DAY_US


def _current_passphrase(folder: Path, ask: AskPassphrase) -> bytes | None:
    """Returns the passphrase that seals a node's keys, or None if they are not sealed.

    Raises:
        LedgerError: KEY_LOCKED if the passphrase is missing or wrong.
    """
    file = transport_files(folder)[0]
    if read_without_unsealing(file, Purpose.TRANSPORT).seal is None:
        return None
    passphrase = ask(file)
    # Verify it: the node cannot open keys that are sealed with different passphrases.
    read_key(file, Purpose.TRANSPORT, lambda _: passphrase)
    return passphrase


def _record_of(connection: RotationLedger, node_id: str) -> Node:
    """Returns a node's record on the ledger, or raises NO_SUCH_NODE."""

    async def work(ledger: Ledger) -> Node:
        now = await ledger.consortium(allow_uncertified=True)
        for _, node in now.consortium.nodes:
            if node.node_id == node_id:
                return node
        raise LedgerError(Code.NO_SUCH_NODE, f"{node_id}; the ledger does not have it")

    return connection.run_up_to_date(work)


def _changes(
    node_id: str, previous: Sequence[bytes], certificate: bytes, until_us: int, *, drop_old: bool
) -> list[Operation]:
    removed = [sha256(der).digest() for der in (previous if drop_old else previous[:-1])]
    first = update_node(
        node_id,
        add_certificate=(certificate, until_us),
        remove_certificate=removed[0] if removed else None,
    )
    return [first, *(update_node(node_id, remove_certificate=der) for der in removed[1:])]


def _kept_key_advice(folder: Path) -> str:
    return f"the new key stays in {folder}, and the node uses it if the change counts after all"


def _update_profile(
    connection: RotationLedger, node_id: str, valid: Sequence[bytes], height: int
) -> None:
    """Records the certificates in the profile, since the next command may reach only this node."""
    if (path := connection.profile_file) is not None:
        # Read the file again: the client that submitted may have updated it from the ledger.
        Profile.load(path).with_certificates(node_id, valid, height).save(path)


def _await_presented(settings: Configuration, record: Node, certificate: bytes) -> bool | None:
    """Waits only for a node on this machine: one elsewhere has still to get the key."""
    if settings.transport.insecure:
        return None
    known = [certificate, *(recorded.der for recorded in record.certificates)]
    deadline = time.monotonic() + _PRESENTED_SECONDS
    while True:
        handshake = probe(settings.listen.client, [certificate], None)
        if not handshake.answered:
            shown = probe(record.client_address, [certificate], None).certificate
            return shown == certificate if shown in known else None
        if handshake.certificate == certificate:
            return True
        if time.monotonic() > deadline:
            return False
        time.sleep(_POLL_SECONDS)


@dataclass(frozen=True, slots=True)
class SigningRotation:
    """The result of rotating a witness key, a log key or both.

    Attributes:
        keys: The new public keys, 32 bytes each, by WITNESS and LOG.
        height: The block that recorded them, or that found them recorded by an earlier attempt.
        in_use: Whether the running node signs with the new witness key; None if the node is not
            running or its witness key was not rotated.
    """

    keys: dict[str, bytes]
    height: int
    in_use: bool | None


def rotate_signing(
    settings: Configuration, connection: RotationLedger, ask: AskPassphrase, names: Sequence[str]
) -> SigningRotation:
    """Creates new signing keys, records them, and waits until the running node uses them.

    Args:
        settings: The node's settings.
        connection: Signs as an admin of the node's member.
        ask: Gets the passphrase if the node's keys are sealed.
        names: WITNESS, LOG or both.

    Raises:
        LedgerError: the record could not be changed; then the old keys stay, and the new ones if
            they may still count.
    """
    folder = settings.keys.folder
    next_signer = NextSigner(settings.node.data_dir / "head.next")
    DataFolder.require_data(settings.node.data_dir)
    # An earlier attempt may count at any moment, and the node then deletes `head.next`. So that
    # file is read before the record, and is not written again for the same key.
    allowed = next_signer.allowed()
    record = _record_of(connection, settings.node.id)
    passphrase = _current_passphrase(folder, ask)
    held = {name: public_keys(folder, name) for name in names}
    previous = {WITNESS: record.witness_key, LOG: record.log_key}
    new_keys = {
        name: _pending_key(folder, name, previous[name], allowed, passphrase)
        or add_signing_key(folder, name, owner(settings), passphrase)
        for name in names
    }
    if WITNESS in new_keys and new_keys[WITNESS].public_key != allowed:
        next_signer.allow(new_keys[WITNESS].public_key)

    def delete() -> None:
        for name in names:
            forget_signing_keys(folder, name, held[name])
        if allowed is None:
            next_signer.path.unlink(missing_ok=True)
        else:
            next_signer.allow(allowed)

    height = submit_new_key(
        connection.run_up_to_date,
        lambda ledger: _submit_signing_keys(ledger, settings.node.id, new_keys),
        delete=delete,
        advice=_kept_key_advice(folder),
    ).height
    in_use = _await_in_use(settings, next_signer) if WITNESS in new_keys else None
    keys = {name: key.public_key for name, key in new_keys.items()}
    for name, key in keys.items():
        # The node uses the old key until it has switched to the new one.
        needed = [key] if in_use and name == WITNESS else [previous[name], key]
        forget_signing_keys(folder, name, needed)
    return SigningRotation(keys, height, in_use)


def _pending_key(
    folder: Path, name: str, recorded: bytes, allowed: bytes | None, passphrase: bytes | None
) -> SigningKey | None:
    """Returns the key of a recent attempt whose transaction may still be executed, or None.

    A repeated rotation submits that key again, so it does not matter which transaction wins. With
    another key, the earlier transaction could later record one that has been deleted.
    """
    file = unrecorded_key_file(folder, name, recorded)
    # An older key is not used: it may have leaked together with the recorded one.
    if file is None or time.time() - file.stat().st_mtime > _PENDING_SECONDS:
        return None
    purpose = Purpose.WITNESS if name == WITNESS else Purpose.LOG
    _, key = read_signing_key(file, purpose, lambda _: passphrase or b"")
    if name == WITNESS and key.public_key != allowed:
        return None  # it may have signed in another data folder
    with errors_naming(file):
        file.touch()
    return key


async def _submit_signing_keys(
    ledger: Ledger, node_id: str, new_keys: Mapping[str, SigningKey]
) -> TransactionReceipt:
    changes = dict[str, Any]()
    if witness := new_keys.get(WITNESS):
        changes["endorsement"] = await ledger.endorse(node_id, witness.public_key)
        changes["witness_key"] = witness.public_key
        changes["witness_key_proof"] = prove_key(witness, node_id)
    if log := new_keys.get(LOG):
        changes["log_key"] = log.public_key
        changes["log_key_proof"] = prove_key(log, node_id)
    try:
        return await ledger.submit(update_node(node_id, **changes))
    except Rejected as rejected:
        if rejected.code is not Code.NO_CHANGE:
            raise
        return rejected.receipt  # an earlier attempt has just recorded these very keys


def _await_in_use(settings: Configuration, next_signer: NextSigner) -> bool | None:
    """Waits until the node has switched to its new witness key, which consumes `head.next`.

    The node reopens its folder for that and answers nobody meanwhile, so a short silence does not
    mean that it is down. Returns None after a long silence, and False at the timeout.
    """
    deadline = time.monotonic() + _IN_USE_SECONDS
    certificates = public_transports(settings.keys.folder)
    answered_at = time.monotonic()
    while paths.exists(next_signer.path):
        if (
            settings.transport.insecure
            or probe(settings.listen.client, certificates, None).answered
        ):
            answered_at = time.monotonic()
        if time.monotonic() - answered_at > _SILENT_SECONDS:
            return None
        if time.monotonic() > deadline:
            return False
        time.sleep(_POLL_SECONDS)
    return True
