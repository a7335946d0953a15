"""A real leader, and a flood of small transactions whose rules cost a hundred times their work."""

from pathlib import Path

import pytest

from tests.support.execution.ruling import MODEL, adopted, definition
from tests.support.nodes.single_node import SingleNode
from twinledger.client import Identity, Profile, connect_sync
from twinledger.client import operations as op
from twinledger.core.ledger.limits import Limits

FLOOD = 100


@pytest.mark.full
def test_a_flood_with_costly_rules_is_not_stored_again_and_again(tmp_path: Path):
    with SingleNode(tmp_path, limits=Limits(max_block_work=20_000)) as node:
        profile, admin = Profile.of_genesis(node.genesis), Identity(node.admin.identity, node.key)
        with connect_sync(profile=profile, identity=admin, timeout_seconds=120) as ledger:
            ledger.twins.create("pump", set={"text": "x" * 30_000}, model=MODEL)
            for name in "ab":
                ledger.submit(*adopted(definition("require has(reported.text)", name)))
            first = ledger.linearize() + 1
            flood = [op.update_twin("pump", set={"flow": number}) for number in range(FLOOD)]
            assert all(each.receipt.committed for each in ledger.submit_many(flood))
            heights = range(first, ledger.linearize() + 1)
            stored = sum(len(ledger.block(height).transactions) for height in heights)
    assert stored <= 4 * FLOOD  # only the first blocks, made before the cost was known, overflow
