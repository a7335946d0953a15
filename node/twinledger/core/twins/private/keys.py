"""The keys of a segment's leaves. They name a twin, a series, a binding and an hour by numbers.

A slot is a key whose part is 0: it stands for one binding of one series, on the whole ledger.
"""

from typing import Final, NamedTuple

TWIN_SHIFT: Final = 24
SERIES_SHIFT: Final = 13
BINDING_SHIFT: Final = 5
PART_MASK: Final = (1 << BINDING_SHIFT) - 1
SERIES_END: Final = 1 << TWIN_SHIFT - SERIES_SHIFT
BINDING_END: Final = 1 << SERIES_SHIFT - BINDING_SHIFT
KEY_END: Final = 1 << 63

HOURS: Final = 24
ALL_HOURS: Final = (1 << HOURS) - 1
DAY_PART: Final = 24
"""The part of a seal's leaf with the figures of a binding's whole day."""
OMITTED_PART: Final = 25
"""The part of a seal's leaf that lists a binding's leaves which do not count."""
MISSING_KEY: Final = 0
"""The key of a seal's leaf that lists the segments and pages which could not be read."""

ROOT_BYTES: Final = 48


class KeyParts(NamedTuple):
    """The numbers in a key."""

    twin: int
    series: int
    binding: int
    part: int = 0

    @property
    def key(self) -> int:
        """The key."""
        twin, series, binding, part = self
        return twin << TWIN_SHIFT | series << SERIES_SHIFT | binding << BINDING_SHIFT | part


def split_key(key: int) -> KeyParts:
    """Returns the numbers in a key."""
    twin, rest = divmod(key, 1 << TWIN_SHIFT)
    series, rest = divmod(rest, 1 << SERIES_SHIFT)
    return KeyParts(twin, series, rest >> BINDING_SHIFT, rest & PART_MASK)


def slot_of(key: int) -> int:
    """Returns a key without its part."""
    return key & ~PART_MASK


def key_range(node: bytes) -> tuple[int, int]:
    """Returns the least and the greatest key below a root, or any other node of its tree."""
    return int.from_bytes(node[:8]), int.from_bytes(node[8:16])
