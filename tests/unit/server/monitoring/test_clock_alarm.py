"""A leader that backdates its blocks is detected, and a node that only catches up has no alarm."""

from twinledger.server.monitoring.leader_watch import ClockAlarm

LED = (1, "leader")
DAY, HOUR, MAX_LAG = 86_400, 3_600, 10


def alarms(*blocks: tuple[int, int], within: int = 30) -> list[bool]:
    """Returns whether the alarm is on after each block, given as its clock and its block time."""
    alarm, standing = ClockAlarm(within), list[bool]()
    for now, block_time in blocks:
        new = alarm.look(now, LED, block_time, MAX_LAG)
        assert new == (alarm.against(LED) != "" and not any(standing[-1:]))
        standing.append(alarm.against(LED) != "")
    return standing


def test_blocks_that_lag_for_longer_than_the_bound_raise_an_alarm_until_one_is_in_time():
    late = [(DAY + passed, DAY + passed - 11) for passed in (0, 29, 30, 31)]
    assert alarms(*late, (DAY + 32, DAY + 22)) == [False, False, True, True, False]


def test_block_time_that_stands_still_or_creeps_is_noticed_however_seldom_blocks_come():
    assert alarms((DAY, HOUR), (DAY + HOUR, HOUR)) == [False, True]
    assert alarms((DAY, HOUR), (DAY + 40, HOUR + 79)) == [False, True]


def test_a_node_that_catches_up_is_not_alarmed():
    assert not any(alarms(*[(DAY + passed, 10 * passed) for passed in range(0, HOUR, 10)]))


def test_one_old_block_is_no_alarm():
    assert not any(alarms((DAY, HOUR), (DAY + 1, DAY + 1), (DAY + 40, HOUR), (DAY + 41, DAY + 41)))


def test_another_leader_is_judged_anew():
    alarm = ClockAlarm(30)
    for now in (DAY, DAY + 30):
        alarm.look(now, LED, HOUR, MAX_LAG)
    assert alarm.against(LED)
    assert not alarm.against((2, "another"))
    assert not alarm.look(DAY + 31, (2, "another"), HOUR, MAX_LAG)
    assert not alarm.against((2, "another"))


def test_late_blocks_of_one_leader_count_together_in_however_many_terms_it_made_them():
    alarm = ClockAlarm(30)
    assert [alarm.look(DAY + 3 * n, (n, "leader"), HOUR, MAX_LAG) for n in range(11)][-1]
    assert not alarm.against((11, "leader"))
