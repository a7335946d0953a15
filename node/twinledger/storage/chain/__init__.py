"""The ``storage/chain`` package."""
