"""The roles of identities."""

from __future__ import annotations

from enum import IntEnum
from typing import Final


class Role(IntEnum):
    """The role of an identity. The numbers are used on the wire and in the state."""

    ADMIN = 1
    OPERATOR = 2
    DEVICE = 3
    AUDITOR = 4
    DELEGATE = 5
    """Since protocol 2: an operator who also votes and accepts rules for its member."""


STAFF: Final = frozenset({Role.ADMIN, Role.DELEGATE, Role.OPERATOR, Role.AUDITOR})
"""The roles that may ask how a node is doing."""
LEDGER_READERS: Final = frozenset({Role.ADMIN, Role.AUDITOR})
"""The roles that may read all blocks."""
VOTERS: Final = frozenset({Role.ADMIN, Role.DELEGATE})
"""The roles that may vote on proposals, and accept rules for their member."""
