"""How often whole nodes decode a block between its arrival and its execution."""

import asyncio
from collections import Counter

import pytest

from tests.support.walks.simulated import simulated
from twinledger.client import operations as op
from twinledger.core.ledger.block import BlockBody

NODES = 3


@pytest.mark.interpreted
def test_a_follower_decodes_a_block_once_and_so_does_the_leader(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    decodes, decode = Counter[bytes](), BlockBody.decode

    def counting(payload: bytes) -> BlockBody:
        body = decode(payload)
        if body.transactions:
            decodes[payload] += 1
        return body

    with simulated(NODES) as world:
        world.check()
        monkeypatch.setattr(BlockBody, "decode", counting)
        with world.connected(world.leader) as ledger:
            world.run(ledger.submit(op.create_twin("counted")))
        world.run(asyncio.sleep(5))
        monkeypatch.undo()
        world.check()
    assert list(decodes.values()) == [NODES]  # each node must decode it to execute it
