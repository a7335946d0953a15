"""Content with its header and reference, to put into a store."""

from dataclasses import dataclass
from pathlib import Path

from twinledger.core.ledger.content.header import Header, commitment, in_chunks
from twinledger.core.ledger.content.reference import Reference, Staged
from twinledger.core.ledger.names import IdentityName, TwinId
from twinledger.server.storage.content.store import ContentStore, Item

CHAIN_ID = bytes(range(32))


@dataclass(frozen=True)
class Sample:
    reference: Reference
    header: bytes
    chunks: list[bytes]

    def staged(self, expires_at_us: int = 1) -> Staged:
        return Staged(self.reference, ("member:maker",), 0, expires_at_us)

    def put(self, store: ContentStore, staged: Staged | None = None) -> Item:
        item = store.begin(self.reference, self.header, staged)
        for index in range(item.chunks, len(self.chunks)):
            item.append(index, self.chunks[index])
        item.finish()
        return item


def sample(
    content: bytes = b"4200",
    path: str = "file/manual.pdf",
    author: str = "maker/admin",
    *,
    twin_id: str = "pump-7",
    chain_id: bytes = CHAIN_ID,
) -> Sample:
    header = Header.describe([content], "application/pdf", "original-name.pdf").encode()
    committed = commitment(chain_id, twin_id, path, author, header)
    reference = Reference(TwinId(twin_id), path, IdentityName(author), committed)
    return Sample(reference, header, list(in_chunks([content])))


def files_in(folder: Path, pattern: str = "*") -> list[Path]:
    return sorted(path for path in folder.rglob(pattern) if path.is_file())


def flip(path: Path, offset: int) -> None:
    content = bytearray(path.read_bytes())
    content[offset] ^= 1
    path.write_bytes(content)
