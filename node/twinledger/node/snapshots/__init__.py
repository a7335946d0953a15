"""The ``node/snapshots`` package."""
