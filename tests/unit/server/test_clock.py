"""A node's time is right while most clocks are, and follows neither a liar nor a jump."""

import time
from dataclasses import dataclass, field

import pytest

from twinledger.consensus import NodeId
from twinledger.server.clock import Clock
from twinledger.server.monitoring.clock_watch import ClockWatch, clock_warnings
from twinledger.v1.peer_service_pb2 import ClockSignal

START_US = 1_800_000_000_000_000
SECOND_US = 1_000_000


@dataclass
class Machine:
    """A node in a world without a network: its clock is wrong by `ahead_us`."""

    world: "World"
    ahead_us: int = 0
    clock: Clock = field(init=False)

    def __post_init__(self) -> None:
        booted_us = 1_000 * len(self.world.machines)
        self.clock = Clock(
            lambda: START_US + self.world.passed_us + self.ahead_us,
            lambda: booted_us + self.world.passed_us,
        )

    @property
    def error_us(self) -> int:
        """How far its notion of now is ahead of the time."""
        return self.clock.now_us() - START_US - self.world.passed_us


@dataclass
class World:
    """Machines a, b, c ..., whose signals take `delay_us` from one to another."""

    delay_us: int = 25_000
    passed_us: int = 0
    machines: dict[NodeId, Machine] = field(default_factory=dict)

    def add(self, *ahead_s: float) -> list[Machine]:
        for each in ahead_s:
            name = NodeId("abcdefghijklm"[len(self.machines)])
            self.machines[name] = Machine(self, round(each * SECOND_US))
        return list(self.machines.values())

    def pass_signals(self, rounds: int = 2) -> None:
        """Have everybody signal to everybody, two seconds apart."""
        for _ in range(rounds):
            sent = [
                (sender, to, machine.clock.signal(to))
                for sender, machine in self.machines.items()
                for to in self.machines
                if to != sender
            ]
            self.passed_us += self.delay_us
            for sender, to, signal in sent:
                self.machines[to].clock.received(sender, signal)
            self.passed_us += 2 * SECOND_US


def world(*ahead_s: float) -> tuple[World, list[Machine]]:
    made = World()
    machines = made.add(*ahead_s)
    made.pass_signals()
    return made, machines


