"""The ``cli/local`` package."""
