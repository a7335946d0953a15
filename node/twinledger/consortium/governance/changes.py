"""The changes that need a proposal and the votes of the members."""

from __future__ import annotations

from dataclasses import dataclass
from typing import TypeAlias

from twinledger.ledger.names import MemberName


@dataclass(frozen=True, slots=True)
class AdmitMember:
    """Admits a member; the join file is parsed in execution."""

    join_file: bytes


@dataclass(frozen=True, slots=True)
class RemoveMember:
    """Removes a member with its node and its identities."""

    member: MemberName


@dataclass(frozen=True, slots=True)
class ChangeRules:
    """Changes rules and limits, each sorted by name."""

    rules: tuple[tuple[str, int], ...]
    limits: tuple[tuple[str, int], ...] = ()


@dataclass(frozen=True, slots=True)
class ChangeProtocol:
    """Changes the protocol version from a height on."""

    version: int
    activation_height: int


@dataclass(frozen=True, slots=True)
class GrantNamespaces:
    """Lets a member register models in namespaces; an empty name takes their grants back."""

    namespaces: tuple[str, ...]
    member: str


Change: TypeAlias = AdmitMember | RemoveMember | ChangeRules | ChangeProtocol | GrantNamespaces
"""Any change that needs a proposal."""