def block_time_us(leader: Machine) -> int | None:
    others = [node for node, each in leader.world.machines.items() if each is not leader]
    return leader.clock.block_time_us(others, (len(others) + 1) // 2, 10 * SECOND_US)


def errors_s(machines: list[Machine]) -> list[float]:
    return [round(machine.error_us / SECOND_US, 2) for machine in machines]


def test_a_node_alone_goes_by_its_own_clock():
    assert errors_s(World().add(60)) == [60]


def test_one_wrong_clock_among_four_misleads_nobody():
    assert errors_s(world(0, 0, 61, 0)[1]) == [0, 0, 0, 0]


def test_between_two_middle_clocks_a_node_goes_by_the_one_nearer_to_its_own():
    assert errors_s(world(0, 60)[1]) == [0, 60]
    assert errors_s(world(-90, 1, 2, 70)[1]) == [1, 1, 2, 2]


@pytest.mark.parametrize("ahead_s", [(0, 60), (60, 0), (0, 0, 60, 60), (5, -60, 70, 7)])
def test_no_node_finds_a_block_of_another_in_the_future_whichever_clock_is_wrong(
    ahead_s: tuple[int, ...],
):
    _, machines = world(*ahead_s)
    for leader in machines:
        time_us = block_time_us(leader)
        assert time_us is not None
        assert all(time_us < each.clock.now_us() + SECOND_US for each in machines)


def test_a_leader_yields_to_a_clock_that_is_behind_only_so_far():
    for behind_s, yields_s in ((599, 599), (605, 600)):
        leader = world(0, -behind_s)[1][0]
        time_us = block_time_us(leader)
        assert time_us is not None
        assert round((leader.clock.now_us() - time_us) / SECOND_US) == yields_s


@pytest.mark.parametrize(
    ("ahead_s", "dates"),
    [
        ((0,), True),
        ((3_600, 0), False),
        ((0, -3_600), False),
        ((3_600, 0, 0), True),
        ((3_600, 3_600, 0, 0), False),
        ((3_600, 3_600, 3_600, 0, 0), True),
    ],
)
def test_a_leader_dates_no_block_that_too_few_would_take(ahead_s: tuple[int, ...], dates: bool):
    leader = world(*ahead_s)[1][0]
    assert (block_time_us(leader) is not None) is dates


def test_a_leader_dates_no_block_before_it_knows_the_clocks_of_a_majority():
    around = World()
    leader = around.add(0, 0, 0)[0]
    assert block_time_us(leader) is None
    around.pass_signals()
    assert block_time_us(leader) is not None


def test_a_leap_of_its_machines_clock_does_not_move_a_node():
    _, machines = world(0, 0, 0)
    machines[0].ahead_us = -3_600 * SECOND_US
    assert errors_s(machines) == [0, 0, 0]


def test_a_node_knows_the_time_as_soon_as_its_machine_has_slept(monkeypatch):
    """Its clock and the others' went on; Linux's CLOCK_MONOTONIC did not."""
    asleep_ns, timer_ns, machine_ns = 0, time.clock_gettime_ns, time.time_ns

    def later_timer_ns(which: int) -> int:
        return timer_ns(which) + (asleep_ns if which == time.CLOCK_BOOTTIME else 0)

    monkeypatch.setattr(time, "clock_gettime_ns", later_timer_ns)
    monkeypatch.setattr(time, "time_ns", lambda: machine_ns() + asleep_ns)
    one, others = Clock(), {NodeId("b"): Clock(), NodeId("c"): Clock()}
    for _ in range(2):
        for name, other in others.items():
            other.received(NodeId("a"), one.signal(name))
            one.received(name, other.signal(NodeId("a")))
    assert len(one.round_trips()) == 2
    asleep_ns = 3_600 * 10**9
    assert abs(one.machine_ahead_us()) < 600 * SECOND_US


def test_a_clock_that_was_set_counts_as_it_is_now_from_its_next_signal_on():
    around, machines = world(60, 60, 0)
    around.pass_signals(8)
    machines[0].ahead_us = 0
    assert errors_s(machines)[2] == 60
    around.pass_signals(1)
    assert errors_s(machines) == [0, 0, 0]


def test_round_trips_are_current_and_a_slow_signal_moves_no_clock():
    around, machines = world(0, 77, 0)
    around.delay_us = 600_000
    around.pass_signals(1)
    assert min(machines[0].clock.round_trips().values()) > 0.5
    assert errors_s(machines) == [0, 0, 0]


def test_the_clock_of_a_node_that_is_off_counts_as_it_was_until_the_node_is_removed():
    _, machines = world(0, 60, 60)
    clock = machines[0].clock
    clock.lost(NodeId("b"))
    assert errors_s(machines)[0] == 60
    assert list(clock.round_trips()) == list(clock.ahead_us()) == ["c"]
    clock.forget(NodeId("b"))
    assert errors_s(machines)[0] == 0


def test_two_that_are_left_of_three_know_whose_clock_is_wrong():
    around, machines = world(0, 3_600, 0)
    del around.machines[NodeId("c")]
    for each in machines[:2]:
        each.clock.lost(NodeId("c"))
    around.pass_signals()
    assert errors_s(machines[:2]) == [0, 0]
    assert all(block_time_us(each) is not None for each in machines[:2])


@pytest.mark.parametrize("time_us", [0, 1, START_US * 2, 2**62 - 1])
@pytest.mark.parametrize("echoed_us", [0, 1_000, 2**62 - 1])
@pytest.mark.parametrize("held_us", [0, 2**62 - 1])
def test_a_liar_among_four_moves_nobody(time_us: int, echoed_us: int, held_us: int):
    _, machines = world(0, 0, 0, 0)
    lie = ClockSignal(time_us=time_us, timer_us=5, echoed_us=echoed_us, held_us=held_us)
    for _ in range(9):
        machines[0].clock.received(NodeId("b"), lie)
    assert errors_s(machines) == [0, 0, 0, 0]
    assert machines[0].clock.round_trips()[NodeId("c")] == pytest.approx(0.05)


def test_a_node_reports_whose_clock_is_wrong_as_far_as_it_can_determine():
    _, machines = world(0, 0, 61, 0)
    by = "ahead of the clocks of most nodes. Set it: see docs/operations/time.md."
    assert clock_warnings(machines[0].clock) == {"c": f"The clock of c is 61 s {by}"}
    assert clock_warnings(machines[2].clock) == {None: f"This machine's clock is 61 s {by}"}
    _, (one, another) = world(0, 61)
    (warning,) = clock_warnings(one.clock).values()
    assert warning.startswith(
        "The clock of b is 61 s ahead of this node's time, which most clocks do"
    )
    (warning,) = clock_warnings(another.clock).values()
    assert warning.startswith(
        "The clock of a is 61 s behind this node's time, which most clocks do"
    )
    assert "Compare both with an external clock" in warning
    assert clock_warnings(World().add(99)[0].clock) == {}


def test_a_clock_that_stays_wrong_is_logged_and_every_hour_however_often_it_is_set(
    caplog: pytest.LogCaptureFixture,
):
    around, machines = world(0, 0, 0)
    watch = ClockWatch(machines[0].clock)

    def set_clock(*ahead_s: int) -> list[str]:
        caplog.clear()
        for machines[1].ahead_us in [each * SECOND_US for each in ahead_s]:
            around.pass_signals(1)
            watch.look()
        return [each.__dict__["reason"][:24] for each in caplog.records]

    assert set_clock(0, 60, 60, 0, 60, 60, 0) == []
    assert set_clock(60, 60, 60, 60, 60) == ["The clock of b is 60 s a"]
    assert set_clock(0, -60, -60, -60, -60, -60) == []
    around.passed_us += 3_600 * SECOND_US
    assert set_clock(-60, -60) == ["The clock of b is 60 s b"]


def test_the_first_signal_of_a_stream_is_answered_at_once_and_no_other():
    a, b = World().add(0, 0)
    assert a.clock.received(NodeId("b"), b.clock.signal(NodeId("a")))
    assert not a.clock.received(NodeId("b"), b.clock.signal(NodeId("a")))
    a.clock.lost(NodeId("b"))
    assert a.clock.received(NodeId("b"), b.clock.signal(NodeId("a")))


def test_a_node_compares_clocks_until_most_agree_and_for_ten_seconds_at_most():
    around = World()
    machines = around.add(60, 0, 0)
    clock = machines[0].clock
    assert clock.is_comparing()
    around.pass_signals()
    assert not clock.is_comparing()
    around.pass_signals(10)
    machines[1].ahead_us = -60 * SECOND_US
    around.pass_signals(1)
    assert clock.is_comparing()
    around.pass_signals(4)
    assert not clock.is_comparing()
