"""Namespaces: which member may register a model under an id.

The id ``dtmi:com:example:Pump;1`` lies in the namespaces ``dtmi:com:example:Pump``,
``dtmi:com:example`` and ``dtmi:com``. The longest of them that a vote has granted decides. If none
is granted, the id belongs to the member that its first segment names, if there is one.

The grants are part of the consortium's record, so a plan shows them and rests on them.
"""

from __future__ import annotations

import re
from collections.abc import Iterable
from typing import Final

from twinledger.core.consortium.members import Consortium
from twinledger.core.ledger.catalogue.steps import Step
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.names import MemberName

GRANTS_MAX: Final = 128
"""The most grants in force. They are in the record that every proof from genesis contains."""

_NAMESPACE: Final = re.compile(r"dtmi(?::[A-Za-z](?:[A-Za-z0-9_]*[A-Za-z0-9])?)+")
_LENGTH_MAX: Final = 128


def is_namespace(text: str) -> bool:
    """Returns whether a text is a model's id without its version."""
    return len(text) <= _LENGTH_MAX and _NAMESPACE.fullmatch(text) is not None


def holder_of(consortium: Consortium, identifier: str) -> tuple[str, MemberName | None]:
    """Returns the namespace that decides about a model's id or a namespace, and its holder.

    The holder of a grant may have been removed since. Without a holder, the namespace is the one to
    ask for: the first two segments, which by custom are a reversed domain name.
    """
    grants = dict(consortium.namespaces)
    segments = identifier.partition(";")[0].split(":")
    for length in range(len(segments), 1, -1):
        namespace = ":".join(segments[:length])
        if namespace in grants:
            return namespace, grants[namespace]
    if member := consortium.member(MemberName(segments[1])):
        return f"dtmi:{member.name}", member.name
    # The last segment is the model's own name, unless it is the only one.
    return ":".join([*segments[:2], *segments[2:-1][:1]]), None


def require_namespaces(
    consortium: Consortium, member: MemberName, model_ids: Iterable[str]
) -> None:
    """Raises NAMESPACE_DENIED, naming every missing namespace, unless a member holds all ids."""
    holders = sorted(dict(holder_of(consortium, model_id) for model_id in model_ids).items())
    taken = []
    free = []
    for namespace, holder in holders:
        if holder is None or consortium.member(holder) is None:
            free.append(namespace)
        elif holder != member:
            taken.append(f"{namespace} belongs to {holder}")
    if free:
        grant = Step.GRANT_NAMESPACE.inline(namespace=free, member=member)
        taken.append(f"{member} needs a grant, which an admin proposes with {grant}")
    if taken:
        raise LedgerError(Code.NAMESPACE_DENIED, "; ".join(taken))
