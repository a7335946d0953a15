"""The ``consortium/files`` package."""
