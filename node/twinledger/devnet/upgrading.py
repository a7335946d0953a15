"""Has a devnet's admins vote for a newer protocol version."""

from collections.abc import Sequence
from contextlib import AsyncExitStack
from typing import Final

from twinledger.client import Ledger, connect, operations
from twinledger.core.consortium.governance.changes import ChangeProtocol
from twinledger.core.consortium.governance.proposals import Status
from twinledger.core.consortium.governance.protocol import GENESIS_PROTOCOL, NEWEST_VERSION
from twinledger.core.ledger.errors import Code, LedgerError, suppress_codes
from twinledger.devnet.layout import DEFAULT_IDENTITY, Layout

_SPARE_BLOCKS: Final = (0, 100, 2_000)
"""The room for others' writes during the vote, at each attempt."""
_BLOCKS_MAX: Final = 10_000
"""The most blocks that are made to reach the height of an earlier vote."""


async def put_in_force(layout: Layout, version: int) -> list[str]:
    """Has the admins of a running devnet put a newer protocol in force; returns warnings.

    Raises:
        LedgerError: NODES_NOT_READY if nodes that the devnet does not start are needed.
    """
    async with AsyncExitStack() as stack:
        names = [f"{member}/{DEFAULT_IDENTITY}" for member in layout.members]
        keys = [layout.identity(name) for name in names if layout.key_file(name).exists()]
        admins = [
            await stack.enter_async_context(connect(profile=layout.profile, identity=key))
            for key in keys
        ]
        await admins[0].catch_up()
        now = await admins[0].consortium(allow_uncertified=True)
        protocol = now.protocol or GENESIS_PROTOCOL
        if protocol.has(version, now.height + 1):
            return []
        readiness = await admins[0].governance.readiness(version)
        readiness.require_enough()
        warnings = [
            f"{node} stops: it is not ready for the new protocol." for node in readiness.not_ready
        ]
        if not protocol.is_agreed(version):
            warnings += [
                f"The vote for the protocol has voided proposal {proposal.number}."
                for proposal in await admins[0].proposals()
                if now.status_of(proposal, admins[0].now_us) == Status.OPEN
            ]
        await vote_for_newest(admins, version)
        return warnings


async def vote_for_newest(admins: Sequence[Ledger], version: int = NEWEST_VERSION) -> None:
    """Passes that vote with these admins, one for each member, and makes the blocks up to it.

    Raises:
        LedgerError: PROTOCOL_TOO_OLD if an earlier vote chose a height that is far away.
    """
    ledger = admins[0]
    for spare_blocks in _SPARE_BLOCKS[:-1]:
        with suppress_codes(Code.PROTOCOL_NOT_LATER):  # others' writes overtook the vote
            begins = await _agree(admins, version, spare_blocks)
            break
    else:
        begins = await _agree(admins, version, _SPARE_BLOCKS[-1])
    height = await ledger.linearize()
    if begins - height > _BLOCKS_MAX:
        detail = f"protocol {version}, which is agreed and begins with block {begins:,}"
        raise LedgerError(Code.PROTOCOL_TOO_OLD, f"it needs {detail}")
    await ledger.governance.activate(blocks_max=_BLOCKS_MAX, force=True)


async def _agree(admins: Sequence[Ledger], version: int, spare_blocks: int) -> int:
    """Votes for a newer protocol unless it is agreed on; returns its first block."""
    height = await admins[0].linearize()
    now = await admins[0].consortium(allow_uncertified=True)
    if now.protocol is not None and now.protocol.is_agreed(version):
        return now.protocol.activation_height
    needed = now.plan(ChangeProtocol(version, now.height + 2)).approvals_needed
    if len(admins) < needed:
        detail = f"{needed} members must vote, and the devnet has the keys of {len(admins)}"
        raise LedgerError(Code.PROTOCOL_TOO_OLD, detail)
    begins = max(height, now.height) + needed + 1 + spare_blocks
    planned = now.plan(ChangeProtocol(version, begins))
    receipt = await admins[0].submit(operations.propose(planned.ground, planned.change))
    vote = operations.vote(int(receipt.events[0].subject), planned.hash, approve=True)
    for admin in admins[1:needed]:
        await admin.submit(vote)
    return begins
