"""The ``storage/disk`` package."""
