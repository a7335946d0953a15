"""The interfaces that a builder reads from: a snapshot of a chain, and a node's certificates.

``storage`` and the mirror's archive implement them. They are declared here, with the records that
they return, because proofs know nothing of databases.
"""

from collections.abc import Sequence
from typing import NamedTuple, Protocol

from twinledger.core.ledger.names import TwinId
from twinledger.core.ledger.trees.state_proof import StateProof
from twinledger.core.twins.tree import TwinLeaf


class ProvenValue(NamedTuple):
    """The value of a key of the state at a height (None if absent), with its proof."""

    value: bytes | None
    proof: StateProof


class ProvenTwin(NamedTuple):
    """A twin's leaf in the state tree with its proof, and every leaf of its own tree, by key."""

    twin: ProvenValue
    leaves: tuple[TwinLeaf, ...]


class ProvenLeaf(NamedTuple):
    """A twin's leaf in the state tree, and one leaf of its own tree, each with its proof.

    If `leaf` is None, `proof` proves its absence. If the twin is absent, `proof` is None.
    """

    twin: ProvenValue
    leaf: TwinLeaf | None
    proof: StateProof | None


class Location(NamedTuple):
    """The position of a transaction in the chain."""

    height: int
    transaction_index: int


class UpdateLocation(NamedTuple):
    """The location of the update that produced a version of a twin.

    `history_id` is the id of the transaction, or of the effect if a rule made the update.
    """

    version: int
    height: int
    transaction_index: int
    operation_index: int
    history_id: bytes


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

    def state(self, key: bytes, height: int) -> ProvenValue:
        """Returns the value of a state key after a block."""
        ...

    def twin(self, twin_id: TwinId, height: int) -> ProvenTwin:
        """Returns a whole twin after a block."""
        ...

    def twin_property(self, twin_id: TwinId, key: bytes, height: int) -> ProvenLeaf:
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
