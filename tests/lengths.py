"""Divides the variants of a test between the short suite and the full one."""

from collections.abc import Iterable
from typing import TypeVar

import pytest
from hypothesis import settings

Amount = TypeVar("Amount", int, float)


def only_full(variants: Iterable[object]) -> list[object]:
    """Returns parameters that run only with --full."""
    return [pytest.param(variant, marks=pytest.mark.full) for variant in variants]


def by_length(short: Amount, full: Amount) -> Amount:
    """Returns `full` in a run with --full, and otherwise `short`."""
    return full if settings.get_current_profile_name() == "full" else short


def seeds(short: int, full: int) -> list[object]:
    """Returns the seeds below `full` as parameters; the short suite runs those below `short`."""
    return [*range(short), *only_full(range(short, full))]
