"""The ``client/sending`` package."""
