"""Signed heads are decoded as they were encoded."""

from tests.support.consortium.witnesses import ORIGIN, Branch, signed
from twinledger.server.certifying.heads import decode_heads, encode_head
from twinledger.v1.peer_service_pb2 import CosignatureBatch

HEADS = [signed(number, Branch("a").head(7 + number), 1000 + number) for number in range(3)]


def test_what_was_sent_is_read():
    batch = CosignatureBatch(cosignatures=map(encode_head, HEADS))
    assert decode_heads(batch, ORIGIN) == HEADS
