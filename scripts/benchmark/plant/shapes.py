"""The plants, and their readings."""

import random
from collections.abc import Iterable, Iterator
from typing import Final, NamedTuple

AGES: Final = {"young": 1, "aged": 10}
"""The factors for a plant's young age."""
START_SECONDS: Final = 1_704_067_200
"""The beginning of 2024."""
_NAMES: Final = ("temperature", "pressure", "flow", "current", "vibration")


class Shape(NamedTuple):
    """So many twins with so many series each, which have samples in so many hours when young."""

    twins: int
    series: int
    young_hours: int

    @property
    def width(self) -> int:
        """The number of all series."""
        return self.twins * self.series

    @property
    def twin_ids(self) -> list[str]:
        """The ids of its twins."""
        return [f"asset-{number:05}" for number in range(self.twins)]

    def scaled(self, factor: float) -> "Shape":
        """Returns it with fewer or more twins."""
        return self._replace(twins=max(1, round(self.twins * factor)))

    def readings(self, seconds: Iterable[int]) -> Iterator[tuple[str, str, int, float]]:
        """Yields twin, series, microseconds and value for every series at each of some times."""
        for second in seconds:
            chance = random.Random(second).random  # noqa: S311 - both sides get the same values
            for twin_id in self.twin_ids:
                time_us = (START_SECONDS + second) * 10**6 + int(200 * chance()) * 1000
                for name in _NAMES[: self.series]:
                    yield twin_id, name, time_us, int(10_000 * chance()) / 100


SHAPES: Final = {"series": Shape(2_000, 5, 2), "meters": Shape(50_000, 1, 1)}
