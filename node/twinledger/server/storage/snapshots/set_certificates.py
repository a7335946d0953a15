"""The certificates of all changes of the witnesses: a file that accompanies a snapshot or backup.

They are not part of a snapshot's content, because nodes may hold different certificates for one
head while a snapshot is the same for all. Each can be verified with the witnesses that the headers
lead to.
"""

from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path
from typing import Final

from twinledger.core.consortium.members import load_consortium
from twinledger.core.ledger.canonical import decode, encode
from twinledger.core.ledger.errors import LedgerError
from twinledger.server.storage.chain.reader import ChainReader
from twinledger.server.storage.chain.set_changes import check_certified, set_changes
from twinledger.server.storage.disk.durable_file import write_durably
from twinledger.server.storage.disk.failure import os_failure
from twinledger.server.storage.heads.book import HeadBook
from twinledger.server.storage.heads.records import size_of
from twinledger.server.storage.snapshots.format import snapshot_invalid

CERTIFICATES_NAME: Final = "certificates"
MAX_CERTIFICATES_BYTES: Final = 64 << 20


def encode_certificates(certificates: Iterable[bytes]) -> bytes:
    """Encodes certificates, which must be ordered by size, as a file."""
    return encode(list(certificates))


def decode_certificates(raw: bytes) -> tuple[bytes, ...]:
    """Decodes such a file. The certificates are not verified.

    Raises:
        LedgerError: SNAPSHOT_INVALID.
    """
    try:
        items = decode(raw)
        if isinstance(items, list) and all(isinstance(item, bytes) for item in items):
            notes = tuple(bytes(item) for item in items if isinstance(item, bytes))
            sizes = [size_of(note) for note in notes]
            if sizes == sorted(set(sizes)):
                return notes
    except LedgerError as error:
        raise snapshot_invalid(f"its certificates: {error.detail}") from error
    raise snapshot_invalid("its certificates are no list of notes with ascending sizes")


def write_certificates(folder: Path, certificates: Iterable[bytes]) -> None:
    """Writes certificates into a folder durably.

    Raises:
        StorageFailure: the disk failed or is full.
    """
    write_durably(folder / CERTIFICATES_NAME, encode_certificates(certificates))


def read_certificates(folder: Path) -> tuple[bytes, ...]:
    """Returns the certificates in a folder; none if it has no such file yet.

    Raises:
        LedgerError: SNAPSHOT_INVALID.
        StorageFailure: the disk failed or is full.
    """
    path = folder / CERTIFICATES_NAME
    try:
        if path.stat().st_size > MAX_CERTIFICATES_BYTES:
            raise snapshot_invalid("the file of its certificates is too large")
        raw = path.read_bytes()
    except FileNotFoundError:
        return ()
    except OSError as error:
        raise os_failure(f"read {CERTIFICATES_NAME}", error) from error
    return decode_certificates(raw)


def complete_book(
    book: HeadBook, chain: ChainReader, chain_id: bytes, certificates: Iterable[bytes]
) -> None:
    """Adds to a book every change of the witnesses that its chain contains.

    A chain that was built from a snapshot was not executed, so its changes never reached the book.
    Invalid certificates are skipped; the node then asks the others for them.

    Raises:
        LedgerError: DATA_DAMAGED.
        StorageFailure: the disk failed or is full.
    """
    recorded = {height for height, _ in book.members()}
    offered = {
        size: certificate
        for certificate in certificates
        if book.change(size := size_of(certificate)) is None
    }
    height = chain.applied_height or 0
    if (
        not offered
        and sum(recorded_height <= height for recorded_height in recorded)
        == load_consortium(chain).set_number
    ):
        return  # the case at almost every start, and there may be many changes
    for change in set_changes(chain):
        if change.height not in recorded:
            book.note_members(change.height, change.leaf)
        raw = offered.get(change.size)
        if raw is not None:
            with suppress(LedgerError):
                check_certified(raw, change.certifier, chain, chain_id)
                book.note_change(change.size, raw)
