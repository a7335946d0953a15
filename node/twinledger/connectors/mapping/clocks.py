"""Interprets the local times of devices, and detects a clock that has jumped back."""

from datetime import datetime, tzinfo
from typing import Final

from cachetools import FIFOCache

from twinledger.core.inputs.zones import instants
from twinledger.core.ledger.errors import Code, LedgerError

Series = tuple[str, str]
"""A twin's id, and the name of a series or a property."""

_SERIES_MAX: Final = 100_000
JUMP_US: Final = 600 * 10**6
_LIVE_US: Final = 120 * 10**6
"""A time this close to its message's arrival is that of a reading that was just made."""


class Clocks:
    """The latest time of each series.

    Attributes:
        warnings: The doubts about times. The caller reports and removes them.
    """

    def __init__(self) -> None:
        self.warnings: list[LedgerError] = []
        self._latest_us: FIFOCache[Series, int] = FIFOCache(_SERIES_MAX)

    def local_time_us(
        self, series: Series, time: datetime, zone: tzinfo | None, arrival_us: int
    ) -> int:
        """Returns the microseconds of a time that names no zone.

        Raises:
            LedgerError: TIME_ZONE_MISSING, or TIME_AMBIGUOUS if the clocks skip that time, or if
                they repeat it and its arrival does not show which one it is.
        """
        if zone is None:
            raise LedgerError(Code.TIME_ZONE_MISSING, time.isoformat())
        first_us, second_us = instants(time, zone)
        if first_us == second_us:
            return first_us
        is_repeated = first_us < second_us
        if is_repeated and first_us <= arrival_us + JUMP_US < second_us:
            return first_us  # the second is still to come
        # A message that waited for an hour looks fresh too, but its series has not come so far.
        has_passed_first = self._latest_us.get(series, 0) >= first_us
        if is_repeated and has_passed_first and abs(second_us - arrival_us) <= _LIVE_US:
            return second_us
        fault = "occurs twice" if is_repeated else "does not exist"
        raise LedgerError(Code.TIME_AMBIGUOUS, f"{time.isoformat()} {fault} in {zone}")

    def note(self, series: Series, time_us: int) -> None:
        """Remembers the time of a series' newest reading."""
        back_us = self._latest_us.get(series, time_us) - time_us
        self._latest_us[series] = time_us
        if back_us > JUMP_US:
            detail = f"by {back_us // 60_000_000:,} minutes"
            self.warnings.append(LedgerError(Code.CLOCK_WENT_BACK, detail))
