"""The ``client/connection`` package."""
