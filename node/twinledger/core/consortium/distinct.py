"""The rule that no two members of a consortium have the same name or the same key.

Only things whose ownership can be proven must be unique: a name by the members' votes, a key by its
signature (``ledger.key_proof``), a node's id by beginning with its member's name. Addresses and
transport certificates may occur twice. Anybody can copy another member's, but that gains nothing:
the node that answers at an address must present a certificate from its own record.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

from twinledger.core.consortium.members import Member
from twinledger.core.ledger.untrusted import excerpt


def describe_duplicate(members: Sequence[Member]) -> str:
    """Describes a name or a key that occurs twice among the members; empty if none does."""
    name = first_duplicate([member.name for member in members])
    if name is not None:
        return f"the member {excerpt(name)} appears twice"
    # Admins and nodes must not share keys either: a key has one owner and one purpose.
    admins = [admin.public_key for member in members for admin in member.admins]
    nodes = [node for member in members for node in member.nodes]
    signing = [key for node in nodes for key in (node.witness_key, node.log_key)]
    key = first_duplicate([*admins, *signing])
    return "" if key is None else f"the key {key.hex()} appears twice"


def first_duplicate(values: Sequence[Any]) -> Any:
    """Returns the first value that occurs twice, or None if all are distinct."""
    seen: set[Any] = set()
    for item in values:
        if item in seen:
            return item
        seen.add(item)
    return None
