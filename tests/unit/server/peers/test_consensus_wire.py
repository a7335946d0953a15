"""Consensus messages survive the wire, and hostile ones raise nothing but ValueError."""

import contextlib
from typing import Any, cast

import pytest
from hypothesis import given
from hypothesis import strategies as st

from tests.support.node_parts.declared import DECLARED
from tests.support.node_parts.peer_messages import (
    GENESIS,
    MESSAGES,
    ONE_APPEND,
    c,
)
from twinledger.server.peers import consensus_wire
from twinledger.v1.peer_service_pb2 import ConsensusBatch, ConsensusMessage, ExchangeRequest


@pytest.mark.parametrize("message", MESSAGES, ids=lambda m: type(m).__name__)
def test_every_message_comes_back_as_it_was_sent(message):
    wire = ConsensusMessage.FromString(consensus_wire.encode(message).SerializeToString())
    assert consensus_wire.decode(wire) == message


def test_every_kind_of_message_is_tried():
    assert {type(message) for message in MESSAGES} == set(consensus_wire._ENCODERS)


def test_an_empty_message_is_refused():
    with pytest.raises(ValueError, match="without a body"):
        consensus_wire.decode(ConsensusMessage(sender="a"))


def test_no_entry_is_taken_that_could_not_be_sent_on():
    """One such entry in a follower's log, and nobody it leads or votes for could commit again."""
    payload = bytes(consensus_wire.ENTRY_BYTES_MAX)
    ends, last = ("a" * 255, "b" * 255, 2**62), 2**62 - 2

    def request(size: int) -> ExchangeRequest:
        entry = c.make_entry(GENESIS, last + 1, last, c.EntryKind.BLOCK, payload[:size])
        append = consensus_wire.encode(c.Append(*ends, last, last, GENESIS, (entry,), last))
        return ExchangeRequest(consensus=ConsensusBatch(messages=[append]))

    largest = request(len(payload))
    consensus_wire.decode(largest.consensus.messages[0])
    assert largest.ByteSize() <= DECLARED["PeerService.Exchange"].request_bytes
    payload += b"\0"
    with pytest.raises(ValueError, match="an entry has at most"):
        consensus_wire.decode(request(len(payload)).consensus.messages[0])


def test_an_unknown_entry_kind_is_refused():
    wire = consensus_wire.encode(ONE_APPEND)
    wire.append.entries[0].kind = cast("Any", 9)
    with pytest.raises(ValueError, match="9"):
        consensus_wire.decode(wire)


def test_a_short_rolling_hash_is_refused():
    wire = consensus_wire.encode(ONE_APPEND)
    wire.append.previous_hash = b"short"
    with pytest.raises(ValueError, match="32 bytes"):
        consensus_wire.decode(wire)


@given(
    st.sampled_from(MESSAGES),
    st.lists(st.tuples(st.integers(0, 400), st.integers(0, 255)), max_size=8),
)
def test_altered_bytes_decode_or_are_refused_with_value_error(message, edits):
    data = bytearray(consensus_wire.encode(message).SerializeToString())
    for position, value in edits:
        if data:
            data[position % len(data)] = value
    wire = ConsensusMessage()
    try:
        wire.ParseFromString(bytes(data))
    except Exception:  # noqa: BLE001 - protobuf refuses it: the handler's business
        return
    with contextlib.suppress(ValueError):
        consensus_wire.decode(wire)
