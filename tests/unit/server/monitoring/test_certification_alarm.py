"""When a node blames its leader for heads that wait, and when it does not."""

from collections.abc import Iterable

import pytest

from twinledger.server.monitoring.certification_alarm import (
    CertificationAlarm,
    Stall,
    StarvationAlarm,
)

WITHIN_S = 10


def first_alarm_s(looks: Iterable[tuple[str, int, int]], *, is_busy: bool = False) -> int | None:
    """Looks once a second at a leader, a committed and a due height."""
    alarm = StarvationAlarm(WITHIN_S)
    for now_s, look in enumerate(looks):
        alarm.look(now_s, *look, is_busy=is_busy)
        if alarm.sentence:
            return now_s
    return None


def test_a_busy_witness_waits_ten_times_as_long_as_an_idle_one():
    assert first_alarm_s([("a", 5, 6)] * 200) == WITHIN_S
    assert first_alarm_s([("a", 5, 6)] * 200, is_busy=True) == pytest.approx(10 * WITHIN_S, abs=1)


def test_a_witness_that_is_always_a_little_behind_is_not_starved():
    assert first_alarm_s(("a", 100 * n, 100 * n + 500) for n in range(200)) is None


def test_a_trickle_of_blocks_does_not_pass_for_feeding_a_witness():
    assert first_alarm_s(("a", n, 100 * n) for n in range(200)) == WITHIN_S + 1


def test_a_witness_that_catches_up_over_a_slow_line_waits_a_hundred_times_as_long():
    slowly = (("a", n // 5, 10_000) for n in range(2_000))
    assert first_alarm_s(slowly) == pytest.approx(100 * WITHIN_S, rel=0.5)


def test_a_leader_that_stops_feeding_a_witness_which_catches_up_is_soon_blamed():
    assert first_alarm_s(("a", min(n, 50), 10_000) for n in range(200)) == 50 + WITHIN_S - 1


def test_leaders_that_take_turns_each_answer_for_their_own_time():
    assert first_alarm_s(("ab"[n // 5 % 2], 5, 6) for n in range(200)) == 19


def test_a_node_that_stood_still_blames_no_leader_for_that():
    alarm = StarvationAlarm(WITHIN_S)
    for now_s in (0, 500):
        alarm.look(now_s, "a", 5, 6, is_busy=False)
    assert not alarm.sentence


def accuses(
    alarm: CertificationAlarm, leader: str, silent: str, complaining: str, from_s: int = 0
) -> bool:
    """Lets a head wait among four witnesses, each named by a letter."""
    stall = Stall(height=7, silent=frozenset(silent), lacking=len(silent) - 1, hostile_max=1)
    for now_s in range(from_s, from_s + WITHIN_S + 1):
        alarm.look(now_s, leader, stall, [*complaining])
    return bool(alarm.sentence)


@pytest.mark.parametrize(
    ("silent", "complaining", "so"),
    [("ab", "b", True), ("ab", "", False), ("ab", "c", False), ("abc", "b", False)],
)
def test_a_leader_is_blamed_only_if_those_who_complain_would_complete_the_quorum(
    silent: str, complaining: str, so: bool
):
    assert accuses(CertificationAlarm(WITHIN_S), "a", silent, complaining) is so


def test_a_leader_gains_nothing_by_a_signature_that_only_seems_to_complete_the_quorum():
    assert accuses(CertificationAlarm(WITHIN_S), "a", "b", "b")


def test_only_f_leaders_that_sign_are_replaced_in_an_hour_but_any_that_is_silent():
    alarm = CertificationAlarm(WITHIN_S)
    assert accuses(alarm, "a", "cd", "c")
    assert not accuses(alarm, "b", "cd", "c", from_s=20)
    assert accuses(alarm, "d", "cd", "c", from_s=40)
    assert accuses(alarm, "b", "cd", "c", from_s=4_000)


def test_an_accusation_that_replaced_nobody_does_not_spare_the_next_leader():
    alarm = CertificationAlarm(WITHIN_S)
    assert accuses(alarm, "a", "cd", "c")
    alarm.look(11, "a", None, [])
    assert accuses(alarm, "b", "cd", "c", from_s=20)
