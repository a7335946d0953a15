"""The published readings of a machine, and its incidents. data/README.md names the source."""

import csv
from collections.abc import Iterator, Sequence
from datetime import UTC, datetime
from typing import Final, NamedTuple

from twinledger.demos.stage import read_data


class Reading(NamedTuple):
    """One temperature, with the time of the machine's clock."""

    time: datetime
    value: float


def _time(text: str) -> datetime:
    return datetime.fromisoformat(text).replace(tzinfo=UTC)


INCIDENTS: Final = tuple(
    map(_time, ("2013-12-11 06:00", "2013-12-16 17:25", "2014-01-28 13:55", "2014-02-08 14:30"))
)
"""The moments that the benchmark labels."""

_SHORT_FORM: Final = (_time("2014-01-18"), _time("2014-02-10"))


def load_readings(*, short: bool) -> list[Reading]:
    """Returns the readings in the file's order; the short form has the last two incidents."""
    rows = csv.DictReader(read_data("machine", "temperature.csv.gz").decode().splitlines())
    readings = [Reading(_time(row["timestamp"]), float(row["value"])) for row in rows]
    start, end = _SHORT_FORM
    return [reading for reading in readings if not short or start <= reading.time < end]


def stretches(readings: Sequence[Reading], limit: float, size: int) -> Iterator[list[Reading]]:
    """Cuts the readings into stretches of at most `size`, after each of which the replay waits.

    A rule sees only the last reading of a transaction. At the machine's own pace each reading has
    its own; a fast replay packs hundreds. So a stretch ends with each reading that crosses the
    limit, and the rule sees what it would have seen live. One also ends at each incident, and
    just before each fall, so that the model's earlier alarm reaches the ledger before the rule's.
    """
    stretch: list[Reading] = []
    was_below = False
    for reading in readings:
        is_below = reading.value < limit
        if is_below and not was_below and stretch:
            yield stretch
            stretch = []
        stretch.append(reading)
        if is_below != was_below or reading.time in INCIDENTS or len(stretch) == size:
            yield stretch
            stretch = []
        was_below = is_below
    if stretch:
        yield stretch
