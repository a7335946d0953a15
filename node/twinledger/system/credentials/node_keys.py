"""A node's own private keys, in one folder.

witness.key        cosigns heads, and nothing else
log.key            adds the log's own signature to the heads that this node serves
transport.key      authenticates this node in TLS; its public part is its certificate
NAME.ID.key        a later replacement for one of these
"""

from collections.abc import Container, Iterable
from contextlib import suppress
from pathlib import Path
from typing import Final

from twinledger.consensus import NodeId
from twinledger.core.consortium.nodes import Node, NodeCertificate
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.frozen import frozen
from twinledger.core.ledger.key_file import Purpose, StoredKey
from twinledger.core.ledger.keys import MessageSigner, SigningKey
from twinledger.system.credentials.certificates import check as check_certificate
from twinledger.system.credentials.certificates import (
    check_pair,
    fingerprint,
    generate_key,
    self_signed,
)
from twinledger.system.credentials.channels import Credential
from twinledger.system.credentials.key_files import (
    AskOnce,
    AskPassphrase,
    passphrase_of_environment,
    read_key,
    read_signing_key,
    read_without_unsealing,
    stored_signing_key,
    write_key,
)
from twinledger.system.files import paths

WITNESS: Final = "witness.key"
LOG: Final = "log.key"
TRANSPORT: Final = "transport.key"
_PURPOSES: Final = {WITNESS: Purpose.WITNESS, LOG: Purpose.LOG}
CERTIFICATE_VALIDITY_US: Final = 730 * 86_400_000_000
"""The default validity of a transport certificate: two years."""


@frozen
class NodeKeys:
    """A node's signing keys, and the TLS credentials that it can present."""

    witness: MessageSigner
    log: MessageSigner
    transports: tuple[Credential, ...]

    @classmethod
    def create(cls, folder: Path, name: str, passphrase: bytes | None = None) -> "NodeKeys":
        """Creates a node's keys and writes them to files.

        Args:
            folder: The key folder; none of the files may exist.
            name: Member/node id.
            passphrase: Seals the private keys; None leaves them unencrypted.

        Raises:
            LedgerError: CONFIG_INVALID if a file exists or cannot be written.
        """
        witness = SigningKey.generate()
        log = SigningKey.generate()
        transport = _new_transport(name)
        stored = {
            WITNESS: stored_signing_key(Purpose.WITNESS, name, witness),
            LOG: stored_signing_key(Purpose.LOG, name, log),
            TRANSPORT: _stored(name, transport),
        }
        for file, key in stored.items():
            write_key(folder / file, key, passphrase)
        return cls(witness, log, (transport,))

    @classmethod
    def load(
        cls, folder: Path, record: Node, ask: AskPassphrase = passphrase_of_environment
    ) -> "NodeKeys":
        """Reads the keys that a node's record names; asks for the passphrase at most once.

        A replacement key is accepted even if the record does not name it yet: this node's ledger
        may be behind, and the recorded key already deleted.

        Raises:
            LedgerError: KEY_MISSING, KEY_EXPOSED, KEY_LOCKED, KEY_MISMATCH, BAD_CERTIFICATE;
                CONFIG_INVALID, naming the file and the fault.
        """
        once = AskOnce(ask)
        replacements = _replacement_files(folder, record.node_id)
        files = {
            name: _file_of(folder, name, key) or replacements.get(name, folder / name)
            for name, key in ((WITNESS, record.witness_key), (LOG, record.log_key))
        }
        _require(transport_files(folder)[0])
        _, witness = read_signing_key(files[WITNESS], Purpose.WITNESS, once)
        _, log = read_signing_key(files[LOG], Purpose.LOG, once)
        keys = cls(witness, log, read_transports(folder, once))
        keys.check(record, made_later=replacements.keys())
        return keys

    def record(
        self, node_id: NodeId, peer_address: str, client_address: str, *, valid_until_us: int
    ) -> Node:
        """Returns the record of a voting node with these keys."""
        return Node(
            node_id=node_id,
            peer_address=peer_address,
            client_address=client_address,
            voter=True,
            witness_key=self.witness.public_key,
            log_key=self.log.public_key,
            certificates=(NodeCertificate(self.transports[0].certificate, valid_until_us),),
        )

    def check(self, record: Node, *, made_later: Container[str] = ()) -> None:
        """Raises KEY_MISMATCH unless these are the keys that the node's record names.

        The keys in `made_later` (WITNESS, LOG, TRANSPORT) may be newer than the record.
        """
        held = {transport.certificate for transport in self.transports}
        _check(record, self.witness.public_key, self.log.public_key, held, made_later)

    def replaced_by(self, folder: Path, record: Node) -> bool:
        """Returns whether the record names another witness or log key that the folder holds.

        Raises:
            LedgerError: KEY_EXPOSED; CONFIG_INVALID, naming file and fault.
        """
        wanted = {WITNESS: record.witness_key, LOG: record.log_key}
        return not self.are_of(record) and all(_file_of(folder, *entry) for entry in wanted.items())

    def are_of(self, record: Node | None) -> bool:
        """Returns whether a record names the witness key and the log key that are in use."""
        used = (self.witness.public_key, self.log.public_key)
        return record is not None and (record.witness_key, record.log_key) == used


