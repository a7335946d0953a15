"""Random sources: one per component, so that a draw in one never shifts the draws of another."""

from collections.abc import Sequence
from random import Random


def source(seed: int, part: str) -> Random:
    """Returns a component's source. Text seeds are hashed with SHA-512 on every platform."""
    return Random(f"{seed}/{part}")  # noqa: S311 - replayable by design, guards no secret


def happens(random: Random, probability: float) -> bool:
    """Returns True with the given probability."""
    return random.random() < probability


def log_uniform(random: Random, low: float, high: float) -> float:
    """Draws so that every order of magnitude between the bounds is equally likely."""
    return float(low * (high / low) ** random.random())


def sometimes[Value](random: Random, values: Sequence[Value], usual: Value, share: float) -> Value:
    """Draws from `values` with probability `share`, and otherwise returns `usual`."""
    return random.choice(values) if happens(random, share) else usual
