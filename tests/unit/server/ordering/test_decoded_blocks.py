"""Decoded blocks are kept until they are executed, within a bound."""

import pytest

from twinledger.consensus import Entry, EntryKind, Index, Term, make_entry
from twinledger.core.execution.results import Block
from twinledger.core.ledger.block import encode_body
from twinledger.server.ordering import decoded_blocks
from twinledger.server.ordering.decoded_blocks import DecodedBlocks


def entry(*transactions: bytes) -> Entry:
    return make_entry(bytes(32), Index(1), Term(1), EntryKind.BLOCK, encode_body(1, transactions))


def test_a_block_is_kept_until_it_is_executed():
    blocks = DecodedBlocks()
    block = blocks.get(entry(b"a"))
    assert blocks.get(entry(b"a")) is block
    assert blocks.pop(entry(b"a")) is block
    assert blocks.pop(entry(b"a")) is not block


def test_another_entry_at_the_same_index_has_its_own_block():
    blocks = DecodedBlocks()
    blocks.get(entry(b"overwritten"))
    assert blocks.pop(entry(b"committed")) == Block.of(entry(b"committed"))


def test_the_oldest_block_is_evicted_and_decoded_again(monkeypatch: pytest.MonkeyPatch):
    monkeypatch.setattr(decoded_blocks, "_BYTES_MAX", 25_000)
    blocks, entries = DecodedBlocks(), [entry(bytes([number]) * 10_000) for number in range(3)]
    first = [blocks.get(each) for each in entries]
    again = [blocks.pop(each) for each in entries]
    assert again == first
    assert [one is other for one, other in zip(first, again, strict=True)] == [False, True, True]
