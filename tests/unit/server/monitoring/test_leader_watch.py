"""A leader that does not order raises an alarm; it takes a majority of nodes to replace it."""

import asyncio
from collections.abc import Callable, Collection
from functools import partial
from types import SimpleNamespace
from typing import Any

import pytest

from tests.support.node_parts.led import BEFORE, ME, Led
from twinledger.consensus import Configuration, Heartbeat, Index, NodeId, Term
from twinledger.core.ledger.transaction import TransactionId
from twinledger.server.monitoring.certification_alarm import CertificationAlarm, StarvationAlarm
from twinledger.server.monitoring.leader_watch import (
    ClockAlarm,
    LeaderCalls,
    LeaderWatch,
    RepeatAlarm,
    enough,
)
from twinledger.server.monitoring.order_alarm import OrderAlarm
from twinledger.server.ordering.fair_queue import Account
from twinledger.server.ordering.pool import Pending
from twinledger.server.ordering.replica import Withheld
from twinledger.v1.peer_service_pb2 import LeadershipCall

WITHIN_S = 10.0
LED = (1, "before")
SECOND_US = 1_000_000
A, B, C, D = map(NodeId, "abcd")


def waiting(arrived_s: float) -> Pending:
    return Pending(TransactionId(bytes(32)), b"", 1 << 60, 0, Account("", ""), 0, arrived_s)


def test_a_transaction_that_waits_longer_than_the_bound_raises_one_alarm_that_names_the_leader():
    alarm = OrderAlarm(WITHIN_S)
    assert not alarm.look(0, LED, waiting(0))
    assert not alarm.look(9.9, LED, waiting(0))
    assert alarm.look(10, LED, waiting(0))
    assert not alarm.look(11, LED, waiting(0))
    assert alarm.standing is not None
    assert alarm.standing.sentence.startswith("before leads and has not ordered a transaction")


@pytest.mark.parametrize("settled", [None, waiting(9)])
def test_the_alarm_ends_when_the_transaction_is_ordered(settled: Pending | None):
    alarm = OrderAlarm(WITHIN_S)
    alarm.look(0, LED, waiting(0))
    assert alarm.look(10, LED, waiting(0))
    alarm.look(11, LED, settled)
    assert alarm.standing is None


@pytest.mark.parametrize("after", [(2, "another"), None])
def test_a_new_leader_is_not_blamed_for_its_predecessor(after: tuple[int, str] | None):
    alarm = OrderAlarm(WITHIN_S)
    alarm.look(0, LED, waiting(0))
    assert not alarm.look(10, after, waiting(0))
    assert not alarm.look(19, after, waiting(0))
    assert alarm.standing is None


def turns(alarm: OrderAlarm, *leaders: str, each_s: int = 3) -> list[str]:
    """Rotates leaders while a transaction is pending; returns whom the alarm named in each turn."""
    named = list[str]()
    for turn, leader in enumerate(leaders):
        for now_s in range(turn * each_s, (turn + 1) * each_s + 1):
            alarm.look(now_s, (turn, leader), waiting(0))
        named.append(alarm.standing.leadership[1] if alarm.standing else "")
    return named


def test_a_node_that_leads_repeatedly_without_ordering_is_blamed_for_all_its_terms():
    leaders = ["liar", "a", "liar", "b", "liar", "c", "liar", "d", "liar"]
    assert turns(OrderAlarm(WITHIN_S), *leaders) == [""] * 6 + ["liar", "", "liar"]


def test_an_alarm_says_how_often_the_leader_led():
    alarm = OrderAlarm(WITHIN_S)
    turns(alarm, *["liar", "other"] * 3, "liar")
    assert alarm.standing is not None
    assert "has been pending for 12 s in 4 terms" in alarm.standing.sentence


def test_successive_leaders_that_order_nothing_are_listed_though_none_reached_the_bound():
    alarm = OrderAlarm(WITHIN_S)
    assert turns(alarm, *"abcd") == [""] * 4
    assert alarm.shared.endswith(
        "a (3 s in one term), b (3 s in one term), c (3 s in one term), d (3 s in one term)."
    )
    alarm.look(13, (4, "e"), None)
    assert alarm.shared == ""


def test_an_abandoned_leader_gets_the_full_time_when_it_comes_back():
    alarm = OrderAlarm(WITHIN_S)
    assert turns(alarm, "before", each_s=10) == ["before"]
    alarm.begin_anew("before")
    assert not alarm.look(15, (7, "before"), waiting(0))
    assert not alarm.look(24, (7, "before"), waiting(0))
    assert alarm.look(25, (7, "before"), waiting(0))


