"""Real nodes survive the single transactions that once crashed every node."""

import asyncio
import json
from pathlib import Path

import pytest

from tests.support.consortium.governed import join_of
from tests.support.nodes.accounts import WITHIN_S, same_head
from tests.support.nodes.devnets import new_devnet
from twinledger.client import Identity, Ledger, connect
from twinledger.client import operations as op
from twinledger.client.connection.failures import Rejected
from twinledger.client.operations import Operation, bring_node, propose, vote
from twinledger.core.consortium.governance.changes import RemoveMember
from twinledger.core.ledger.keys import SigningKey
from twinledger.core.ledger.names import IdentityName, MemberName
from twinledger.core.ledger.roles import Role
from twinledger.devnet.control import Devnet
from twinledger.devnet.layout import Layout

KEY = SigningKey.generate()


def test_no_transaction_of_a_client_stops_a_node(tmp_path: Path) -> None:
    with new_devnet(tmp_path / "devnet", 4) as devnet:
        asyncio.run(attack(devnet, devnet.layout))


async def attack(devnet: Devnet, layout: Layout) -> None:
    await devnet.up()
    async with connect(
        profile=layout.profile, identity=layout.identity(), timeout_seconds=WITHIN_S
    ) as ledger:
        await send_half_a_character(ledger, layout)
        await admit_while_being_removed(ledger, layout)
        await ledger.submit(op.create_twin("after-all"), certified=True)
        await same_head(layout)
        await devnet.restart(layout.nodes[0].name)
        await ledger.submit(op.create_twin("after-a-restart"), certified=True)
        await same_head(layout)


async def send_half_a_character(ledger: Ledger, layout: Layout) -> None:
    """Sends, as a device and as an admin, a join file with unencodable text as its certificate."""
    device = Identity(IdentityName(f"{layout.members[0]}/device"), KEY)
    await ledger.submit(op.admit_identity(device.name, KEY.public_key, Role.DEVICE))
    content = json.loads(join_of("maker", 5000).partition(b"\n\n")[0])
    content["node"]["certificate"] = "\ud800"
    bring = bring_node((json.dumps(content) + "\n").encode())
    assert await rejection(ledger, device, bring) == "ACCESS_DENIED"
    assert await rejection(ledger, layout.identity(), bring) == "JOIN_INVALID"


async def admit_while_being_removed(ledger: Ledger, layout: Layout) -> None:
    """Has a member cast the deciding vote for its own removal, and admit somebody with it."""
    first, second, *_, last = (layout.identity(f"{name}/admin") for name in layout.members)
    planned = (await ledger.consortium(allow_uncertified=True)).plan(
        RemoveMember(MemberName(layout.members[-1]))
    )
    made = await ledger.submit(propose(planned.ground, planned.change), authors=[first])
    approve = vote(int(made.events[0].subject), planned.hash, approve=True)
    await ledger.submit(approve, authors=[second])
    for role in (Role.ADMIN, Role.AUDITOR):
        heir = Identity(f"{layout.members[-1]}/heir", KEY)
        admit = op.admit_identity(heir.name, KEY.public_key, role, key_proof=heir.key_proof)
        assert await rejection(ledger, last, approve, admit) == "IDENTITY_REVOKED"


async def rejection(ledger: Ledger, author: Identity, *operations: Operation) -> str:
    """Returns the code with which a block rejects a transaction."""
    with pytest.raises(Rejected) as caught:
        await ledger.submit(*operations, authors=[author])
    return caught.value.code
