"""The ``cli/twins`` package."""
