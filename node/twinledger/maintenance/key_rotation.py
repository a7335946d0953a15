"""Rotates a node's keys: its transport key and certificate, or its witness and log keys."""

import time
from collections.abc import Awaitable, Callable, Mapping, Sequence
from dataclasses import dataclass
from hashlib import sha256
from pathlib import Path
from typing import Any, Final, Protocol, TypeVar

from twinledger.client import Ledger, Node, Operation, OutcomeUnknown, Profile
from twinledger.client.operations import update_node
from twinledger.credentials.diagnosis import probe
from twinledger.credentials.key_files import AskPassphrase, read_key, read_public
from twinledger.credentials.node_keys import (
    LOG,
    WITNESS,
    add_signing_key,
    add_transport,
    forget_signing_keys,
    forget_transports,
    public_transports,
    transport_files,
)
from twinledger.ledger.errors import Code, LedgerError
from twinledger.ledger.key_file import Purpose
from twinledger.ledger.key_proof import prove_key
from twinledger.ledger.keys import SigningKey
from twinledger.node.configuration import Configuration
from twinledger.storage.heads.mark import NextSigner

_TAKEN_SECONDS: Final = 60.0
_SILENT_SECONDS: Final = 10.0

_SHOWN_SECONDS: Final = 30.0
_POLL_SECONDS: Final = 0.1
_DAY_US: Final = 86_400_000_000


Result = TypeVar("Result")


class Connection(Protocol):
    """Runs work on the ledger as an admin of the node's member."""

    @property
    def profile_file(self) -> Path | None:
        """The profile that names the nodes; a rotation records the new certificate in it."""

    def run(self, work: Callable[[Ledger], Awaitable[Result]]) -> Result:
        """Connects, does the work, and disconnects."""

    def run_up_to_date(self, work: Callable[[Ledger], Awaitable[Result]]) -> Result:
        """Like `run`, but reads see everything that several members' nodes have executed."""


@dataclass(frozen=True, slots=True)
class Rotation:
    """What was done.

    Attributes:
        certificate: The newest certificate of the record now, DER.
        height: The block that recorded it.
        shown: Whether the running node shows it; None when the node does not run.
    """

    certificate: bytes
    height: int
    shown: bool | None


def owner(settings: Configuration) -> str:
    """Whose node it is, member/node id, as its key files say.

    Raises:
        LedgerError: KEY_EXPOSED; CONFIG_INVALID, naming file and fault.
    """
    return read_public(transport_files(settings.keys.folder)[0], Purpose.TRANSPORT).name


def rotate(
    settings: Configuration,
    connection: Connection,
    ask: AskPassphrase,
    *,
    valid_days: int,
    drop_old: bool,
) -> Rotation:
    """Makes a new key, records its certificate beside the newest old one, and waits for the node.

    With `drop_old` none of the old certificates counts any more: for a key that may have leaked.

    Raises:
        LedgerError: what keeps the record from being changed; then no key was changed either.
            Or what keeps `drop_old` from being confirmed; then the old keys are deleted.
    """
    folder, node_id = settings.keys.folder, settings.node.id
    passphrase = _current_passphrase(folder, ask)
    record = _record_of(connection, node_id)
    before = [each.der for each in record.certificates]
    held = public_transports(folder)
    certificate = add_transport(folder, owner(settings), passphrase)
    changes = _changes(node_id, before, certificate, _until(valid_days), drop_old=drop_old)
    height = _submit(connection, changes, folder, held)
    kept = [certificate] if drop_old else [*before[-1:], certificate]
    # At once: a node that has not heard of the block yet would sign its votes with a dropped key.
    forget_transports(folder, kept)
    _note(connection, node_id, kept, height)
    shown = _await_shown(settings, certificate)
    if drop_old:
        _check_dropped(_record_of(connection, node_id), certificate)
    return Rotation(certificate, height, shown)


def _check_dropped(record: Node, certificate: bytes) -> None:
    """A receipt is one node's word, and that node may be the one that has the leaked key."""
    if [each.der for each in record.certificates] != [certificate]:
        detail = (
            f"an old certificate of {record.node_id} still counts, in spite of the receipt; "
            "run this again with --node and a node of another member"
        )
        raise LedgerError(Code.ANSWER_UNPROVEN, detail)


def renew(settings: Configuration, connection: Connection, *, valid_days: int) -> Rotation:
    """Lets the newest certificate count for longer; no key is changed.

    Raises:
        LedgerError: what keeps the record from being changed.
    """
    record = _record_of(connection, settings.node.id)
    certificate = record.certificates[-1].der
    change = update_node(settings.node.id, add_certificate=(certificate, _until(valid_days)))
    height = connection.run(lambda ledger: _send(ledger, [change]))
    return Rotation(certificate, height, shown=None)


