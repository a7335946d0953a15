"""The overlay against the plainest model there is: a dict."""

from collections import Counter

from hypothesis import settings
from hypothesis import strategies as st
from hypothesis.stateful import RuleBasedStateMachine, initialize, invariant, rule

from tests.support.execution.chain import MemoryState
from twinledger.core.ledger.state import Overlay

keys = st.binary(max_size=3).map(lambda raw: bytes(byte % 3 for byte in raw))
values = st.binary(max_size=2)
leaves = st.dictionaries(keys, values, max_size=12)


class OverlayModel(RuleBasedStateMachine):
    """Two overlays, one on the other, beside two dicts that are simply copied."""

    @initialize(base=leaves)
    def begin(self, base: dict[bytes, bytes]) -> None:
        self.base = dict(base)
        self.block = Overlay(MemoryState(base))
        self.after_block = dict(base)
        self.counted_before = Counter[bytes]()
        self.start_transaction()

    def start_transaction(self) -> None:
        self.transaction = Overlay(self.block)
        self.after_transaction = dict(self.after_block)
        self.counted = Counter(self.counted_before)

    @rule(key=keys, value=values)
    def put(self, key: bytes, value: bytes) -> None:
        self.transaction.put(key, value)
        self.after_transaction[key] = value

    @rule(key=keys)
    def delete(self, key: bytes) -> None:
        self.transaction.delete(key)
        self.after_transaction.pop(key, None)

    @rule()
    def commit(self) -> None:
        self.block.merge(self.transaction)
        self.after_block, self.counted_before = self.after_transaction, self.counted
        self.start_transaction()

    @rule()
    def drop(self) -> None:
        self.start_transaction()

    @rule(key=keys)
    def get(self, key: bytes) -> None:
        assert self.transaction.get(key) == self.after_transaction.get(key)
        assert self.block.get(key) == self.after_block.get(key)

    @rule(key=keys, by=st.sampled_from([1, -1]))
    def count(self, key: bytes, by: int) -> None:
        self.counted[key] += by
        assert self.transaction.count(key, by) == self.transaction.tally(key) == self.counted[key]

    @invariant()
    def the_changes_lead_from_the_base_to_the_state(self) -> None:
        state = dict(self.base)
        for key, value in self.block.changes.items():
            if value is None:
                state.pop(key, None)
            else:
                state[key] = value
        assert state == self.after_block


TestOverlayAgainstADict = OverlayModel.TestCase
TestOverlayAgainstADict.settings = settings(
    max_examples=settings().max_examples // 4, stateful_step_count=30
)


class Counting:
    """A record that counts how often it is encoded."""

    encodings = 0

    def encode(self) -> bytes:
        self.encodings += 1
        return b"leaf"


def test_a_record_is_encoded_only_for_those_who_ask_for_bytes():
    block, record = Overlay(MemoryState({b"a": b"old"})), Counting()
    first = Overlay(block)
    first.put(b"a", record)
    assert block.entry(b"a") == b"old"
    block.merge(first)
    second = Overlay(block)
    assert (second.entry(b"a"), record.encodings) == (record, 0)
    assert (second.get(b"a"), block.changed(b"a"), second.changed(b"a")) == (b"leaf", b"leaf", None)
    assert block.changes == {b"a": b"leaf"}


def test_an_overlay_leaves_its_base_alone():
    base = MemoryState({b"a": b"1"})
    overlay = Overlay(base)
    overlay.delete(b"a")
    overlay.put(b"b", b"2")
    assert base.leaves == {b"a": b"1"}
    assert overlay.get(b"a") is None
