"""The feed notifies every waiting caller once, and releases them when the node stops."""

import asyncio
from functools import partial

from tests.support.ledger.refusals import refused
from twinledger.core.ledger.errors import Code
from twinledger.core.ledger.transaction import TransactionId
from twinledger.server.ordering.commit_notifier import CommitNotifier

ID = TransactionId(bytes(32))


def test_everyone_who_waits_for_a_transaction_is_notified_once():
    notifier, heard = CommitNotifier[str](0), list[str]()
    notifier.subscribe(ID, lambda outcome: heard.append("first " + outcome))
    notifier.subscribe(ID, lambda outcome: heard.append("second " + outcome))
    notifier.settle(ID, "done")
    notifier.settle(ID, "again")
    assert heard == ["first done", "second done"]


def test_a_waiter_that_left_is_not_notified_and_not_kept():
    notifier, heard = CommitNotifier[str](0), list[str]()
    notifier.subscribe(ID, heard.append)
    notifier.unsubscribe(ID, heard.append)
    notifier.settle(ID, "done")
    assert heard == []
    assert not notifier._waiters


def test_a_height_that_was_reached_is_not_waited_for():
    asyncio.run(CommitNotifier[str](7).reached(7))


def test_a_waiter_for_a_height_wakes_when_it_is_reached_and_not_before():
    async def story() -> None:
        notifier = CommitNotifier[str](0)
        waiting = asyncio.create_task(notifier.reached(2))
        notifier.advance(1)
        await asyncio.sleep(0)
        assert not waiting.done()
        notifier.advance(2)
        await waiting

    asyncio.run(story())


def test_waiters_are_notified_when_the_node_stops():
    async def story() -> None:
        notifier = CommitNotifier[str](0)
        waiting = asyncio.create_task(notifier.reached(2))
        await asyncio.sleep(0)
        notifier.close()
        with refused(Code.STOPPING):
            await waiting

    asyncio.run(story())


def test_a_waiter_for_a_certificate_is_notified_once_when_its_height_is_certified():
    notifier, heard = CommitNotifier[str](9), list[int]()
    for height in (3, 5, 5, 7):
        notifier.when_certified(height, partial(heard.append, height))
    notifier.certify(2)
    assert heard == []
    notifier.certify(5)
    assert heard == [3, 5, 5]
    notifier.certify(4)
    assert notifier.certified_height == 5
    notifier.certify(8)
    assert heard == [3, 5, 5, 7]


def test_a_waiter_for_a_certificate_that_left_is_not_notified_and_not_kept():
    notifier, heard = CommitNotifier[str](9), list[str]()
    callback = partial(heard.append, "told")
    notifier.when_certified(3, callback)
    notifier.forget_certified(3, callback)
    notifier.certify(3)
    assert heard == []
    assert not notifier._certifiable
