"""The ``cli/consortium`` package."""
