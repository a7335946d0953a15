"""The ``ledger/heads`` package."""
