"""The ``client/blocking`` package."""
