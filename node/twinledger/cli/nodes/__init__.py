"""The ``cli/nodes`` package."""
