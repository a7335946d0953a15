"""The ``credentials`` package."""
