"""The rules that the members agreed on: integers in the consortium's leaf.

A percentage means that *more than* that share of the members must approve: 50 is a majority, 66 is
two thirds, and 99 is everybody, since a consortium has at most 99 members.

No rule lets a single member keep the others from removing it: a removal never needs more than two
thirds, and a certificate never needs everybody where fewer are safe.
"""

from __future__ import annotations

from typing import Final

from twinledger.core.ledger.frozen import frozen


@frozen
class Rules:
    """The thresholds for certificates and votes, and whatever else is agreed and no limit."""

    certificate_quorum: int = 0
    """The least number of members that must cosign a head; see the function of this name."""
    admit_member_percent: int = 50
    """A proposal to admit a member passes when more than this share of the members approve."""
    remove_member_percent: int = 50
    """A proposal to remove a member passes when more than this share approve."""
    change_rules_percent: int = 66
    """A proposal on rules, limits or namespaces passes when more than this share approve."""
    change_protocol_percent: int = 66
    """A proposal of a protocol version and its height passes when more than this share approve."""
    proposal_lifetime_us: int = 604_800_000_000
    """How long after its block time a proposal can be voted on."""
    require_models: int = 0
    """1 if a new twin must have a registered model. Twins that exist are not affected."""


DEFAULT_RULES: Final = Rules()
MEMBERS_MAX: Final = 99
"""So that 'more than 99 percent' means everybody."""
ADMINS_MAX: Final = 20
"""The most admins of one member. They are in the record that every proof from genesis contains."""

# Even at either end of a range, the members can still pass a vote that reverts the value. People in
# several members must vote, so a proposal lives for at least a day.
RULE_RANGES: Final[dict[str, tuple[int, int]]] = {
    "certificate_quorum": (0, MEMBERS_MAX),
    "admit_member_percent": (50, 99),
    "remove_member_percent": (50, 66),
    "change_rules_percent": (50, 99),
    "change_protocol_percent": (50, 99),
    "proposal_lifetime_us": (86_400_000_000, 366 * 86_400_000_000),
    "require_models": (0, 1),
}


def default_quorum(members: int) -> int:
    """Returns the smallest quorum such that any two quorums share a member outside any f liars.

    floor((n + f) / 2) + 1 with f = floor((n - 1) / 3).
    """
    liars = (members - 1) // 3
    return (members + liars) // 2 + 1


def certificate_quorum(rules: Rules, members: int) -> int:
    """Returns how many members must cosign a head under these rules.

    The rule can raise the default up to all members but one. If everybody had to sign, any member
    could stop certification for ever, because its own removal would have to be certified too.
    """
    return max(default_quorum(members), min(rules.certificate_quorum, members - 1))


def passes(approvals: int, members: int, percent: int) -> bool:
    """Returns whether the approvals are more than this percentage of the members."""
    return approvals * 100 > percent * members
