"""The callback by which a long job reports its progress."""

from collections.abc import Callable
from typing import TypeAlias

OnProgress: TypeAlias = Callable[[str, int, int], None]
"""Called with a stage's name, its items done and its total (0 if unknown). Raise to cancel."""


def no_progress(_stage: str, _done: int, _total: int) -> None:
    """Shows nothing, and never cancels."""
