"""Effects are sealed in receipts: by their ids in the leaf, and whole beside it."""

from dataclasses import replace

import pytest

from tests.support.ledger.refusals import refused
from twinledger.client import operations as op
from twinledger.core.ledger.canonical import CanonicalValue, decode, encode
from twinledger.core.ledger.errors import Code
from twinledger.core.ledger.receipt import (
    Event,
    EventKind,
    Firing,
    Outcome,
    Receipt,
    Refusal,
    firing_event,
    firings,
    receipt_leaf,
    receipts_match,
)
from twinledger.core.ledger.trees.merkle import tree_hash
from twinledger.core.twins.effects import EffectRecord, applied_operations
from twinledger.v1.operation_pb2 import Operation

CAUSE, RULE = b"c" * 32, "acme/service@2"
SIGNED = op.update_twin("pump", set={"flow": 1})
DEEP: CanonicalValue = [[[[[[[[[[[[-0.0]]]]]]]]]]]]
OPERATIONS = [
    op.update_twin("pump", set={"deep": DEEP}),
    op.raise_event("pump", "cold", {"a": None}),
]
EFFECTS = [
    EffectRecord.of_rule(CAUSE, 3 + n, RULE, b"salt", each) for n, each in enumerate(OPERATIONS)
]
EVENTS = (
    Event(EventKind.TWIN_UPDATED, "pump", 2),
    firing_event("acme/other@1", "pump", failed=True),
    firing_event(RULE, "pump", failed=False),
    Event(EventKind.TWIN_UPDATED, "pump", 3, EFFECTS[0].id),
    Event(EventKind.EVENT_RAISED, "pump", 4, EFFECTS[1].id),
)
RECEIPT = Receipt(CAUSE, Outcome.COMMITTED, EVENTS, tuple(each.raw for each in EFFECTS))
ROOT = tree_hash([RECEIPT.leaf()])


@pytest.mark.parametrize(
    "operation",
    [
        *OPERATIONS,
        op.create_twin("order", model="Order"),
        op.relate("order", "concerns", "pump"),
        op.send_command("pump", "stop", 0, deadline=5),
        op.update_twin("pump", delete=["a"], observed_at=0),
    ],
)
def test_an_effect_gives_back_its_operation(operation: Operation):
    effect = EffectRecord.of_rule(CAUSE, 2, RULE, b"salt", operation)
    assert EffectRecord.decode(effect.raw) == effect
    assert effect.operation().SerializeToString() == operation.SerializeToString()


@pytest.mark.parametrize(
    ("rule", "content"),
    [
        ("acme/admin", {"relate": {}}),
        (RULE, {"retire_twin": {}}),
        (RULE, {"relate": {}, "raise_event": {}}),
        (RULE, {"relate": {"unknown": 1}}),
        (RULE, {"relate": {"name": 1}}),
        (RULE, {"relate": 1}),
        (RULE, {"raise_event": {"value": 1}}),
    ],
)
def test_a_malformed_effect_is_refused(rule: str, content: CanonicalValue):
    with refused(Code.MALFORMED):
        EffectRecord.decode(encode([CAUSE, 2, rule, b"salt", content])).operation()


def test_a_receipt_without_effects_is_its_own_leaf_even_if_a_twin_is_named_like_a_firing():
    raw = Receipt(CAUSE, Outcome.COMMITTED, (Event(EventKind.RELATED, "RULE_FIRED", 2),)).encode()
    assert decode(raw) == [1, CAUSE, "COMMITTED", [["RELATED", "RULE_FIRED", 2]]]
    assert receipt_leaf(raw) is raw
    assert receipts_match([raw], tree_hash([raw]))


def test_the_leaf_has_the_ids_of_the_effects_and_none_of_their_content():
    leaf = receipt_leaf(RECEIPT.encode())
    assert Receipt.decode(RECEIPT.encode()) == RECEIPT
    assert Receipt.decode(leaf) == replace(RECEIPT, effects=())
    assert b"cold" not in leaf
    assert receipts_match([RECEIPT.encode()], ROOT)


@pytest.mark.parametrize(
    "effects",
    [(), RECEIPT.effects[:1], RECEIPT.effects[::-1], RECEIPT.effects * 2, (EFFECTS[0].raw, b"")],
    ids=["none", "one less", "swapped", "twice", "another"],
)
def test_a_block_whose_effects_are_missing_or_wrong_is_refused(effects: tuple[bytes, ...]):
    assert not receipts_match([replace(RECEIPT, effects=effects).encode()], ROOT)


def test_an_empty_list_of_effects_is_no_second_form_of_a_receipt():
    with refused(Code.MALFORMED):
        Receipt.decode(encode([1, CAUSE, "COMMITTED", [], []]))


def test_events_are_paired_with_their_operations_and_authors():
    def paired(receipt: Receipt) -> list[tuple[int, Operation, list[str]]]:
        applied = applied_operations(receipt, [SIGNED], ["acme/gateway"])
        return [(each.operation_index, each.operation, list(each.authors)) for each in applied]

    signed, second = (0, SIGNED, ["acme/gateway"]), (4, OPERATIONS[1], [RULE])
    assert paired(RECEIPT) == [signed, (3, OPERATIONS[0], [RULE]), second]
    assert paired(replace(RECEIPT, effects=RECEIPT.effects[1:])) == [signed, second]
    with refused(Code.MALFORMED):
        list(applied_operations(RECEIPT, [SIGNED, SIGNED], ["acme/gateway"]))


def test_firings_have_their_effects_and_the_reasons_that_a_node_gives():
    refusals = [Refusal(0, "ACCESS_DENIED", at, RULE, "why") for at in (1, 2)]
    assert firings(EVENTS, refusals) == [
        Firing(1, "acme/other@1", "pump", True, (), "ACCESS_DENIED", "why"),
        Firing(2, RULE, "pump", False, EVENTS[3:], "ACCESS_DENIED", "why"),
    ]
