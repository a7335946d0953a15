"""The pulse that is derived from a wave."""

import math

import pytest

from twinledger.demos.patient.recording import Window, load_windows


@pytest.mark.parametrize("pulse", [50, 75, 150])
def test_a_second_smaller_peak_in_each_beat_is_not_counted(pulse):
    phases = [2 * math.pi * at * pulse / 6000 for at in range(2000)]
    levels = [round(500 + 200 * math.sin(x) + 80 * math.sin(2 * x)) for x in phases]
    assert Window(levels, 100.0).pulse == pulse


def test_the_recording_has_the_pulse_that_its_publishers_program_finds():
    pulses = sorted(each.pulse for each in load_windows())
    assert len(pulses) == 34
    assert 96 <= pulses[17] <= 99  # heartpy.process: a median of 97 over windows of 30 s
