"""The story `patient`, on three real nodes."""

import pytest

from tests.integration.stories.playing import figures_of


@pytest.mark.parametrize(
    ("short", "shared", "pulses"),
    [(True, 2, 3), pytest.param(False, 11, 17, marks=pytest.mark.full)],
)
def test_the_insurer_reads_only_during_the_consent_and_erasure_leaves_a_history(
    tmp_path, short, shared, pulses
):
    figures = figures_of("patient", tmp_path / "D", short=short)
    assert figures["pulses that the assessor reads"] == shared
    assert figures["  the doctor"] == figures["pulses of the other patient"] == pulses
    assert figures["  her twin's id"] != 0, "the search of the folders finds nothing at all"
    assert figures["private files on the insurer's disk"] != 0
