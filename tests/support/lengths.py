"""The three lengths of a run, and how a test takes its size from them.

short   what every change must pass
--full  every test, the long ones with few repetitions
--soak  the same tests with all seeds, a million transactions and ten minutes of faults: many hours
"""

from collections.abc import Iterable

import pytest
from hypothesis import settings


def only_full(variants: Iterable[object]) -> list[object]:
    """Returns parameters that run only with --full or --soak."""
    return [pytest.param(variant, marks=pytest.mark.full) for variant in variants]


def by_length[Size](short: Size, full: Size) -> Size:
    """Returns `full` in a run with --full or --soak, and otherwise `short`."""
    return full if settings.get_current_profile_name() in {"full", "soak"} else short


def endurance[Size](*, full: Size, soak: Size) -> Size:
    """Returns the size of a long test: `soak` in a run with --soak, and otherwise `full`."""
    return soak if settings.get_current_profile_name() == "soak" else full


def seeds(short: int, full: int) -> list[object]:
    """Returns the seeds below `full` as parameters; the short suite runs those below `short`."""
    return [*range(short), *only_full(range(short, full))]
