"""The protocol version that the members agreed on, and the height at which it begins.

The genesis file says which version is in force at first. A node that does not know a version stops
before that version's first block, which it would execute by different rules than the other nodes.

A client of release 1.1.0 gives a rule the second edition only if it proves that exactly version 2
is in force. So the first block of version 3, or a genesis of it, writes a leaf that no vote can
make: `version` 2, with `before` 3. That release reads it as version 2, and later ones as version 3.
"""

from __future__ import annotations

from collections.abc import Collection
from typing import Final

from twinledger.core.consortium.governance.changes import ChangeProtocol
from twinledger.core.ledger.canonical import MapForm
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.frozen import frozen
from twinledger.core.ledger.state import StateView, split_leaf

PROTOCOL_KEY: Final = b"protocol"
KNOWN_VERSIONS: Final = frozenset({1, 2, 3})
"""The protocol versions that this program implements."""
NEWEST_VERSION: Final = max(KNOWN_VERSIONS)
"""The version with which a new ledger begins, and which this program's clients say they know."""
MASKED_VERSION: Final = 3
"""The version whose leaf release 1.1.0 reads as version 2."""

_FORM: Final = MapForm(activation_height=int, before=int, version=int)


@frozen
class Protocol:
    """The protocol's leaf in the state.

    Attributes:
        version: The newest version that was agreed on.
        activation_height: The first block of that version.
        before: The version of the blocks below that height; 3 once version 3 has had a block.
    """

    version: int = 1
    activation_height: int = 0
    before: int = 1

    def at(self, height: int) -> int:
        """Returns the version under which the block of a height is executed."""
        return self.version if height >= self.activation_height else self.before

    def is_pending(self, height: int) -> bool:
        """Returns whether the agreed version begins only after the block of a height."""
        return self.at(height) < self.version

    def is_agreed(self, version: int) -> bool:
        """Returns whether the members have agreed on this version or a later one."""
        return self.version >= version

    def has(self, version: int, height: int) -> bool:
        """Returns whether the block of a height is executed under this version or a later one."""
        return self.at(height) >= version

    def require(self, version: int, height: int) -> None:
        """Raises PROTOCOL_TOO_OLD if the block of a height is under an earlier version."""
        if not self.has(version, height):
            detail = f"it needs protocol {version}"
            if self.version >= version:
                begin = f"{self.activation_height:,}; the next is {height:,}"
                detail += f", which is agreed and begins with block {begin}"
            raise LedgerError(Code.PROTOCOL_TOO_OLD, detail)

    def changed(self, change: ChangeProtocol, height: int) -> Protocol:
        """Returns the leaf after a change that is decided in the block of this height.

        Raises:
            LedgerError: PROTOCOL_NOT_LATER.
        """
        if change.version <= self.version:
            raise LedgerError(Code.PROTOCOL_NOT_LATER, f"version {self.version} is agreed on")
        if change.activation_height <= height:
            raise LedgerError(Code.PROTOCOL_NOT_LATER, f"height {height} is reached")
        if self.activation_height > height:
            raise LedgerError(
                Code.PROTOCOL_NOT_LATER,
                f"version {self.version} begins at height {self.activation_height}",
            )
        return Protocol(change.version, change.activation_height, self.version)

    def after_block(self, height: int) -> Protocol:
        """Returns the leaf at the end of a block."""
        if self.before < MASKED_VERSION == self.at(height):
            return Protocol(MASKED_VERSION, self.activation_height, MASKED_VERSION)
        return self

    @property
    def reads_as_2(self) -> bool:
        """Whether version 3 is in force, and release 1.1.0 takes it for version 2."""
        return self.before == self.version == MASKED_VERSION

    def encode(self) -> bytes:
        """Returns the canonical leaf."""
        version = 2 if self.reads_as_2 else self.version
        return _FORM.encode(self.activation_height, self.before, version)

    @classmethod
    def decode(cls, raw: bytes) -> Protocol:
        """Reads the canonical leaf, or raises DATA_DAMAGED."""
        activation_height, before, version = split_leaf(_FORM, raw)
        return cls(max(version, before), activation_height, before)


GENESIS_PROTOCOL: Final = Protocol()


def load_protocol(state: StateView) -> Protocol:
    """Returns the protocol in a state, which has no leaf for it while it is version 1."""
    raw = state.get(PROTOCOL_KEY)
    return GENESIS_PROTOCOL if raw is None else Protocol.decode(raw)


def refuse_unknown_protocol(
    state: StateView, height: int, knows: Collection[int] = KNOWN_VERSIONS
) -> Protocol:
    """Returns the protocol; raises PROTOCOL_UNKNOWN if this program cannot execute a block.

    Args:
        state: The state exactly before the block.
        height: The block's height.
        knows: The versions that this program knows.
    """
    protocol = load_protocol(state)
    if (version := protocol.at(height)) not in knows:
        raise LedgerError(Code.PROTOCOL_UNKNOWN, f"version {version} from height {height} on")
    return protocol


def refuse_outdated_client(announced_version: int) -> None:
    """Raises PROTOCOL_UNKNOWN for a client that would misread the answers of this program.

    Clients and mirrors of release 1.2.0 announce version 3, and must be served during a rolling
    upgrade. Every released client knows the code, and so takes the refusal for a final one.
    """
    if announced_version < NEWEST_VERSION:
        raise LedgerError(
            Code.PROTOCOL_UNKNOWN,
            f"this client knows protocol {announced_version}, and the node serves only clients that"
            f" know protocol {NEWEST_VERSION}. The node is fine: upgrade this client",
        )
