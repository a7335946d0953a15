"""The ``maintenance`` package."""
