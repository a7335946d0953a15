"""Reads, with a proof, what each member has used of its allowance."""

from typing import cast

from twinledger.client import proofs
from twinledger.client.ledger import Ledger
from twinledger.consortium.governance import allowances
from twinledger.consortium.governance.allowances import ALLOWANCES_KEY, Use
from twinledger.ledger.state import StateView
from twinledger.proofs.claims import StateClaim


async def read_uses(ledger: Ledger) -> dict[str, Use | None]:
    """Returns every member's use today; None for one without an allowance."""
    now = await ledger.consortium()
    members = [str(each.name) for each in now.consortium.members]
    if now.protocol_in_force < allowances.PROTOCOL:
        return dict.fromkeys(members)
    proof = await ledger.prove(proofs.state([ALLOWANCES_KEY, *map(allowances.used_key, members)]))
    values = {each.key: each.value for each in cast("StateClaim", proof.proven.disclosed).values}
    agreed, state = allowances.read_numbers(values[ALLOWANCES_KEY]), cast("StateView", values)
    return {each: allowances.use_of(state, agreed, each, ledger.now_us) for each in members}
