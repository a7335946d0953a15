"""The ``storage/snapshots`` package."""
