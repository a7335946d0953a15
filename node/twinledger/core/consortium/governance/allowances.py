"""The bytes that each member may add to the ledger in a day, and what it has used of them.

An allowance is voted on like a limit. It is kept beside the consortium's record, which clients and
verifiers of protocol 2 must still be able to read. `execution.metering` does the counting.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final, cast

from twinledger.core.consortium.governance.changes import Change, ChangeRules
from twinledger.core.consortium.members import Consortium
from twinledger.core.ledger.canonical import encode
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.frozen import frozen
from twinledger.core.ledger.limits import DAY_US
from twinledger.core.ledger.state import StateDraft, StateView, decode_leaf
from twinledger.core.ledger.untrusted import excerpt

ALLOWANCES_KEY: Final = b"allowances"
ALLOWANCE_USED: Final = b"allowance-used/"
SETTING: Final = "daily_bytes"
"""The name of every member's allowance. With ``/MEMBER`` it names that member's own."""
DAILY_BYTES_MIN: Final = 1 << 16
RESERVE_BYTES: Final = 1 << 18
"""The daily size of each reserve."""
TOTAL: Final = "total"
"""The counter that is compared with the allowance. All others are reserves."""
_DAYS_MAX: Final = 36_500


def setting_of(member: str) -> str:
    """Returns the name of a member's own allowance; without a member, that of everybody's."""
    return f"{SETTING}/{member}" if member else SETTING


def is_setting(name: str) -> bool:
    """Returns whether the name of a limit is that of an allowance."""
    return name.partition("/")[0] == SETTING


def settings_in(change: Change) -> dict[str, int]:
    """Returns the allowances that a change sets; none if it changes anything else."""
    if not isinstance(change, ChangeRules) or change.rules:
        return {}
    return dict(change.limits) if all(is_setting(name) for name, _ in change.limits) else {}


def check_settings(settings: Mapping[str, int], consortium: Consortium) -> None:
    """Raises MEMBER_NOT_FOUND or BAD_PROPOSAL unless these allowances can be set."""
    for name, size in settings.items():
        if name not in _names(consortium):
            raise LedgerError(Code.MEMBER_NOT_FOUND, excerpt(name.partition("/")[2]))
        if size != 0 and size < DAILY_BYTES_MIN:
            detail = f"an allowance is at least {DAILY_BYTES_MIN >> 10} KiB"
            raise LedgerError(Code.BAD_PROPOSAL, detail)


def store_settings(state: StateDraft, settings: Mapping[str, int], consortium: Consortium) -> None:
    """Sets allowances, and deletes those of 0 bytes and of former members."""
    merged = {**read_numbers(state.get(ALLOWANCES_KEY)), **settings}
    names = filter(merged.get, _names(consortium))
    state.put(ALLOWANCES_KEY, encode({name: merged[name] for name in names}))


def _names(consortium: Consortium) -> list[str]:
    return [SETTING, *[setting_of(member.name) for member in consortium.members]]


def read_numbers(raw: bytes | None) -> dict[str, int]:
    """Decodes either kind of record, or raises DATA_DAMAGED."""
    value = {} if raw is None else decode_leaf(raw)
    if not isinstance(value, dict) or not all(type(number) is int for number in value.values()):
        raise LedgerError(Code.DATA_DAMAGED, "a record of allowances is not well-formed")
    return cast("dict[str, int]", value)


def used_key(member: str) -> bytes:
    """Returns the state key of a member's use."""
    return ALLOWANCE_USED + member.encode()


@frozen
class Use:
    """The bytes that a member with an allowance has used.

    Attributes:
        daily_bytes: Its allowance.
        day: The day of UTC, counted from 1970.
        counters: The bytes of that day, with the excess of earlier days. None is 0.
    """

    daily_bytes: int
    day: int
    counters: dict[str, int]

    def size_of(self, counter: str) -> int:
        """Returns what a day takes off a counter."""
        return self.daily_bytes if counter == TOTAL else RESERVE_BYTES

    def spent_until_us(self, counter: str = TOTAL) -> int:
        """Returns when a counter that is used up has room again; 0 if it has room now."""
        days = min(self.counters.get(counter, 0) // self.size_of(counter), _DAYS_MAX)
        return (self.day + days) * DAY_US if days else 0

    def encode(self) -> bytes:
        """Returns the canonical leaf."""
        return encode({**self.counters, "day": self.day})


def allowance_of(allowances: Mapping[str, int], member: str) -> int:
    """Returns a member's own allowance, or else the general one; 0 if there is neither."""
    return allowances.get(setting_of(member)) or allowances.get(SETTING, 0)


def use_of(
    state: StateView, allowances: Mapping[str, int], member: str, time_us: int
) -> Use | None:
    """Returns a member's use at a time, or None if no allowance applies to it."""
    daily_bytes = allowance_of(allowances, member)
    if not daily_bytes:
        return None
    stored = read_numbers(state.get(used_key(member)))
    stored_day = stored.pop("day", 0)
    use = Use(daily_bytes, max(stored_day, time_us // DAY_US), {})
    for counter, size in stored.items():
        if (left := size - (use.day - stored_day) * use.size_of(counter)) > 0:
            use.counters[counter] = left
    return use
