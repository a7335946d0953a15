"""The files `folder`, which marks a directory as a node's data folder, and `boot`.

Five lines of ASCII, the last one the SHA-256 of those before it. A later format may add lines in
between; the first two and the last keep their meaning for ever, so that an old program can tell an
unknown format from a damaged file.

    twinledger data folder
    format 6
    node NODE
    chain 64 hex digits
    sha256 64 hex digits

From the first block of protocol 3, the second line ends with `, protocol 3`. That shuts out release
1.1.0, which would take that protocol for its own (``governance.protocol``).

`boot` ends with the same line; the line before it counts the starts of the node:

    boot NUMBER
    sha256 64 hex digits
"""

import hashlib
from dataclasses import dataclass
from typing import Final

from twinledger.consensus import NodeId
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.server.storage.disk.failure import damaged
from twinledger.server.storage.folder.migrations import FORMAT

_FIRST_LINE: Final = "twinledger data folder"
_PROTOCOL_3: Final = ", protocol 3"


@dataclass(frozen=True, slots=True)
class FolderRecord:
    """The node and the chain that a folder belongs to, and the version of its format."""

    node_id: NodeId
    chain_id: bytes
    version: int
    has_protocol_3: bool = False


def encode_folder(record: FolderRecord) -> bytes:
    """Returns the file's content."""
    suffix = _PROTOCOL_3 if record.has_protocol_3 else ""
    text = (
        f"{_FIRST_LINE}\nformat {record.version}{suffix}\n"
        f"node {record.node_id}\nchain {record.chain_id.hex()}\n"
    ).encode()
    return text + _last_line(text)


def decode_folder(content: bytes) -> FolderRecord:
    """Decodes the file's content.

    Raises:
        LedgerError: DATA_DAMAGED; FORMAT_UNKNOWN if it is intact but of a format that is not known.
    """
    lines = _checked_lines("folder", content)
    number = lines[1].removeprefix("format ").removesuffix(_PROTOCOL_3)
    if lines[0] != _FIRST_LINE or not number.isdecimal() or not FORMAT.knows(int(number)):
        raise LedgerError(
            Code.FORMAT_UNKNOWN,
            f"this program writes data folders of format {FORMAT.version}, "
            f"this one says '{lines[1]}'",
        )
    node_id = lines[2].removeprefix("node ")
    chain_id = lines[3].removeprefix("chain ")
    has_protocol_3 = lines[1].endswith(_PROTOCOL_3)
    return FolderRecord(NodeId(node_id), bytes.fromhex(chain_id), int(number), has_protocol_3)


def encode_boot(boot: int) -> bytes:
    """Returns the content of the file `boot`."""
    text = f"boot {boot}\n".encode()
    return text + _last_line(text)


def decode_boot(content: bytes) -> int:
    """Returns how often the node has started.

    Raises:
        LedgerError: DATA_DAMAGED.
    """
    (line,) = _checked_lines("boot", content)
    return int(line.removeprefix("boot "))


def _checked_lines(name: str, content: bytes) -> list[str]:
    text, mark, _ = content.rpartition(b"sha256 ")
    if not mark or content != text + _last_line(text):
        raise damaged(f"The data folder's file '{name}' is damaged")
    return text.decode().splitlines()


def _last_line(text: bytes) -> bytes:
    return f"sha256 {hashlib.sha256(text).hexdigest()}\n".encode()
