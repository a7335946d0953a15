"""Plays a story for a test."""

from pathlib import Path

from twinledger.demos.runner import load_story, played


def figures_of(name: str, folder: Path, *, short: bool = True) -> dict[str, float | str]:
    """Plays a story in a new folder, requires that it succeeds, and returns its figures by name."""
    with played(load_story(name), folder, short=short) as (_, ending):
        assert ending.failures == [], ending.failures
        return {figure.name: figure.value for figure in ending.figures}
