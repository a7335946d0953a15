"""The window's bookkeeping, without any I/O."""

from unittest.mock import Mock

import pytest

from twinledger.client import Code, LedgerError, OutcomeUnknown, SignedTransaction
from twinledger.client.connection.failures import Expired
from twinledger.client.connection.shared_streams import TRANSACTION_BYTES_MAX, Streamed
from twinledger.client.delivery.window import Item, Window
from twinledger.client.sending.transactions import Deliveries
from twinledger.system.rpc import NotAccepted

BUSY = NotAccepted(Code.POOL_FULL)
GONE = LedgerError(Code.CONNECTION_LOST)


def transaction(number: int, size: int = 10) -> SignedTransaction:
    return SignedTransaction(number.to_bytes(32), bytes(size), 0, Deliveries())


def window(count: int, size: int = 100) -> Window:
    made = Window(size)
    made.add([transaction(n) for n in range(count)], deadline=10.0)
    return made


def sent(made: Window, *, is_written: bool = True) -> Item:
    """Hands the first transaction to a stream, as the pipeline does."""
    item = made.unsettled[0]
    item.transaction.deliveries.begin()
    item.streamed = Mock(Streamed, sequence=0 if is_written else None)
    return item


def test_a_window_needs_room_for_one() -> None:
    with pytest.raises(LedgerError):
        Window(0)


def test_unread_outcomes_count_against_the_window() -> None:
    made = window(3, size=4)
    for item in [*made.unsettled.values()]:
        made.settle(item, None, None)
    assert not made.unsettled
    assert made.room == 1
    assert len(made.take()) == 3
    assert made.room == 4


def test_a_transaction_that_no_consortium_permits_is_refused_and_the_others_are_sent() -> None:
    made = Window(10)
    sizes = (10, TRANSACTION_BYTES_MAX + 1, TRANSACTION_BYTES_MAX, 10)
    items = made.add([transaction(n, size) for n, size in enumerate(sizes)], deadline=10.0)
    (refused,) = made.take()
    assert refused.position == 1
    assert refused.error is not None
    assert refused.error.code is Code.TOO_LARGE
    assert [item.position for item in items] == [0, 2, 3]


def test_a_second_outcome_changes_nothing() -> None:
    made = window(1)
    item = sent(made)
    made.settle(item, None, None)
    made.settle(item, None, BUSY)
    assert [outcome.error for outcome in made.take()] == [None]


def test_only_those_whose_deadline_passed_are_given_up() -> None:
    made = window(1)
    made.add([transaction(1)], deadline=20.0)
    made.give_up(15.0, GONE)
    assert [outcome.position for outcome in made.take()] == [0]
    assert len(made.unsettled) == 1


def test_one_that_was_never_sent_is_given_up_as_not_taken() -> None:
    made = window(1)
    made.give_up(10.0, GONE)
    assert [outcome.error for outcome in made.take()] == [GONE]


def test_one_that_was_refused_is_given_up_with_its_refusal() -> None:
    made = window(1)
    item = sent(made)
    item.transaction.deliveries.end(BUSY)
    item.note_refusal(BUSY)
    made.give_up(10.0, GONE)
    assert [outcome.error for outcome in made.take()] == [BUSY]


def test_one_that_its_stream_has_not_written_was_not_accepted_and_is_written_no_more() -> None:
    made = window(1)
    streamed = sent(made, is_written=False).streamed
    made.give_up(10.0, GONE)
    assert isinstance(streamed, Mock)
    streamed.forget.assert_called_once()
    assert [outcome.error for outcome in made.take()] == [GONE]


@pytest.mark.parametrize("lost", [False, True])
def test_one_that_is_or_was_in_flight_is_given_up_as_unknown(lost: bool) -> None:
    made = window(1)
    item = sent(made)
    if lost:
        item.withdraw()
    made.give_up(10.0, GONE)
    (outcome,) = made.take()
    assert isinstance(outcome.error, OutcomeUnknown)
    assert outcome.error.transaction_id == transaction(0).id


def test_a_refusal_that_leaves_the_outcome_open_is_remembered_as_such() -> None:
    made = window(1)
    item = sent(made)
    item.transaction.deliveries.end(LedgerError(Code.OUTCOME_UNKNOWN))
    item.note_refusal(LedgerError(Code.OUTCOME_UNKNOWN))
    made.give_up(10.0, GONE)
    (outcome,) = made.take()
    assert isinstance(outcome.error, OutcomeUnknown)


def test_an_unconfirmed_report_of_no_effect_is_no_outcome_at_the_deadline() -> None:
    made = window(1)
    item = sent(made)
    item.note_refusal(Expired("transaction 00"))
    made.give_up(10.0, GONE)
    (outcome,) = made.take()
    assert isinstance(outcome.error, OutcomeUnknown)
