"""The callback by which a long job reports its progress."""

from collections.abc import Callable
from typing import TypeAlias

OnProgress: TypeAlias = Callable[[str, int, int], None]
"""Takes a stage's name, and its items done and in all (0 if unknown). It may raise to cancel."""


def no_progress(_stage: str, _done: int, _total: int) -> None:
    """Shows nothing, and never cancels."""
