"""The figures of docs/operations/capacity.md are those that the stores produce."""

import re
from pathlib import Path

import pytest

from scripts.benchmark.cluster.telemetry import SAMPLINGS, Sampling, bytes_per_sample
from scripts.benchmark.parts.disk import SENDINGS, bytes_per_reading

PAGE = Path(__file__).resolve().parents[4] / "docs" / "operations" / "capacity.md"
ROW = re.compile(r"^\| [^|]+ \| (\d+) \| (\d+) \|", re.MULTILINE)


@pytest.mark.slow
@pytest.mark.parametrize(
    "row", [1, *(pytest.param(row, marks=pytest.mark.full) for row in (0, 2, 3))]
)
def test_a_reading_takes_as_much_disk_as_the_page_says(row: int) -> None:
    promised = [int(cell) for cell in ROW.findall(PAGE.read_text())[row]]
    measured = [bytes_per_reading(SENDINGS[row], 200, pruned=pruned) for pruned in (False, True)]
    assert measured == pytest.approx(promised, rel=0.15)


@pytest.mark.full
@pytest.mark.parametrize("sampling", SAMPLINGS, ids=lambda each: each.description)
def test_a_sample_takes_as_much_disk_as_the_page_says(sampling: Sampling) -> None:
    (row,) = re.findall(rf"\| {sampling.description} \| (\S+) \| (\S+) \|", PAGE.read_text())
    measured = [bytes_per_sample(sampling, pruned=pruned) for pruned in (False, True)]
    assert measured == pytest.approx([float(cell) for cell in row], rel=0.15, abs=0.2)
