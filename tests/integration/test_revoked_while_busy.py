"""Calls that share a stream learn of a revocation as they would with calls of their own."""

import asyncio
from pathlib import Path
from typing import Any

from tests.support.ledger.wire import admit
from tests.support.nodes.single_node import SingleNode
from twinledger.client import Code, Identity, Wait, connect, operations
from twinledger.client.connection.shared_streams import SharedStreams
from twinledger.client.internal.writing import writer_of
from twinledger.core.ledger.roles import Role
from twinledger.system.credentials.profile import Profile

CALLS = 8


def test_accepted_calls_get_their_receipts_and_later_ones_the_refusal(
    tmp_path: Path, monkeypatch
) -> None:
    monkeypatch.setattr(SharedStreams, "is_busy", True)
    gateway = Identity.generate("utility/gateway")
    with SingleNode(tmp_path) as node:
        admitted = node.transaction(admit(gateway.name, gateway.public_key, Role.DEVICE))
        assert node.outcome(admitted) == "COMMITTED"
        accepted, later = asyncio.run(revoke_while_busy(node, gateway))
    assert [each.committed for each in accepted] == [True] * (CALLS + 1)
    assert [each.code for each in later] == [Code.IDENTITY_REVOKED] * CALLS


async def revoke_while_busy(node: SingleNode, gateway: Identity) -> tuple[list[Any], list[Any]]:
    """Returns the results of the calls that share a message with the revocation, and of later ones.

    The admin signs the former, so that they take effect wherever in the block they are.
    """
    admin = Identity(node.admin.identity, node.key)
    async with connect(profile=Profile.of_genesis(node.genesis), identity=gateway) as ledger:
        revocation = ledger.sign(operations.revoke_identity(gateway.name), authors=[admin])
        revocation.deliveries.may_end_keys = False  # as if it came from elsewhere
        twins = [operations.create_twin(f"pump-{number}") for number in range(CALLS)]
        signed = [*(ledger.sign(each, authors=[admin]) for each in twins), revocation]
        # `ledger.send` would read first, and the revocation could overtake the others.
        calls = [writer_of(ledger).relay(each, Wait.COMMITTED, None) for each in signed]
        accepted = [each.receipt for each in await asyncio.gather(*calls)]
        return accepted, await asyncio.gather(*map(ledger.submit, twins), return_exceptions=True)
