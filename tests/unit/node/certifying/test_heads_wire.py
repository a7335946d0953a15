"""Signed heads between nodes: what was sent is read."""

from tests.unit.consortium.heads.world import ORIGIN, Branch, signed
from twinledger.node.certifying import wire as heads_wire
from twinledger.v1.peer_service_pb2 import CosignatureBatch

HEADS = [signed(number, Branch("a").head(7 + number), 1000 + number) for number in range(3)]


def test_what_was_sent_is_read():
    batch = CosignatureBatch(cosignatures=map(heads_wire.encode, HEADS))
    assert heads_wire.decode(batch, ORIGIN) == HEADS
