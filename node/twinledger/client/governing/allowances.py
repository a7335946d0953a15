"""Reads what each member has used of its allowance."""

from typing import cast

from twinledger.client import proofs
from twinledger.client.ledger import Ledger
from twinledger.core.consortium.governance import allowances
from twinledger.core.consortium.governance.allowances import ALLOWANCES_KEY, TOTAL, Use
from twinledger.core.consortium.governance.features import Feature
from twinledger.core.ledger.frozen import frozen
from twinledger.core.ledger.limits import DAY_US
from twinledger.core.ledger.state import StateView
from twinledger.core.proofs.claims import StateClaim


@frozen
class MemberUse:
    """A member's use of its allowance today.

    Attributes:
        member: The member.
        use: Its allowance and its counters; None if it has no allowance.
        default_of: The node whose default that is, on its word; None if it is voted and proven.
    """

    member: str
    use: Use | None
    default_of: str | None = None


async def read_uses(ledger: Ledger) -> list[MemberUse]:
    """Returns every member's use of its voted allowance, or else of the asked node's default."""
    voted, status = await _voted_uses(ledger), await ledger.status()
    default, uses = status.default_allowance, []
    for member, use in voted.items():
        if use is None and default is not None:
            counters = {TOTAL: default.used_bytes.get(member, 0)}
            counted = Use(default.daily_bytes, ledger.now_us // DAY_US, counters)
            uses.append(MemberUse(member, counted, status.node_id))
        else:
            uses.append(MemberUse(member, use))
    return uses


async def _voted_uses(ledger: Ledger) -> dict[str, Use | None]:
    now = await ledger.consortium()
    members = [str(each.name) for each in now.consortium.members]
    if not Feature.ALLOWANCES.is_in(now.protocol_in_force):
        return dict.fromkeys(members)
    proof = await ledger.prove(proofs.state([ALLOWANCES_KEY, *map(allowances.used_key, members)]))
    values = {each.key: each.value for each in cast("StateClaim", proof.proven.disclosed).values}
    agreed, state = allowances.read_numbers(values[ALLOWANCES_KEY]), cast("StateView", values)
    return {each: allowances.use_of(state, agreed, each, ledger.now_us) for each in members}
