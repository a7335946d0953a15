"""The ``client/reading`` package."""
