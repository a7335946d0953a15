"""Receipts and their canonical bytes."""

import pickle
from typing import Any

import pytest

from tests.support.ledger.refusals import refused
from twinledger.core.ledger.canonical import CanonicalValue, Timestamp, encode
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.receipt import (
    Event,
    EventKind,
    Outcome,
    Receipt,
    Refusal,
    decode_refusals,
    encode_refusals,
    stored_detail,
)

EVENTS = (Event(EventKind.TWIN_UPDATED, "pump-7", 3), Event(EventKind.RELATED, "pump-7", 4))


@pytest.mark.parametrize(("value", "field"), [(EVENTS[0], "version"), (Timestamp(1), "us")])
def test_the_hashable_values_that_the_sdk_hands_out_cannot_be_changed(value: object, field: str):
    with pytest.raises(AttributeError):
        setattr(value, field, 2)


def test_a_committed_receipt_is_encoded_as_the_page_says():
    receipt = Receipt(b"i" * 32, Outcome.COMMITTED, EVENTS)
    events: CanonicalValue = [["TWIN_UPDATED", "pump-7", 3], ["RELATED", "pump-7", 4]]
    assert receipt.encode() == encode([1, b"i" * 32, "COMMITTED", events])
    assert receipt.committed
    assert Receipt.decode(receipt.encode()) == receipt


@pytest.mark.parametrize("outcome", [Outcome.REJECTED, Outcome.NOT_CONSUMED])
def test_a_receipt_does_not_say_why_a_transaction_was_refused(outcome: Outcome):
    receipt = Receipt(b"i" * 32, outcome, ())
    assert receipt.encode() == encode([1, b"i" * 32, str(outcome), []])
    assert not receipt.committed
    assert receipt.consumed == (outcome is Outcome.REJECTED)
    assert Receipt.decode(receipt.encode()) == receipt


def test_an_event_can_be_pickled_and_hashed():
    event = Event(EventKind.TWIN_UPDATED, "pump", 2)
    assert {pickle.loads(pickle.dumps(event))} == {event}


def test_refusals_come_back():
    refusals = (Refusal(0, "EXPIRED", None), Refusal(3, "TWIN_EXISTS", 0, "a/b", "pump"))
    assert decode_refusals(encode_refusals(refusals)) == refusals
    assert decode_refusals(encode_refusals(())) == ()


@pytest.mark.parametrize(
    "value", [None, [[1, "EXPIRED"]], [[True, "EXPIRED", -1, "", ""]], [3], {}]
)
def test_malformed_refusals_are_refused(value: Any):
    with refused(Code.MALFORMED):
        decode_refusals(encode(value))


@pytest.mark.parametrize(
    "value", [[-1, "EXPIRED", -1], [1 << 32, "EXPIRED", -1], [0, "EXPIRED", -2], [0, "a" * 99, -1]]
)
def test_a_refusal_that_could_not_be_sent_on_is_refused(value: Any):
    with refused(Code.MALFORMED):
        decode_refusals(encode([[*value, "", ""]]))


@pytest.mark.parametrize("text", ["\x1b[2J", "two\nlines", "x" * 401])
def test_a_refusal_with_hostile_text_is_refused(text: str):
    for texts in ([text, ""], ["", text]):
        with refused(Code.MALFORMED):
            decode_refusals(encode([[0, "TWIN_EXISTS", 0, *texts]]))


@pytest.mark.parametrize("kind", EventKind)
def test_every_kind_of_event_comes_back(kind: EventKind):
    receipt = Receipt(b"", Outcome.COMMITTED, (Event(kind, "x", 1),))
    assert Receipt.decode(receipt.encode()) == receipt


@pytest.mark.parametrize(
    "value",
    [
        None,
        [],
        [2, b"", "COMMITTED", []],
        [True, b"", "COMMITTED", []],
        [1, "", "COMMITTED", []],
        [1, b"", "TWIN_EXISTS", []],
        [1, b"", "COMMITTED"],
        [1, b"", "COMMITTED", [], None],
        [1, b"", "COMMITTED", [["EXPLODED", "x", 1]]],
        [1, b"", "COMMITTED", [["RELATED", "x", True]]],
        [1, b"", "COMMITTED", [["RELATED", "x"]]],
        [1, b"", "COMMITTED", {}],
    ],
)
def test_a_malformed_receipt_is_refused(value: Any):
    with refused(Code.MALFORMED):
        Receipt.decode(encode(value))


def test_a_stored_detail_does_not_depend_on_the_unicode_version_of_the_python() -> None:
    assert stored_detail("é\U0001fae9\n") == r"\xe9\U0001fae9\n"
    with pytest.raises(LedgerError, match="MALFORMED"):
        decode_refusals(encode_refusals([Refusal(0, "WRONG_TYPE", 0, "utility/admin", "é")]))
