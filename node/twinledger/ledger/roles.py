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


STAFF: Final = frozenset({Role.ADMIN, Role.OPERATOR, Role.AUDITOR})
"""The roles that may ask how a node is doing."""
