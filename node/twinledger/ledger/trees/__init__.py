"""The ``ledger/trees`` package."""
