"""The interfaces that a builder reads from: a snapshot of a chain, and a node's certificates.

``storage`` implements them. They are declared here because proofs know nothing of databases.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Protocol

from twinledger.ledger.names import TwinId
from twinledger.ledger.trees.state_proof import StateProof
from twinledger.twins.tree import TwinLeaf


class ProvenState(Protocol):
    """A state value, or None if its key is absent, with its proof."""

    @property
    def value(self) -> bytes | None:
        """The value."""
        ...

    @property
    def proof(self) -> StateProof:
        """The proof."""
        ...


class ProvenWhole(Protocol):
    """A twin's record with its proof, and all leaves of its tree."""

    @property
    def twin(self) -> ProvenState:
        """The record."""
        ...

    @property
    def leaves(self) -> Sequence[TwinLeaf]:
        """The leaves, by key."""
        ...


class ProvenPart(Protocol):
    """A twin's record, and one leaf of its tree or none, each with its proof."""

    @property
    def twin(self) -> ProvenState:
        """The record."""
        ...

    @property
    def leaf(self) -> TwinLeaf | None:
        """The leaf."""
        ...

    @property
    def proof(self) -> StateProof | None:
        """The proof of the leaf or of its absence; None when there is no twin."""
        ...


class ProvenChain(Protocol):
    """A snapshot of a chain. Reading pruned data raises PRUNED, which names a height."""

    def header_bytes(self, height: int) -> bytes:
        """Returns a block's header."""
        ...

    def inclusion(self, height: int, size: int) -> tuple[bytes, ...]:
        """Returns the inclusion path of a header in the head of a size."""
        ...

    def consistency(self, first: int, second: int) -> tuple[bytes, ...]:
        """Returns the consistency path between two sizes."""
        ...

    def history_root(self, size: int) -> bytes:
        """Returns the root of the history tree at a size."""
        ...

    def state(self, key: bytes, height: int) -> ProvenState:
        """Returns the value of a state key after a block."""
        ...

    def twin(self, twin_id: TwinId, height: int) -> ProvenWhole:
        """Returns a whole twin after a block."""
        ...

    def twin_property(self, twin_id: TwinId, key: bytes, height: int) -> ProvenPart:
        """Returns one leaf of a twin's tree after a block."""
        ...

    def transactions(self, height: int) -> Sequence[bytes]:
        """Returns a block's transactions."""
        ...

    def receipts(self, height: int) -> Sequence[bytes]:
        """Returns a block's receipts."""
        ...

    def updates(self, twin_id: str, after_version: int, limit: int) -> Sequence[UpdateLocation]:
        """Returns the locations of a twin's updates after a version, versions ascending."""
        ...

    def location(self, transaction_id: bytes) -> Location | None:
        """Returns the location of the transaction that consumed this id, if any."""
        ...


class Location(Protocol):
    """The location of a transaction in the chain."""

    @property
    def height(self) -> int:
        """The block's height."""
        ...

    @property
    def transaction_index(self) -> int:
        """The index of the transaction in the block, from 0."""
        ...


class UpdateLocation(Location, Protocol):
    """The location of an update in the chain."""

    @property
    def version(self) -> int:
        """The twin's version after the update."""
        ...

    @property
    def operation_index(self) -> int:
        """The index of the operation in the transaction, from 0."""
        ...

    @property
    def history_id(self) -> bytes:
        """The id of the transaction or the rule's effect, known even if its block was pruned."""
        ...


class Certificates(Protocol):
    """A node's changes of the witnesses, each keyed by the size of the head that ends at it."""

    def change(self, size: int) -> bytes | None:
        """Returns the certificate of a change, if this node has it."""
        ...

    def newest_change(self, until_size: int) -> int:
        """Returns the size of the newest change up to a size that has a certificate, or 0."""
        ...

    def newest_members(self, until_size: int) -> tuple[int, bytes]:
        """Returns the size of the newest change up to a size, and the consortium's record after it.

        If there is no such change, the result is 0 and an empty record.
        """
        ...
