"""Reads what each member has used of its allowance."""

from collections.abc import Awaitable, Callable
from typing import TypeAlias, cast

from twinledger.client import proofs
from twinledger.client.connection.session import Session
from twinledger.client.reading.single_node import read_status
from twinledger.client.reading.verified_reads import Reads
from twinledger.core.consortium.governance import allowances
from twinledger.core.consortium.governance.allowances import ALLOWANCES_KEY, TOTAL, Use
from twinledger.core.consortium.governance.features import Feature
from twinledger.core.ledger.frozen import frozen
from twinledger.core.ledger.limits import DAY_US
from twinledger.core.ledger.state import StateView
from twinledger.core.proofs.claims import StateClaim

Prove: TypeAlias = Callable[[proofs.Question], Awaitable[proofs.Proof]]
"""`Ledger.prove`."""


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


async def read_uses(session: Session, reads: Reads, prove: Prove) -> list[MemberUse]:
    """Returns every member's use of its voted allowance, or else of the asked node's default."""
    voted = await _voted_uses(session, reads, prove)
    status = await session.ask(read_status, None)
    default = status.default_allowance
    uses = []
    for member, use in voted.items():
        if use is None and default is not None:
            counters = {TOTAL: default.used_bytes.get(member, 0)}
            default_use = Use(default.daily_bytes, session.time.now_us // DAY_US, counters)
            uses.append(MemberUse(member, default_use, status.node_id))
        else:
            uses.append(MemberUse(member, use))
    return uses


async def _voted_uses(session: Session, reads: Reads, prove: Prove) -> dict[str, Use | None]:
    now = await reads.consortium(None, allow_uncertified=False)
    members = [str(member.name) for member in now.consortium.members]
    if not Feature.ALLOWANCES.is_in(now.protocol_in_force):
        return dict.fromkeys(members)
    proof = await prove(proofs.state([ALLOWANCES_KEY, *map(allowances.used_key, members)]))
    records = cast("StateClaim", proof.proven.disclosed).values
    values = {record.key: record.value for record in records}
    agreed = allowances.read_numbers(values[ALLOWANCES_KEY])
    state = cast("StateView", values)
    now_us = session.time.now_us
    return {member: allowances.use_of(state, agreed, member, now_us) for member in members}
