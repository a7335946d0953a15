"""Divides the variants of a test between the short suite and the full one."""

from collections.abc import Iterable

import pytest


def only_full(variants: Iterable[object]) -> list[object]:
    """Returns parameters that run only with --full."""
    return [pytest.param(variant, marks=pytest.mark.full) for variant in variants]


def seeds(short: int, full: int) -> list[object]:
    """Returns the seeds below `full` as parameters; the short suite runs those below `short`."""
    return [*range(short), *only_full(range(short, full))]
