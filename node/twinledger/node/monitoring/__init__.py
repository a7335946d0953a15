"""The ``node/monitoring`` package."""
