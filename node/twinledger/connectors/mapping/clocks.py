"""The clocks of devices: what a local time means, and whether a clock has jumped back."""

from collections import OrderedDict
from datetime import UTC, datetime, tzinfo
from typing import Final

from twinledger.inputs.times import microseconds
from twinledger.inputs.zones import instants
from twinledger.ledger.errors import Code, LedgerError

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
        self._latest_us = OrderedDict[Series, int]()
        self._in_message_us: dict[Series, int] = {}

    def begin_message(self) -> None:
        """Begins a message, in whose list each local time follows the one before it."""
        self._in_message_us.clear()

    def local_time_us(
        self, series: Series, time: datetime, zone: tzinfo | None, arrival_us: int
    ) -> int:
        """Returns the microseconds of a time that names no zone."""
        if zone is None:
            self.warnings.append(LedgerError(Code.TIME_ZONE_MISSING, time.isoformat()))
            return microseconds(time.replace(tzinfo=UTC))
        before_us, after_us = instants(time, zone)
        if before_us == after_us:
            self._in_message_us[series] = before_us
            return before_us
        is_repeated = before_us < after_us
        is_after = is_repeated and self._is_second_pass(series, before_us, after_us, arrival_us)
        time_us = self._in_message_us[series] = after_us if is_after else before_us
        if abs(time_us - arrival_us) > _LIVE_US:
            detail = (
                f"{time.isoformat()} {'occurs twice' if is_repeated else 'does not exist'} in "
                f"{zone}, and is taken as {time.replace(tzinfo=zone, fold=is_after):%z}"
            )
            self.warnings.append(LedgerError(Code.TIME_AMBIGUOUS, detail))
        return time_us

    def note(self, series: Series, time_us: int) -> None:
        """Remembers the time of a series' newest reading."""
        self._in_message_us.pop(series, None)
        back_us = self._latest_us.pop(series, time_us) - time_us
        if len(self._latest_us) >= _SERIES_MAX:
            self._latest_us.popitem(last=False)
        self._latest_us[series] = time_us
        if back_us > JUMP_US:
            detail = f"by {back_us // 60_000_000:,} minutes"
            self.warnings.append(LedgerError(Code.CLOCK_WENT_BACK, detail))

    def _is_second_pass(
        self, series: Series, first_us: int, second_us: int, arrival_us: int
    ) -> bool:
        """Decides a time in the hour that repeats, by its arrival and by the reading before it."""
        half_us = (second_us - first_us) // 2
        if second_us > arrival_us + half_us:
            return False
        if (latest_us := self._in_message_us.get(series, self._latest_us.get(series))) is not None:
            if latest_us - first_us > half_us:  # a small step back is a message that came late
                return True
            if 0 < first_us - latest_us < half_us:
                return False
        return abs(second_us - arrival_us) <= _LIVE_US
