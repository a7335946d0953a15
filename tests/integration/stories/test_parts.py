"""The recall finds the cars that the factory's list gets wrong, and its file cannot be cut."""

from pathlib import Path

import pytest

from tests.integration.stories.playing import figures_of
from twinledger.demos.parts.fleet import check_digit, make_fleet


@pytest.mark.parametrize(
    ("short", "recalled", "missed", "needless"),
    [(True, 6, 1, 1), pytest.param(False, 11, 5, 6, marks=pytest.mark.full)],
)
def test_the_recall_names_exactly_the_affected_cars(
    tmp_path: Path, short: bool, recalled: int, missed: int, needless: int
) -> None:
    figures = figures_of("parts", tmp_path / "D", short=short)
    assert figures["cars recalled"] == figures["cars repaired"] == recalled
    assert figures["missed by the factory's list"] == missed
    assert figures["needlessly on that list"] == needless
    assert figures["a file that lacks one car"] == "TRACE_INCOMPLETE"
    assert figures["members"] == 4
    assert figures["inflators in one car's evidence"] == 3
    assert {"evidence.proof", "verifier.html"} < {
        it.name for it in (tmp_path / "D/files").iterdir()
    }


def test_every_vin_is_unique_and_has_its_check_digit() -> None:
    assert check_digit("1M8GDM9A0KP042788") == "X"
    vins = [car.vin for car in make_fleet(short=False).cars]
    assert len(set(vins)) == len(vins)
    assert all(vin[8] == check_digit(vin) for vin in vins)
