"""A twin's own tree. Its leaves are properties and relationships; its root is in the twin's record.

``docs/formats``, "A twin's tree", defines it. It is hashed, stored and proven like the state tree,
except that a leaf's value is hashed with a salt, so that disclosing one leaf does not let anyone
guess the others. ``tree_proof`` verifies disclosed leaves.
"""

from __future__ import annotations

from typing import Final, NamedTuple

from twinledger.core.ledger import domains
from twinledger.core.ledger.domains import sha256_of
from twinledger.core.ledger.trees.state_proof import StateProof
from twinledger.core.ledger.trees.state_prover import prove_path
from twinledger.core.ledger.trees.state_tree import Change, PageReader
from twinledger.core.ledger.trees.state_tree_page import NO_LEAVES, Branch, make_leaf

SALT_SIZE: Final = 16


class TwinLeaf(NamedTuple):
    """A leaf of a twin's tree, as it is disclosed.

    Attributes:
        key: ``reported/PATH``, ``desired/PATH`` or ``relationship/NAME/TARGET``.
        salt: 16 bytes.
        record: The canonical map that the leaf hashes: a property's or a relationship's.
    """

    key: bytes
    salt: bytes
    record: bytes


def leaf_salt(transaction_salt: bytes, operation_index: int, key: bytes) -> bytes:
    """Returns the salt of a written leaf. It reveals nothing about the transaction's salt."""
    content = transaction_salt + operation_index.to_bytes(4, "big")
    return sha256_of(domains.TWIN_SALT, content, key)[:SALT_SIZE]


def path_of(key: bytes) -> bytes:
    """Returns the 256 bits that lead from the root of a twin's tree to a key."""
    return sha256_of(domains.TWIN_PATH, key)


def hash_record(salt: bytes, record: bytes) -> bytes:
    """Returns the salted hash of a record, which its leaf contains."""
    return sha256_of(domains.TWIN_VALUE, salt, record)


def leaf_change(key: bytes, salt: bytes, record: bytes) -> Change:
    """Returns the change that sets a leaf, for `PageWriter.change_twin`."""
    path = path_of(key)
    return path, make_leaf(path, hash_record(salt, record))


def leaf_deletion(key: bytes) -> Change:
    """Returns the change that deletes a leaf, even an absent one."""
    return path_of(key), NO_LEAVES


def prove_leaf(reader: PageReader, twin_id: str, root: Branch, key: bytes) -> StateProof:
    """Returns the proof of a key's leaf in a twin's tree, or of its absence.

    Raises:
        LedgerError: DATA_DAMAGED, if a page does not match the page above it.
    """
    return prove_path(reader, root, path_of(key), twin_id.encode())
