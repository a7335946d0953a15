"""The changes that need a proposal and the votes of the members."""

from __future__ import annotations

from typing import TypeAlias

from twinledger.core.ledger.frozen import frozen
from twinledger.core.ledger.names import MemberName


@frozen
class AdmitMember:
    """Admits a member; the join file is parsed in execution."""

    join_file: bytes


@frozen
class RemoveMember:
    """Removes a member with its node and its identities."""

    member: MemberName


@frozen
class ChangeRules:
    """Changes rules and limits, each sorted by name."""

    rules: tuple[tuple[str, int], ...]
    limits: tuple[tuple[str, int], ...] = ()


@frozen
class ChangeProtocol:
    """Changes the protocol version from a height on."""

    version: int
    activation_height: int


@frozen
class GrantNamespaces:
    """Lets a member register models in namespaces; an empty name takes their grants back."""

    namespaces: tuple[str, ...]
    member: str


@frozen
class ReleaseSignOffs:
    """Lets the remaining parties of each sign-off replace or delete it without a removed member."""

    member: MemberName


Change: TypeAlias = (
    AdmitMember | RemoveMember | ChangeRules | ChangeProtocol | GrantNamespaces | ReleaseSignOffs
)
"""Any change that needs a proposal."""
