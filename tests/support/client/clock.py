"""A clock for modules of the SDK that a test can put forward, so that no test waits or hurries."""

import time
from types import ModuleType

import pytest


class Clock:
    """Stands in for the module `time`; it goes like the real one, from where a test put it."""

    def __init__(self) -> None:
        self._ahead_s = 0.0
        self._stopped_s: float | None = None

    def stop(self) -> None:
        """From now on `monotonic` advances only when it is put forward."""
        self._stopped_s = time.monotonic()

    def put_forward(self, seconds: float) -> None:
        self._ahead_s += seconds

    def time(self) -> float:
        return time.time() + self._ahead_s

    def time_ns(self) -> int:
        return time.time_ns() + round(self._ahead_s * 1e9)

    def monotonic(self) -> float:
        return (self._stopped_s or time.monotonic()) + self._ahead_s


def put_into(module: ModuleType, monkeypatch: pytest.MonkeyPatch) -> Clock:
    """A clock that a module reads instead of the real one until the test ends."""
    clock = Clock()
    monkeypatch.setattr(module, "time", clock)
    return clock