def test_an_alarm_says_what_the_leader_refused():
    alarm, refused = OrderAlarm(WITHIN_S), waiting(0)._replace(refusal=("before", "BAD_SIGNATURE"))
    alarm.look(0, LED, refused)
    alarm.look(10, LED, refused)
    assert alarm.standing is not None
    assert "refuses with BAD_SIGNATURE although it is valid here" in alarm.standing.sentence


def test_a_node_that_is_behind_accuses_nobody_before_it_knows_what_was_ordered():
    alarm = OrderAlarm(WITHIN_S)
    alarm.look(0, LED, waiting(0))
    assert not alarm.look(10, LED, waiting(0), committed=900, executed=500)
    assert not alarm.look(11, LED, waiting(0), committed=1_000, executed=899)
    assert alarm.look(12, LED, waiting(0), committed=1_100, executed=900)


def test_a_node_that_stays_behind_looks_for_each_transaction_anew():
    alarm, later = OrderAlarm(WITHIN_S), waiting(11)._replace(id=TransactionId(b"later" * 8))
    alarm.look(0, LED, waiting(0))
    assert not alarm.look(10, LED, waiting(0), committed=900, executed=500)
    assert not alarm.look(30, LED, later, committed=2_000, executed=901)
    assert alarm.look(60, LED, later, committed=3_000, executed=2_000)


def test_a_leader_has_longer_for_a_transaction_that_entered_a_pool_filled_by_others():
    alarm, behind = OrderAlarm(WITHIN_S), waiting(0)._replace(backlog_s=2.5)
    alarm.look(0, LED, behind, nodes=4)
    assert not alarm.look(19, LED, behind, nodes=4)
    assert alarm.look(20, LED, behind, nodes=4)


def test_a_call_counts_while_it_is_repeated_and_only_against_the_leadership_it_names():
    calls = LeaderCalls()
    calls.note(A, LED, 0)
    calls.note(B, (2, "before"), 0)
    assert calls.against(LED, 4) == {A}
    assert calls.against(LED, 5) == frozenset()


@pytest.mark.parametrize(
    ("configuration", "callers", "so"),
    [
        (Configuration((A, B, C, D)), {A, B}, False),
        (Configuration((A, B, C, D)), {A, B, C}, True),
        (Configuration((A, B, C)), {A}, False),
        (Configuration((A, B)), {A}, False),
        (Configuration((A, B, C)), {A, NodeId("x"), NodeId("y")}, False),
        (Configuration((A, B, C), outgoing=(C, D)), {A, B}, False),
        (Configuration((A, B, C), outgoing=(C, D)), {A, C, D}, True),
    ],
)
def test_enough_callers_means_a_majority_of_all_ordering_nodes(
    configuration: Configuration, callers: Collection[NodeId], so: bool
):
    assert enough(configuration, callers) is so


def watch(node: Led, now: list[float]) -> LeaderWatch:
    node.pool.now_s = lambda: now[0]
    keeper = SimpleNamespace(gathering=SimpleNamespace(agreed_size=lambda: 0))
    no_witness: Any = SimpleNamespace(signs=False, late_height=None, keeper=keeper)
    return LeaderWatch(
        ME,
        node.replica,
        node.pool,
        node.notifier,
        OrderAlarm(WITHIN_S),
        ClockAlarm(int(WITHIN_S * SECOND_US)),
        no_witness,
        StarvationAlarm(WITHIN_S),
        CertificationAlarm(WITHIN_S),
        now_s=lambda: now[0],
    )


def run_story(story: Callable[[Led, LeaderWatch, list[float]], None]) -> None:
    async def run() -> None:
        node, now = Led(), [0.0]
        story(node, watch(node, now), now)

    asyncio.run(run())


def test_a_node_that_is_alarmed_alone_keeps_following() -> None:
    def story(node: Led, watching: LeaderWatch, now: list[float]) -> None:
        node.connect()
        node.take_block(b"one")
        node.add(b"")
        watching.look()
        now[0] = 11
        assert watching.look() is not None
        assert node.core.leader == BEFORE
        assert [
            warning for warning in watching.warnings() if "calling to replace leader" in warning
        ]
        assert node.replica.transport.peers[BEFORE].outbox._leadership_call is not None

    run_story(story)


def test_a_follower_calls_without_a_transaction_while_too_many_voters_hear_no_leader() -> None:
    def story(node: Led, watching: LeaderWatch, now: list[float]) -> None:
        node.connect()
        node.take_block(b"one")
        for now[0], callers in ((0, set()), (9, set()), (10, {ME})):
            watching.received(BEFORE, LeadershipCall(term=0, leader_id=BEFORE))
            watching.look()
            assert watching.callers() == callers
        now[0] = 15
        assert watching.callers() == set()

    run_story(story)