def _until(valid_days: int) -> int:
    return time.time_ns() // 1000 + valid_days * _DAY_US


def _current_passphrase(folder: Path, ask: AskPassphrase) -> bytes | None:
    """The passphrase that a node's keys are sealed with; None when they are not.

    Raises:
        LedgerError: KEY_LOCKED when it is none, or another.
    """
    file = transport_files(folder)[0]
    if read_public(file, Purpose.TRANSPORT).seal is None:
        return None
    passphrase = ask(file)
    # A second passphrase would keep the node from opening one of the two.
    read_key(file, Purpose.TRANSPORT, lambda _: passphrase)
    return passphrase


def _record_of(connection: Connection, node_id: str) -> Node:
    """A node's record as the ledger has it, or NO_SUCH_NODE."""

    async def work(ledger: Ledger) -> Node:
        now = await ledger.consortium(allow_uncertified=True)
        for _, node in now.consortium.nodes:
            if node.node_id == node_id:
                return node
        raise LedgerError(Code.NO_SUCH_NODE, f"{node_id}; the ledger does not have it")

    return connection.run_up_to_date(work)


def _changes(
    node_id: str, before: Sequence[bytes], certificate: bytes, until_us: int, *, drop_old: bool
) -> list[Operation]:
    gone = [sha256(der).digest() for der in (before if drop_old else before[:-1])]
    first = update_node(
        node_id,
        add_certificate=(certificate, until_us),
        remove_certificate=gone[0] if gone else None,
    )
    return [first, *(update_node(node_id, remove_certificate=each) for each in gone[1:])]


def _submit(
    connection: Connection, changes: list[Operation], folder: Path, held: Sequence[bytes]
) -> int:
    try:
        return connection.run(lambda ledger: _send(ledger, changes))
    except OutcomeUnknown:
        raise  # the record may name the new key by now, or later
    except LedgerError:
        forget_transports(folder, held)
        raise


async def _send(ledger: Ledger, changes: list[Operation]) -> int:
    """Submits changes as one transaction; returns its block."""
    return (await ledger.submit(*changes)).height


def _note(connection: Connection, node_id: str, kept: Sequence[bytes], height: int) -> None:
    """Keep the file up to date that this command went by: the next one may find only this node."""
    if (path := connection.profile_file) is not None:
        # Read again: the client that submitted may have followed the ledger in it.
        Profile.load(path).with_certificates(node_id, kept, height).save(path)


def _await_shown(settings: Configuration, certificate: bytes) -> bool | None:
    if settings.transport.insecure:
        return None
    deadline = time.monotonic() + _SHOWN_SECONDS
    while True:
        seen = probe(settings.listen.client, [certificate], None)
        if not seen.answered:
            return None
        if seen.certificate == certificate:
            return True
        if time.monotonic() > deadline:
            return False
        time.sleep(_POLL_SECONDS)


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
    settings: Configuration, connection: Connection, ask: AskPassphrase, names: Sequence[str]
) -> SigningRotation:
    """Makes new keys, records them, and waits until the running node has taken them into use.

    Args:
        settings: The node's.
        connection: Signs as an admin of the node's member.
        ask: Gets the passphrase if the node's keys are sealed.
        names: WITNESS, LOG or both.

    Raises:
        LedgerError: what keeps the record from being changed; then no key was changed either.
    """
    folder = settings.keys.folder
    right = NextSigner(settings.node.data_dir / "head.next")
    if not settings.node.data_dir.is_dir():
        raise LedgerError(Code.CONFIG_INVALID, f"{settings.node.data_dir} holds no data")
    record = _record_of(connection, settings.node.id)
    passphrase = _current_passphrase(folder, ask)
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
    return await _send(ledger, [update_node(node_id, **changes)])


def _await_taken(settings: Configuration, right: NextSigner) -> bool | None:
    """The node uses the right of its new key up when it opens its folder with that key.

    It answers nobody while it does, so one that is silent for a moment may well be running.
    """
    deadline = time.monotonic() + _TAKEN_SECONDS
    shown = public_transports(settings.keys.folder)
    heard_at = time.monotonic()
    while right.path.exists():
        if settings.transport.insecure or probe(settings.listen.client, shown, None).answered:
            heard_at = time.monotonic()
        if time.monotonic() - heard_at > _SILENT_SECONDS:
            return None
        if time.monotonic() > deadline:
            return False
        time.sleep(_POLL_SECONDS)
    return True
