"""A leader whose member is voted out cannot keep leading indefinitely."""

import asyncio
import time
from pathlib import Path

import pytest

from tests.support.nodes.accounts import WITHIN_S, one_leader
from tests.support.nodes.devnets import running_devnet
from twinledger.client import Ledger, LedgerError, connect
from twinledger.client import operations as op
from twinledger.client.operations import propose, vote
from twinledger.core.consortium.governance.changes import RemoveMember
from twinledger.core.ledger.names import MemberName
from twinledger.devnet.control import Devnet

STUBBORN = (str(Path(__file__).parents[1] / "stubborn_leader_node.py"),)


@pytest.mark.full
def test_a_leader_that_is_voted_out_and_does_not_hand_over_is_replaced(tmp_path: Path) -> None:
    with running_devnet(tmp_path / "devnet", 4) as devnet:
        asyncio.run(vote_out_the_leader(devnet))


async def vote_out_the_leader(devnet: Devnet) -> None:
    layout = devnet.layout
    *others, hostile = layout.nodes
    process = devnet.process(hostile)
    process.ask_to_stop()
    process.end(time.monotonic() + WITHIN_S)
    process.start(STUBBORN)
    admins = [layout.identity(f"{node.member}/admin") for node in others]
    async with connect(
        others[0].client_address, profile=layout.profile, identity=admins[0], timeout_seconds=60
    ) as ledger:
        while (leader := await one_leader(layout)) != hostile.name:
            try:
                admin = layout.identity(f"{layout.node(leader).member}/admin")
                async with connect(profile=layout.profile, identity=admin) as own:
                    await own.node(leader).transfer_leadership(hostile.name)
            except LedgerError:
                continue  # another node was leading by then
        planned = (await ledger.consortium(allow_uncertified=True)).plan(
            RemoveMember(MemberName(hostile.member))
        )
        made = await ledger.submit(propose(planned.ground, planned.change))
        approval = vote(int(made.events[0].subject), planned.hash, approve=True)
        for admin in admins[1:]:
            await ledger.submit(approval, authors=[admin])
        await gone(ledger)
        await ledger.submit(op.create_twin("afterwards"), certified=True)


async def gone(ledger: Ledger) -> None:
    """Waits until no removed node is still ordering."""
    deadline = time.monotonic() + WITHIN_S
    while leaving := (await ledger.consortium(allow_uncertified=True)).consortium.leaving:
        assert time.monotonic() < deadline, f"{leaving[0][1].node_id} orders on"
        await asyncio.sleep(0.2)