def executed(node: Led, height: int, arrived_s: float, time_s: float, *transactions: bytes) -> Any:
    """Returns an executed block of the first term."""
    node.replica.arrivals.note(height, int(arrived_s * SECOND_US))
    header = SimpleNamespace(height=height, term=1, time_us=int(time_s * SECOND_US))
    return SimpleNamespace(header=header, transactions=transactions)


def test_a_node_that_sees_the_leader_hold_back_block_time_calls_for_another() -> None:
    def story(node: Led, watching: LeaderWatch, _: list[float]) -> None:
        node.connect()
        node.take_block(b"one")
        for height, arrived_s in ((1, 1_000), (2, 1_010)):
            assert ME not in watching.callers()
            watching.executed(executed(node, height, arrived_s, arrived_s - 60, b"one"))
        assert watching.callers() == {ME}
        assert "before leads and dates its blocks 60 s back" in watching.warnings()[0]
        watching.executed(executed(node, 3, 1_011, 1_011, b"one"))
        assert watching.warnings() == []

    run_story(story)


def test_a_newcomer_that_catches_up_slowly_does_not_accuse_the_leader_of_old_blocks() -> None:
    def story(node: Led, watching: LeaderWatch, _: list[float]) -> None:
        node.take_block(b"one")
        watching.node_id = NodeId("newcomer")
        for height, arrived_s in ((1, 1_000), (2, 1_010)):
            watching.executed(executed(node, height, arrived_s, arrived_s - 60, b"one"))
        assert watching.warnings() == []

    run_story(story)


@pytest.mark.parametrize(("backdated_s", "callers"), [(0, set()), (60, {ME})])
def test_a_voter_that_catches_up_slowly_accuses_only_a_leader_that_backdates(
    backdated_s: int, callers: set[NodeId], monkeypatch: pytest.MonkeyPatch
) -> None:
    """Block n is made at 1,000 + 10 n s. The voter hears of that, and gets it 500 s later."""

    def story(node: Led, watching: LeaderWatch, _: list[float]) -> None:
        node.connect()
        node.take_block(b"one")
        for height in range(3, 8):
            now_us = (1_000 + 10 * height) * SECOND_US
            monkeypatch.setattr(type(node.replica.clock), "now_us", lambda _, it=now_us: it)
            watching.heads.keeper.gathering.agreed_size = partial(int, height + 1)
            watching.look()
        for height in range(1, 8):
            made_s = 1_000 + 10 * height
            watching.executed(executed(node, height, made_s + 500, made_s - backdated_s, b"one"))
            assert watching.callers() <= callers
        assert watching.callers() == callers

    run_story(story)


def test_a_voter_that_lacks_blocks_blames_the_leader_only_once_it_has_them_or_gets_none():
    def alarms(*heights: int) -> list[bool]:
        alarm = OrderAlarm(WITHIN_S)
        return [
            alarm.look(6 * n, LED, waiting(0), committed=it, executed=it, agreed=5)
            for n, it in enumerate(heights)
        ]

    assert alarms(1, 2, 3, 4, 5) == [False] * 4 + [True]
    assert alarms(1, 2, 3, 3, 3) == [False] * 4 + [True]


def test_a_leader_cannot_hide_a_censored_transaction_behind_a_trickle_of_old_blocks():
    alarm = OrderAlarm(WITHIN_S)
    raised = [
        9 * n
        for n in range(100)
        if alarm.look(9 * n, LED, waiting(0), committed=n, executed=n, agreed=10_000)
    ]
    assert raised == [108]


def test_a_node_that_withholds_the_leaders_blocks_reports_that_and_not_a_stalled_leader(
    caplog: pytest.LogCaptureFixture,
) -> None:
    def story(node: Led, watching: LeaderWatch, now: list[float]) -> None:
        node.take_block(b"one")
        node.add(b"waits")
        node.replica.withheld = Withheld((1, BEFORE), 61 * SECOND_US)
        for now[0] in (0.0, 11.0):
            watching.look()
        expected_warning = "before leads and dates its blocks 61 s ahead of this node's time"
        assert [warning[: len(expected_warning)] for warning in watching.warnings()[:-1]] == [
            expected_warning
        ]
        assert caplog.messages == ["holding back blocks dated in the future"]
        node.follow(term=2)
        assert expected_warning not in watching.warnings()[0]

    run_story(story)


def test_a_block_without_transactions_has_its_parents_time_and_says_nothing() -> None:
    def story(node: Led, watching: LeaderWatch, _: list[float]) -> None:
        node.take_block(b"one")
        for height, arrived_s in ((1, 1_000), (2, 1_010)):
            watching.executed(executed(node, height, arrived_s, 0))
        assert watching.warnings() == []

    run_story(story)


