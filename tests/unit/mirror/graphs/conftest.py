"""No search in these tests is cut short because the machine is busy."""

import math

import pytest

from twinledger.mirror.graphs import answers


@pytest.fixture(autouse=True)
def _no_time_limit(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(answers, "SECONDS_MAX", math.inf)
