"""A mirror's time follows the ledger's, whatever its own clock says."""

from dataclasses import dataclass

import pytest

from twinledger.core.ledger.limits import DAY_US, SECOND_US
from twinledger.mirror.clock import FILE_NAME, LedgerClock

SIGNED_US = 20_000 * DAY_US


@dataclass
class Machine:
    own_us: int = SIGNED_US
    monotonic_us: int = 7 * DAY_US

    def clock(self, folder):
        return LedgerClock(folder, lambda: self.own_us, lambda: self.monotonic_us)

    def wait(self, span_us):
        self.own_us += span_us
        self.monotonic_us += span_us


@pytest.mark.parametrize("error_us", [365 * DAY_US, -365 * DAY_US])
def test_time_runs_on_from_the_last_head_although_the_own_clock_is_wrong(tmp_path, error_us):
    machine = Machine(SIGNED_US + error_us)
    clock = machine.clock(tmp_path)
    clock.note(SIGNED_US)
    assert clock.now_us() == SIGNED_US
    machine.wait(31 * DAY_US)
    assert clock.now_us() == SIGNED_US + 31 * DAY_US


def test_a_right_clock_tells_the_seconds_since_the_head_was_signed(tmp_path):
    clock = Machine(SIGNED_US + 9 * SECOND_US).clock(tmp_path)
    clock.note(SIGNED_US)
    assert clock.now_us() == SIGNED_US + 9 * SECOND_US


def test_an_old_head_turns_no_time_back(tmp_path):
    clock = Machine().clock(tmp_path)
    clock.note(SIGNED_US)
    clock.note(SIGNED_US - DAY_US)
    assert clock.now_us() == SIGNED_US


def test_other_processes_and_the_next_start_go_by_the_saved_time(tmp_path):
    machine = Machine(SIGNED_US + 365 * DAY_US)
    mirror, child = machine.clock(tmp_path), machine.clock(tmp_path)
    mirror.note(SIGNED_US)
    mirror.save()
    assert Machine(machine.own_us, monotonic_us=5).clock(tmp_path).now_us() == SIGNED_US
    machine.wait(5 * SECOND_US)
    assert child.now_us() == SIGNED_US


def test_without_a_head_or_a_readable_file_nothing_expires(tmp_path):
    (tmp_path / FILE_NAME).write_text("damaged")
    assert Machine().clock(tmp_path).now_us() == 0
