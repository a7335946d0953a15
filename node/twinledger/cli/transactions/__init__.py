"""The ``cli/transactions`` package."""
