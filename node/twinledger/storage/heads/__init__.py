"""The ``storage/heads`` package."""
