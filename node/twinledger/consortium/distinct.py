"""What no two members of a consortium may have in common: names and keys.

Only what its owner can prove to be its own: a name by the members' votes, a key by its signature
(``ledger.key_proof``), a node's id by beginning with its member's name. Addresses and certificates
may stand twice. Anybody can write down another's, and nobody believes them: who is reached there
has to show a certificate of its own record.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

from twinledger.consortium.members import Member
from twinledger.ledger import names


def common_fault(members: Sequence[Member]) -> str:
    """What stands twice among the members; empty when nothing does."""
    name = doubled([member.name for member in members])
    if name is not None:
        return f"the member {names.shown(name)} stands there twice"
    # Admins and nodes must not share keys either: a key has one owner and one purpose.
    admins = [admin.public_key for member in members for admin in member.admins]
    nodes = [node for member in members for node in member.nodes]
    signing = [key for node in nodes for key in (node.witness_key, node.log_key)]
    key = doubled([*admins, *signing])
    return "" if key is None else f"the key {key.hex()} stands there twice"


def doubled(found: Sequence[Any]) -> Any:
    """The first of the values that stands there twice; None when all are distinct."""
    seen: set[Any] = set()
    for item in found:
        if item in seen:
            return item
        seen.add(item)
    return None
