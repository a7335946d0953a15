"""The ``client/records`` package."""
