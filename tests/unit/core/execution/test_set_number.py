"""A block raises the witness set's number by at most one, however many changes it makes."""

from tests.support.execution.chain import MAKER, UTILITY, Chain
from twinledger.client import operations as governance
from twinledger.consensus import NodeId
from twinledger.core.consortium.members import load_consortium
from twinledger.core.consortium.operations.nodes import endorse_witness
from twinledger.core.ledger.key_proof import prove_key
from twinledger.core.ledger.keys import SigningKey
from twinledger.core.ledger.transaction import Signer


def rotated(chain: Chain, by: Signer, seed: bytes) -> bytes:
    node = NodeId(f"{by.identity.partition('/')[0]}-1")
    signing = SigningKey.load(seed * 32)
    key = signing.public_key
    made = endorse_witness(
        load_consortium(chain.state), chain.genesis.chain_id, by, node, key, node
    )
    change = governance.update_node(
        node, witness_key=key, endorsement=made, witness_key_proof=prove_key(signing, node)
    )
    return chain.sign(change, by=(by,))


def test_two_rotations_in_one_block_are_one_change_and_in_two_blocks_two() -> None:
    chain = Chain()
    receipts = chain.append(rotated(chain, UTILITY, b"a"), rotated(chain, MAKER, b"b"))
    assert [each.outcome for each in receipts] == ["COMMITTED"] * 2
    assert load_consortium(chain.state).set_number == 1
    chain.append(rotated(chain, UTILITY, b"c"))
    chain.append(rotated(chain, MAKER, b"d"))
    assert load_consortium(chain.state).set_number == 3


def test_a_block_that_changes_no_witness_is_no_change() -> None:
    chain = Chain()
    chain.submit(governance.update_node("utility-1", peer_address="10.0.0.1:1"))
    assert load_consortium(chain.state).set_number == 0
