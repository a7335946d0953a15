"""The ``cli/shell`` package."""