def check_public_keys(folder: Path, record: Node) -> None:
    """Checks the folder's keys like `NodeKeys.check`, but without unsealing them.

    Raises:
        LedgerError: KEY_MISMATCH; KEY_EXPOSED; CONFIG_INVALID, naming file and fault;
            BAD_CERTIFICATE.
    """
    witness, log = (
        read_without_unsealing(_signing_files(folder, name)[0], purpose).public_key
        for name, purpose in _PURPOSES.items()
    )
    held = public_transports(folder)
    for certificate in held:
        check_certificate(certificate, record.node_id)
    _check(record, witness, log, set(held))


def public_transports(folder: Path) -> list[bytes]:
    """Returns the certificates (DER) in a node's key folder, without unsealing the keys.

    Raises:
        LedgerError: KEY_EXPOSED; CONFIG_INVALID, naming file and fault.
    """
    return [
        read_without_unsealing(path, Purpose.TRANSPORT).public_key
        for path in transport_files(folder)
    ]


def add_transport(folder: Path, name: str, passphrase: bytes | None = None) -> bytes:
    """Creates another transport key for a node and returns its certificate (DER).

    Args:
        folder: The node's keys.
        name: Member/node id.
        passphrase: Seals the private key; None leaves it unencrypted.

    Raises:
        LedgerError: CONFIG_INVALID when it cannot be written.
    """
    credential = _new_transport(name)
    file = folder / f"transport.{fingerprint(credential.certificate)[:16]}.key"
    write_key(file, _stored(name, credential), passphrase)
    return credential.certificate


def public_keys(folder: Path, name: str) -> list[bytes]:
    """Returns the public keys of all WITNESS or all LOG files; none if they are lost.

    Raises:
        LedgerError: KEY_EXPOSED; CONFIG_INVALID, naming file and fault.
    """
    files = filter(paths.exists, _signing_files(folder, name))
    return [read_without_unsealing(path, _PURPOSES[name]).public_key for path in files]


def add_signing_key(
    folder: Path, name: str, owner: str, passphrase: bytes | None = None
) -> SigningKey:
    """Creates and returns another witness or log key for a node.

    Args:
        folder: The node's keys.
        name: WITNESS or LOG.
        owner: Member/node id.
        passphrase: Seals the private key; None leaves it unencrypted.

    Raises:
        LedgerError: CONFIG_INVALID when it cannot be written.
    """
    key = SigningKey.generate()
    file = folder / f"{Path(name).stem}.{key.public_key.hex()[:16]}.key"
    write_key(file, stored_signing_key(_PURPOSES[name], owner, key), passphrase)
    return key


def unrecorded_key_file(folder: Path, name: str, recorded: bytes) -> Path | None:
    """Returns the newest WITNESS or LOG file if it was made after that of the recorded key."""
    if recorded not in public_keys(folder, name)[:-1]:
        return None
    return _newest_replacement(folder, name)


def forget_signing_keys(folder: Path, name: str, keep: Iterable[bytes]) -> None:
    """Deletes all witness or log key files except those with a public key in `keep`."""
    retained = set(keep)
    for path in _signing_files(folder, name):
        if read_without_unsealing(path, _PURPOSES[name]).public_key not in retained:
            path.unlink()