def test_a_node_that_calls_with_a_majority_ignores_the_leader_for_a_while() -> None:
    async def story() -> None:
        node, now = Led(), [0.0]
        watching = watch(node, now)
        node.connect()
        node.take_block(b"one")
        watching.call()
        watching.received(BEFORE, LeadershipCall(term=1, leader_id=BEFORE))
        assert node.core.leader is None
        node.follow(term=1)
        assert node.core.leader is None
        for _ in range(60):
            node.replica.bans.tick(node.core.leader)
        node.follow(term=1)
        assert node.core.leader == BEFORE

    asyncio.run(story())


def test_a_leader_that_a_majority_abandoned_is_not_accused_at_once_when_it_comes_back() -> None:
    def story(node: Led, watching: LeaderWatch, now: list[float]) -> None:
        node.connect()
        node.take_block(b"one")
        node.notifier.advance(1)
        node.add(b"waits")
        for now[0] in (0.0, 11.0):
            watching.look()
        assert watching.callers() == {ME}
        watching.received(BEFORE, LeadershipCall(term=1, leader_id=BEFORE))
        assert node.core.leader is None
        assert "does not let it lead for another" in watching.warnings()[-1]
        for _ in range(60):
            node.replica.bans.tick(None)
        node.follow(term=1)
        for now[0] in (20.0, 29.0):
            watching.look()
        assert node.core.leader == BEFORE
        assert ME not in watching.callers()

    run_story(story)


def test_others_calls_do_not_make_a_node_leave_a_leader_it_has_nothing_against() -> None:
    def story(node: Led, watching: LeaderWatch, _: list[float]) -> None:
        node.take_block(b"one")
        watching.received(BEFORE, LeadershipCall(term=1, leader_id=BEFORE))
        watching.received(NodeId("x"), LeadershipCall(term=1, leader_id=BEFORE))
        assert node.core.leader == BEFORE

    run_story(story)


def test_a_node_long_without_a_leader_joins_the_calls_of_nodes_that_have_one() -> None:
    def story(node: Led, watching: LeaderWatch, _now: list[float]) -> None:
        node.connect()
        peer = node.replica.transport.peers[BEFORE]
        call = LeadershipCall(term=7, leader_id="liar")
        watching.received(BEFORE, call)
        for _ in range(60):
            watching.look()
            assert peer.outbox._leadership_call is None
            node.replica.bans.tick(None)
        watching.look()
        assert peer.outbox._leadership_call == call

    run_story(story)


def test_a_node_that_calls_against_one_leader_after_another_is_logged_once(
    caplog: pytest.LogCaptureFixture,
) -> None:
    def story(node: Led, watching: LeaderWatch, _now: list[float]) -> None:
        node.take_block(b"one")
        for _ in range(100):
            watching.received(ME, LeadershipCall(term=1, leader_id=BEFORE))
            watching.received(ME, LeadershipCall(term=2, leader_id=BEFORE))
        assert caplog.messages.count("a node called for another leader") == 1

    run_story(story)


def test_a_leader_hands_over_when_a_majority_calls() -> None:
    async def story() -> None:
        node, now = Led(), [0.0]
        watching = watch(node, now)
        node.connect()
        node.take_block(b"one")
        node.lead()
        call = LeadershipCall(term=2, leader_id=ME)
        watching.received(BEFORE, call)
        assert node.core.transferee is None
        watching.received(ME, call)
        assert node.core.transferee == BEFORE

    asyncio.run(story())


def test_a_node_that_misbehaves_repeatedly_is_named_until_it_stops():
    alarm = RepeatAlarm(within_s=60, times=5)
    raised = [alarm.note(at_s, A) for at_s in (0, 10, 10, 20, 30, 40)]
    assert raised == [False] * 4 + [True, False]
    assert alarm.standing(50) == {A: 6}
    assert alarm.standing(100) == {}


def test_occasional_misbehaviour_names_nobody():
    alarm = RepeatAlarm(within_s=60, times=5)
    assert not any(alarm.note(at_s, node) for at_s, node in enumerate([A, B, C, D] * 4))


def test_a_node_that_claims_to_lead_without_votes_is_named_by_status():
    def story(node: Led, watching: LeaderWatch, now: list[float]) -> None:
        for _ in range(60):
            node.replica.step(Heartbeat(BEFORE, ME, Term(9), Index(0), 1))
        watching.look()
        assert any(
            "before repeatedly claims terms, votes or" in each for each in watching.warnings()
        )
        now[0] += 61
        assert not watching.warnings()

    run_story(story)