def newest_log_key(folder: Path, ask: AskPassphrase) -> MessageSigner:
    """Returns the most recently created log key.

    Raises:
        LedgerError: KEY_EXPOSED, KEY_LOCKED; CONFIG_INVALID, naming file and fault.
    """
    _, key = read_signing_key(_newest_replacement(folder, LOG) or folder / LOG, Purpose.LOG, ask)
    return key


def _require(file: Path) -> None:
    # A folder that cannot be read is another fault, which reading the file reports.
    with suppress(OSError):
        if not paths.exists(file):
            raise LedgerError(Code.KEY_MISSING, str(file))


def _signing_files(folder: Path, name: str) -> list[Path]:
    stem = Path(name).stem
    replacements = [path for path in folder.glob(f"{stem}.*.key") if path.name != name]
    replacements.sort(key=lambda path: path.stat().st_mtime_ns)
    original = folder / name
    return [original, *replacements] if paths.exists(original) or not replacements else replacements


def _file_of(folder: Path, name: str, public_key: bytes) -> Path | None:
    for path in _signing_files(folder, name):
        _require(path)
        if read_without_unsealing(path, _PURPOSES[name]).public_key == public_key:
            return path
    return None


def _newest_replacement(folder: Path, name: str) -> Path | None:
    """Returns the newest file that replaces the original key, or None if there is none."""
    newest = _signing_files(folder, name)[-1]
    return newest if newest.name != name else None


def _replacement_files(folder: Path, node_id: NodeId) -> dict[str, Path]:
    """Returns this node's replacement file for each of WITNESS, LOG and TRANSPORT that has one."""
    newest = {name: _newest_replacement(folder, name) for name in _PURPOSES}
    newest[TRANSPORT] = next((p for p in transport_files(folder) if p.name != TRANSPORT), None)
    purposes = {**_PURPOSES, TRANSPORT: Purpose.TRANSPORT}
    return {
        name: path
        for name, path in newest.items()
        # Another node's keys in this folder are a mistake, however new they are.
        if path is not None
        and read_without_unsealing(path, purposes[name]).name.endswith(f"/{node_id}")
    }


def forget_transports(folder: Path, keep: Iterable[bytes]) -> None:
    """Deletes the transport keys whose certificate (DER) is not in `keep`."""
    retained = set(keep)
    obsolete = [
        path
        for path in transport_files(folder)
        if read_without_unsealing(path, Purpose.TRANSPORT).public_key not in retained
    ]
    for path in obsolete:
        path.unlink()


def _new_transport(name: str) -> Credential:
    key = generate_key()
    return Credential(self_signed(name.partition("/")[2], key), key)


def _stored(name: str, transport: Credential) -> StoredKey:
    return StoredKey(Purpose.TRANSPORT, name, transport.certificate, transport.key)


def transport_files(folder: Path) -> list[Path]:
    """Returns the paths of a node's transport keys, at least one."""
    # If there is none, return the original's path, so that the error names that file.
    return sorted(folder.glob("transport*.key")) or [folder / TRANSPORT]


def read_transports(folder: Path, ask: AskPassphrase) -> tuple[Credential, ...]:
    """Returns all transport keys in a node's folder, each with its certificate."""
    keys = [read_key(path, Purpose.TRANSPORT, ask) for path in transport_files(folder)]
    for key in keys:
        check_pair(key.public_key, key.private_key)
    return tuple(Credential(stored_key.public_key, stored_key.private_key) for stored_key in keys)


def _check(
    record: Node, witness: bytes, log: bytes, held: set[bytes], made_later: Container[str] = ()
) -> None:
    matches = {
        WITNESS: witness == record.witness_key,
        LOG: log == record.log_key,
        TRANSPORT: not held.isdisjoint(certificate.der for certificate in record.certificates),
    }
    wrong = [file for file, fits in matches.items() if not fits and file not in made_later]
    if wrong:
        raise LedgerError(Code.KEY_MISMATCH, f"{', '.join(wrong)} of {record.node_id}")
